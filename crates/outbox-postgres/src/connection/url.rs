//! Parses `postgres://` URLs, which users often copy from instructions written for libpq.
//!
//! URLs that sqlx would misinterpret are rejected, and parameters that have no effect produce a warning.

use std::str::FromStr;

use outbox_store::Refused;
use sqlx::postgres::PgConnectOptions;

use super::tls_mode::{TlsDemands, normalized};

/// The parameters that sqlx supports, apart from those for TLS. All others are removed, because sqlx would log their
/// values, including that of `sslpassword`.
const KNOWN_PARAMETERS: [&str; 9] = [
    "statement-cache-capacity",
    "host",
    "hostaddr",
    "port",
    "dbname",
    "user",
    "password",
    "application_name",
    "options",
];

/// Parameter values that are ignored without a warning. The relay always requires a primary server, which
/// satisfies each of these values.
const IMPLIED_PARAMETERS: [(&str, &[&str]); 1] =
    [("target_session_attrs", &["any", "read-write", "primary"])];

const MULTIPLE_HOSTS_ERROR: &str =
    "several hosts are given, but only one is supported: use a host name that always points to the primary";

/// Parses a URL, and returns warnings about ignored parameters.
///
/// # Errors
/// Returns an error if the URL is invalid or unsupported. Errors and warnings omit values that could be
/// passwords.
pub(crate) fn read(url: &str) -> Result<(PgConnectOptions, Vec<String>), Refused> {
    read_with(url, TlsDemands::from_environment(|name| std::env::var(name).ok())?)
}

fn read_with(url: &str, mut tls: TlsDemands) -> Result<(PgConnectOptions, Vec<String>), Refused> {
    let url = canonical(url);
    let (base, query) = url.split_once('?').unwrap_or((&url, ""));
    let pairs: Vec<&str> = query.split('&').filter(|pair| !pair.is_empty()).collect();
    let values = |wanted: &'static str| {
        pairs.iter().filter_map(move |pair| pair.strip_prefix(wanted)?.strip_prefix('='))
    };
    let value = |wanted| values(wanted).next();
    let authority = base.split_once("://").map_or("", |(_, rest)| rest.split('/').next().unwrap_or_default());
    let host = authority.rsplit('@').next().unwrap_or_default();
    if [Some(host), value("host"), value("hostaddr"), value("port")].into_iter().flatten().any(is_list) {
        return Err(Refused(MULTIPLE_HOSTS_ERROR.to_owned()));
    }
    if value("service").is_some() && host.is_empty() && value("host").or(value("hostaddr")).is_none() {
        return Err(Refused(
            "service files are not supported: put the host, database and user in the URL".to_owned(),
        ));
    }
    let mut warnings = Vec::new();
    // SQLAlchemy repeats the parameter instead of listing the hosts.
    if values("host").any(|other| Some(other) != value("host")) {
        warnings.push(format!("only the last host in the URL is used; {MULTIPLE_HOSTS_ERROR}"));
    }
    let mut kept = Vec::new();
    for pair in &pairs {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        if key.contains('@') {
            return Err(Refused(
                "the password appears to contain a ?, which must be encoded as %3F".to_owned(),
            ));
        }
        if value
            .split(['?', ';'])
            .skip(1)
            .any(|rest| rest.contains('=') && normalized(rest).starts_with("ssl"))
        {
            return Err(Refused(format!(
                "{key} in the URL contains a TLS parameter: separate parameters with &"
            )));
        }
        let name = normalized(key);
        let is_tls =
            tls.add(&name, value).map_err(|problem| Refused(format!("{key} in the URL {problem}")))?;
        if ["sslrootcert", "sslcert", "sslkey"].contains(&name.as_str()) {
            kept.extend((!value.is_empty() && value != "system").then(|| format!("{name}={value}")));
        } else if is_known(key) {
            kept.push((*pair).to_owned());
        } else if !is_tls
            && !IMPLIED_PARAMETERS.iter().any(|(name, values)| *name == key && values.contains(&value))
        {
            let advice = match key {
                // These are the spellings of Prisma, JDBC and Go's drivers.
                "schema" | "currentSchema" | "search_path" => {
                    ": if the outbox is in that schema, set store.postgres.schema"
                }
                _ => "",
            };
            warnings.push(format!("{key} in the URL has no effect on the relay{advice}"));
        }
    }
    let url = if kept.is_empty() { base.to_owned() } else { format!("{base}?{}", kept.join("&")) };
    let options = PgConnectOptions::from_str(&url).map_err(|error| {
        Refused(format!(
            "not a PostgreSQL URL ({error}); expected the form postgres://user:password@host:5432/database"
        ))
    })?;
    Ok((tls.apply(options), warnings))
}

