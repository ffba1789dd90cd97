use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;

fn error_of(url: &str) -> String {
    MySqlUrl::parse(url).err().unwrap_or_else(|| panic!("{url} was accepted"))
}

#[test]
fn the_usual_forms_are_understood() {
    for (url, expected) in [
        ("mysql://relay:pw@db/shop", ("relay", Some("pw"), "db", 3306, "shop")),
        ("MariaDB://relay@db:3307/shop/", ("relay", None, "db", 3307, "shop")),
        ("mysql://a%40b:p@ss:w@[::1]/my%20shop", ("a@b", Some("p@ss:w"), "[::1]", 3306, "my shop")),
        ("mysql://root:@/shop?socket=/run/mysqld/mysqld.sock", ("root", None, "localhost", 3306, "shop")),
    ] {
        let MySqlUrl { user, password, host, port, database, warnings, .. } = MySqlUrl::parse(url).unwrap();
        assert_eq!((&*user, password.as_deref(), &*host, port, &*database), expected);
        assert_eq!(warnings, [""; 0]);
    }
}

#[test]
fn the_mode_is_never_below_what_the_parameters_imply() {
    for (query, expected) in [
        ("", SslMode::Preferred),
        ("sslMode=DISABLED", SslMode::Disabled),
        ("ssl_mode=required", SslMode::Required),
        ("ssl-mode=VERIFY-CA", SslMode::VerifyIdentity),
        ("ssl-ca=ca.pem", SslMode::VerifyIdentity),
        ("ssl-mode=required&SSL_CA=ca.pem", SslMode::VerifyIdentity),
        ("sslmode=verify_identity&sslca=ca.pem", SslMode::VerifyIdentity),
        ("ssl-mode=preferred&ssl-cert=a&ssl-key=b", SslMode::Required),
    ] {
        assert_eq!(
            MySqlUrl::parse(&format!("mysql://u@db/shop?{query}")).unwrap().ssl_mode,
            expected,
            "{query}"
        );
    }
}

#[test]
fn a_demand_for_security_that_cannot_be_met_is_refused() {
    for (query, expected) in [
        ("sslaccept=strict", "not supported"),
        ("useSSL=true", "not supported"),
        ("tls=true", "not supported"),
        ("verifyServerCertificate=true", "not supported"),
        ("ssl-mode=verify-full", "must be disabled, preferred"),
        ("ssl-mode=required&sslmode=disabled", "repeated"),
        ("ssl-mode=disabled&ssl-ca=ca.pem", "remove one of them"),
        ("ssl-cert=a", "both or neither"),
        ("charset=utf8mb4?ssl-mode=required", "separate parameters with &"),
        ("charset=utf8mb4;ssl-mode=required", "separate parameters with &"),
    ] {
        let error = error_of(&format!("mysql://u@db/shop?{query}"));
        assert!(error.contains(expected), "{query}: {error}");
    }
}

#[test]
fn other_parameters_get_a_warning_without_their_value() {
    let warnings = MySqlUrl::parse("mysql://u@db/shop?charset=utf8mb4&password=hunter2").unwrap().warnings;
    assert!(
        matches!(&warnings[..], [one] if one.contains("\"password\" is ignored") && !one.contains("hunter2"))
    );
}

#[test]
fn a_url_must_name_one_database_or_a_pattern() {
    for url in ["mysql://u@db", "mysql://u@db/"] {
        assert!(error_of(url).contains("one database"), "{url}");
    }
    assert!(MySqlUrl::parse("mysql://u:*@db/shop").unwrap().pattern.is_none());
    assert!(MySqlUrl::parse("mysql://u:*@db/tenant_*").unwrap().pattern.unwrap().matches("tenant_1"));
}

#[test]
fn a_password_is_read_exactly_or_refused_without_being_quoted() {
    let mut rng = StdRng::seed_from_u64(1);
    let pieces = ["hunter", "7", "#", "/", "?", "@", ":", "%", "&", "=", " ", "ü", "[", "\\", "+", "ssl"];
    for _ in 0..5000 {
        let password: String =
            (0..rng.random_range(1..6)).map(|_| *pieces.choose(&mut rng).unwrap()).collect();
        let encoded = utf8_percent_encode(&password, NON_ALPHANUMERIC);
        assert_eq!(
            MySqlUrl::parse(&format!("mysql://u:{encoded}@db/shop")).unwrap().password.as_ref(),
            Some(&password)
        );
        match MySqlUrl::parse(&format!("mysql://u:{password}@db/shop")) {
            Ok(url) if password.contains("%7") => assert_eq!(url.host, "db"),
            Ok(url) => assert_eq!((url.password.as_ref(), &*url.host), (Some(&password), "db")),
            Err(error) => assert!(!error.contains("hunter"), "{password}: {error}"),
        }
    }
}