/// Rewrites the forms that libpq, SQLAlchemy and JDBC accept, but sqlx does not.
fn canonical(url: &str) -> String {
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    let (scheme, rest) = base.split_once("//").unwrap_or((base, ""));
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (login, server) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (mut base, mut pairs) = (base.to_owned(), Vec::new());
    if !authority.is_empty() && (server.is_empty() || server.starts_with(':')) {
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let parts = [("user", user), ("password", password), ("port", server.trim_start_matches(':'))];
        pairs.extend(
            parts.map(|(key, value)| format!("{key}={}", value.replace('&', "%26").replace('+', "%2B"))),
        );
        base = format!("{scheme}//{path}");
    }
    pairs.extend(query.split('&').map(|pair| match pair.split_once('=') {
        None if pair == "ssl" => "ssl=true".to_owned(),
        Some(("host", host)) => match host.replace("%3A", ":").split_once(':') {
            Some((name, port)) if port.parse::<u16>().is_ok() => format!("host={name}&port={port}"),
            _ => pair.to_owned(),
        },
        _ => pair.to_owned(),
    }));
    // libpq treats an empty value as unset.
    pairs.retain(|pair| pair.split_once('=').is_none_or(|(key, value)| !value.is_empty() || !is_known(key)));
    format!("{base}?{}", pairs.join("&"))
}

/// Percent-encodes any `#` in the credentials, so that sqlx parses the URL as intended.
///
/// # Errors
/// Returns an error if the password contains another URL delimiter. Such a URL would point to the wrong
/// server.
pub(crate) fn normalize(url: &str) -> Result<String, Refused> {
    if url.split_once(':').is_some_and(|(_, rest)| splits_password(rest)) {
        return Err(Refused(
            "the password contains a character that must be percent-encoded in a URL: write %2F for /, %3F \
             for ?, %23 for #, %40 for @ and %25 for %"
                .to_owned(),
        ));
    }
    // A `#` after the credentials starts a fragment, which is ignored.
    let (login, location) = url.split_at(url.rfind('@').unwrap_or(0));
    Ok(login.replace('#', "%23") + location)
}

/// Returns whether the password appears to contain an unescaped `/` or `?`.
///
/// The text after such a character would be parsed as the database name or a query parameter. The symptom is
/// an `@` in an unexpected position, or an invalid port before the `@`.
fn splits_password(rest: &str) -> bool {
    let rest = rest.trim_start_matches('/');
    let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (server, database) = location.split_once('/').unwrap_or((location, ""));
    let has_invalid_port = |server: &str| match server.rsplit_once(':') {
        Some((_, port)) => !port.is_empty() && !port.ends_with(']') && port.parse::<u16>().is_err(),
        None => false,
    };
    let in_database = database.split_once('@').is_some_and(|(_, host)| host.contains('/'));
    let in_parameter = query.split(['=', '&']).next().is_some_and(|name| name.contains('@'));
    in_database || in_parameter || (!server.contains('@') && has_invalid_port(server) && rest.contains('@'))
}

fn is_list(text: &str) -> bool {
    text.contains(',') || text.contains("%2C") || text.contains("%2c")
}

fn is_known(key: &str) -> bool {
    KNOWN_PARAMETERS.contains(&key)
        || key.starts_with("options[")
        || key.to_ascii_lowercase().starts_with("options%5b")
}

#[cfg(test)]
mod tests {
    use sqlx::ConnectOptions;

    use super::*;

    fn refusal(url: &str) -> String {
        read(url).expect_err(url).to_string()
    }

    #[test]
    fn urls_that_would_reach_the_wrong_server_are_rejected() {
        for url in
            ["postgres://u:hunter2@a,b/db", "postgres://a:5432,b:5432/db", "postgres:///db?host=a,b&user=u"]
        {
            assert_eq!(refusal(url), MULTIPLE_HOSTS_ERROR, "{url}");
        }
        assert!(refusal("postgres:///?service=shop").contains("service files"));
        assert!(read("postgres://db/shop?service=shop").is_ok(), "the URL also gives a host");
        assert!(refusal("postgres://u:12?hunter2@db/shop").contains("%3F"));
    }

    #[test]
    fn the_urls_of_other_drivers_are_accepted() {
        for (url, equivalent) in [
            ("postgres://u:a&b+c%40=@/db?host=/run/pg", "postgres://u:a%26b%2Bc%40%3D@%2Frun%2Fpg/db"),
            ("postgres://u@:6432/db?host=h", "postgres://u@h:6432/db"),
            ("postgres://u:p@?host=h&dbname=db&user=other", "postgres://other:p@h/db"),
            ("postgres://u@/db?host=h%3A6432", "postgres://u@h:6432/db"),
            ("postgres://u@h/db?host=&port=&sslmode=", "postgres://u@h/db"),
            ("postgres://u@h/db?sslmode=no-verify", "postgres://u@h/db?sslmode=require"),
        ] {
            let (options, _) = read(&normalize(url).expect(url)).expect(url);
            assert_eq!(format!("{options:?}"), format!("{:?}", read(equivalent).unwrap().0));
        }
        assert_eq!(read("postgres://u@/db?host=::1").unwrap().0.get_host(), "::1");
        let (options, warnings) = read("postgres://u@/db?host=a:5432&host=b:6432").unwrap();
        assert_eq!((options.get_host(), options.get_port(), warnings.len()), ("b", 6432, 1));
    }

    #[test]
    fn ignored_parameters_are_reported_without_their_values() {
        let url =
            "postgres://u@db/shop?sslpassword=hunter2&connect_timeout=5&target_session_attrs=read-write";
        let (options, warnings) = read(url).unwrap();
        assert_eq!(options.get_host(), "db");
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(
            warnings[0].starts_with("sslpassword ") && warnings[1].starts_with("connect_timeout "),
            "{warnings:?}"
        );
        assert!(!warnings.concat().contains("hunter2"));
    }

    #[test]
    fn warnings_name_the_alternative() {
        for (query, advice) in [
            ("schema=jobs", "set store.postgres.schema"),
            ("currentSchema=jobs", "set store.postgres.schema"),
            ("search_path=jobs", "set store.postgres.schema"),
        ] {
            let (_, warnings) = read(&format!("postgres://u@db/shop?{query}")).unwrap();
            assert!(warnings.concat().ends_with(advice), "{query}: {warnings:?}");
        }
    }

    /// Returns the TLS mode for a query and a variable such as `PGSSLMODE=require`.
    fn tls_mode(query: &str, variable: &str) -> Result<String, Refused> {
        let value = |name: &str| variable.strip_prefix(name)?.strip_prefix('=').map(str::to_owned);
        let url = format!("postgres://u@db/shop?{query}");
        let (options, warnings) = read_with(&url, TlsDemands::from_environment(value)?)?;
        assert_eq!(warnings, [""; 0]);
        Ok(format!("{:?}", options.get_ssl_mode()))
    }

    #[test]
    fn the_strictest_demand_for_tls_wins() {
        for (expected, queries) in [
            ("Disable", "sslmode=disable ssl=false ssl=0 ssl=disable sslmode=disable&sslrootcert=/ca"),
            (
                "Prefer",
                "user=u sslmode= sslmode=allow requiressl=0 channel_binding=prefer gssencmode=disable",
            ),
            ("Require", "ssl ssl=True ssl=1 ssl=require sslMode=require ssl-mode=require ssl_mode=require"),
            (
                "Require",
                "requiressl=1 tls=true useSSL=true sslnegotiation=direct sslmode=no-verify ssl=true&sslmode=disable",
            ),
            ("VerifyFull", "sslmode=verify-ca ssl=verify-full sslrootcert=system sslaccept=strict"),
            (
                "VerifyFull",
                "sslmode=require&channel_binding=require sslmode=require&sslRootCert=/ca ssl=1&ssl-ca=/ca",
            ),
        ] {
            for query in queries.split(' ') {
                assert_eq!(tls_mode(query, "").unwrap(), expected, "{query}");
            }
        }
        for (query, variable, expected) in [
            ("sslmode=prefer", "PGSSLMODE=require", "Require"),
            ("sslmode=require", "PGSSLROOTCERT=/ca", "VerifyFull"),
            ("", "PGSSLROOTCERT=system", "VerifyFull"),
            ("", "PGSSLMODE=", "Prefer"),
        ] {
            assert_eq!(tls_mode(query, variable).unwrap(), expected, "{variable}");
        }
    }

    #[test]
    fn a_demand_that_cannot_be_met_is_refused_by_name() {
        let queries = "gssencmode=require require_auth=md5 requirepeer=pg sslcrl=/a sslcrldir=/a ssl=yes sslmode=verify_full \
                       sslmod=require schema=a?sslmode=require";
        for query in queries.split(' ') {
            let expected = format!("{} in the URL", query.split('=').next().unwrap());
            assert!(tls_mode(query, "").unwrap_err().0.starts_with(&expected), "{query}");
        }
        assert!(tls_mode("", "PGSSLMODE=verify_full").unwrap_err().0.contains("PGSSLMODE is invalid"));
    }

    #[test]
    fn certificates_and_known_parameters_are_kept() {
        let query = "sslRootCert=/ca.crt&ssl-cert=/c.crt&sslkey=/c.key&options%5Bsearch_path%5D=x";
        let (options, _) = read(&format!("postgres://u@db/shop?{query}")).unwrap();
        assert_eq!(options.get_options(), Some("-c search_path=x"));
        let url = options.to_url_lossy();
        assert!(["ca.crt", "c.crt", "c.key"].iter().all(|file| url.as_str().contains(file)), "{url}");
    }

    #[test]
    fn a_hash_sign_in_the_password_is_percent_encoded() {
        assert_eq!(normalize("postgres://u:a#b@h:5432/db").unwrap(), "postgres://u:a%23b@h:5432/db");
        let (options, _) = read(&normalize("postgres://u:1#2@h/db#prod").unwrap()).unwrap();
        assert_eq!((options.get_host(), options.get_database()), ("h", Some("db")));
    }

    #[test]
    fn passwords_with_unescaped_url_delimiters_are_rejected() {
        for url in [
            "postgres://u:pa/ss@h/db",
            "postgres://u:pa/ss@h",
            "postgres://u:12/ss@h/db",
            "postgres://u:pa?ss@h/db",
            "postgres://u:12?ss@h/db",
            "postgres://u:p@s/s@h/db",
        ] {
            assert!(normalize(url).unwrap_err().0.contains("%2F for /"), "{url}");
        }
    }

    #[test]
    fn normalize_leaves_unambiguous_urls_unchanged() {
        for url in [
            "postgres://u:p@ss@h:5432/db",
            "postgres://u:100%@h/db?sslmode=require&application_name=a@b",
            "postgres://h:5432/db?user=me@corp&password=x",
            "postgres://[::1]/db?user=me@corp",
            "postgres://[::1]:5432/db",
            "postgres:///db?host=/run/postgresql&user=x",
            "postgres://h/me@db",
        ] {
            assert_eq!(normalize(url).as_deref(), Ok(url));
        }
    }
}
