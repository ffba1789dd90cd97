//! Tests for Kafka option validation and the resulting librdkafka properties.

use super::*;

fn config(json: &str) -> Config {
    serde_json::from_str(json).unwrap()
}

fn refused(json: &str) -> String {
    let error = config(json).build("orders").err().unwrap_or_else(|| panic!("accepted: {json}"));
    assert!(error.starts_with("sinks.orders: ") && !error.contains('\n'), "{error}");
    error
}

#[test]
fn the_defaults_are_durable() {
    let client = config(r#"{"brokers":"a:9092,b:9092"}"#).client_config(Login::Config).unwrap();
    for (property, value) in [
        ("acks", "all"),
        ("enable.idempotence", "true"),
        ("allow.auto.create.topics", "false"),
        ("partitioner", "murmur2_random"),
        ("security.protocol", "plaintext"),
    ] {
        assert_eq!(client.get(property), Some(value));
    }
    assert!(config(r#"{"brokers":"a:9092"}"#).build("orders").is_ok());
}

#[test]
fn options_can_be_given_as_strings() {
    let config =
        config(r#"{"brokers":"a","linger":"5ms","batch_size":"1000","create":"true","partitions":"6"}"#);
    let client = config.client_config(Login::Config).unwrap();
    assert_eq!((client.get("linger.ms"), client.get("batch.size")), (Some("5"), Some("1000")));
    assert_eq!((config.create, config.partitions), (true, Some(6)));
}

#[test]
fn unsafe_properties_require_allow_unsafe() {
    for property in [
        r#""acks":1"#,
        r#""request.required.acks":"0""#,
        r#""enable.idempotence":false"#,
        r#""max.in.flight":6"#,
        r#""max.in.flight.requests.per.connection":"many""#,
        r#""retries":0"#,
        r#""enable.gapless.guarantee":true"#,
        r#""transactional.id":"x""#,
        r#""queuing.strategy":"lifo""#,
        r#""delivery.report.only.error":true"#,
    ] {
        let error = refused(&format!(r#"{{"brokers":"a","properties":{{{property}}}}}"#));
        let name = property.split('"').nth(1).unwrap();
        assert!(error.contains(&format!("`{name}`")) && error.contains("allow_unsafe"), "{error}");
    }
    let allowed = r#"{"brokers":"a","allow_unsafe":true,"properties":{"acks":1,"enable.idempotence":false,"retries":0}}"#;
    let client = config(allowed).client_config(Login::Config).unwrap();
    assert_eq!((client.get("acks"), client.get("retries")), (Some("1"), Some("0")));
}

/// If a property were set under both of its names, librdkafka could use either value. The user's value must
/// always win.
#[test]
fn aliases_override_properties_set_by_the_relay() {
    for (alias, name) in [
        ("max.in.flight", "max.in.flight.requests.per.connection"),
        ("request.required.acks", "acks"),
        ("message.send.max.retries", "retries"),
    ] {
        let json = format!(r#"{{"brokers":"a","allow_unsafe":true,"properties":{{"{alias}":1}}}}"#);
        for _ in 0..20 {
            let native = config(&json).client_config(Login::Config).unwrap().create_native_config().unwrap();
            assert_eq!(native.get(name).unwrap(), "1", "{alias}");
        }
    }
}

#[test]
fn managed_properties_are_rejected_with_the_option_to_use() {
    let error = refused(r#"{"brokers":"a","allow_unsafe":true,"properties":{"batch.size":1}}"#);
    assert!(error.contains("`batch_size`"), "{error}");
    let error = refused(r#"{"brokers":"a","allow_unsafe":true,"properties":{"delivery.timeout.ms":1}}"#);
    assert!(error.contains("`publish_timeout`"), "{error}");
    let error = refused(r#"{"brokers":"a","properties":{"no.such.thing":1}}"#);
    assert!(error.contains("`no.such.thing`"), "{error}");
}

#[test]
fn invalid_option_errors_state_the_allowed_values() {
    for (json, expected) in [
        (r#"{"brokers":""}"#, "`brokers`"),
        (r#"{"brokers":"a,,b"}"#, "`brokers`"),
        (r#"{"brokers":"a","partitions":3}"#, "`create = true`"),
        (r#"{"brokers":"a","create":true,"replication_factor":0}"#, "between 1 and"),
        (r#"{"brokers":"a","linger":"2s"}"#, "1s or less"),
        (r#"{"brokers":"a","max_message_bytes":10}"#, "between 1000 and"),
        (r#"{"brokers":"a","ca_file":"/x"}"#, "`tls = true`"),
        (r#"{"brokers":"a","sasl_mechanism":"PLAIN"}"#, "`sasl_password`"),
        (r#"{"brokers":"a","sasl_username":"u"}"#, "`sasl_password`"),
        (r#"{"brokers":"a","properties":{"sasl.mechanism":"PLAIN"}}"#, "`sasl_mechanism`"),
        (r#"{"brokers":"a","properties":{"sasl.mechanisms":"NTLM"}}"#, "OAUTHBEARER"),
        (
            r#"{"brokers":"a","sasl_mechanism":"PLAIN","properties":{"sasl.mechanism":"OAUTHBEARER"}}"#,
            "are both set",
        ),
    ] {
        let error = refused(json);
        assert!(error.contains(expected), "{error}");
    }
    let unknown = serde_json::from_str::<Config>(r#"{"brokers":"a","broker":"b"}"#).unwrap_err().to_string();
    assert!(unknown.contains("`broker`") && unknown.contains("`brokers`"), "{unknown}");
}

#[test]
#[cfg(not(feature = "kafka-tls"))]
fn errors_name_the_missing_cargo_feature() {
    for json in [
        r#"{"brokers":"a","tls":true}"#,
        r#"{"brokers":"a","sasl_mechanism":"SCRAM-SHA-512","sasl_username":"u","sasl_password":"p"}"#,
    ] {
        assert!(refused(json).contains("cargo feature `kafka-tls`"));
    }
    let token = refused(r#"{"brokers":"a","properties":{"sasl.mechanism":"OAUTHBEARER"}}"#);
    assert!(token.contains("cargo feature `kafka-oauth`"), "{token}");
    let kerberos = refused(r#"{"brokers":"a","properties":{"sasl.mechanism":"GSSAPI"}}"#);
    assert!(kerberos.contains("cargo feature `kafka-kerberos`"), "{kerberos}");
}

#[test]
fn passwords_are_never_shown() {
    let json = r#"{"brokers":"a","sasl_mechanism":"PLAIN","sasl_username":"u","sasl_password":"hunter2",
        "properties":{"sasl.oauthbearer.client.secret":"hunter2","socket.keepalive.enable":true}}"#;
    let config = config(json);
    let shown = format!("{config:?}");
    assert!(!shown.contains("hunter2") && shown.contains("socket.keepalive.enable"), "{shown}");
}

#[test]
#[cfg(feature = "kafka-tls")]
fn system_cas_are_used_without_a_ca_file() {
    let client = config(r#"{"brokers":"a","tls":true}"#).client_config(Login::Config).unwrap();
    assert_eq!(client.get("ssl.ca.location"), Some("probe"));
}

#[test]
#[cfg(feature = "kafka-oauth")]
fn oauth_uses_username_and_password_as_client_credentials() {
    let json = r#"{"brokers":"a","sasl_username":"id","sasl_password":"secret",
        "properties":{"sasl.mechanism":"OAUTHBEARER","sasl.oauthbearer.token.endpoint.url":"https://login.example/token"}}"#;
    let client = config(json).client_config(Login::Config).unwrap();
    for (property, value) in [
        ("security.protocol", "sasl_plaintext"),
        ("sasl.oauthbearer.method", "oidc"),
        ("sasl.oauthbearer.client.id", "id"),
        ("sasl.oauthbearer.client.secret", "secret"),
    ] {
        assert_eq!(client.get(property), Some(value));
    }
}

#[test]
#[cfg(feature = "kafka-kerberos")]
fn a_kerberos_keytab_must_be_readable_and_requires_a_principal() {
    let keytab = tempfile::NamedTempFile::new().unwrap();
    let login = |more: &str| format!(r#"{{"brokers":"a","properties":{{"sasl.mechanism":"gssapi"{more}}}}}"#);
    let named = format!(r#","sasl.kerberos.keytab":{:?}"#, keytab.path());
    for (json, expected) in [
        (login(r#","sasl.kerberos.keytab":"/nowhere""#), "/nowhere, which cannot be read"),
        (login(&named), "`sasl.kerberos.principal`"),
        (login("").replacen('}', r#"},"sasl_username":"u","sasl_password":"p""#, 1), "remove them"),
    ] {
        let error = refused(&json);
        assert!(error.contains(expected), "{error}");
    }
    let client = config(&login(&format!(r#"{named},"sasl.kerberos.principal":"relay""#)))
        .client_config(Login::Config)
        .unwrap();
    assert_eq!(client.get("sasl.mechanism"), Some("GSSAPI"), "librdkafka requires upper case");
    assert_eq!(client.get("security.protocol"), Some("sasl_plaintext"));
    assert_eq!(client.get("sasl.kerberos.min.time.before.relogin"), None);
    let bare = config(&login("")).client_config(Login::Config).unwrap();
    assert_eq!(bare.get("sasl.kerberos.min.time.before.relogin"), Some("0"), "`kinit` must be disabled");
}

/// The test runs itself in a new process, in which nothing else has initialised OpenSSL.
#[cfg(feature = "kafka-tls")]
#[test]
#[allow(unsafe_code, reason = "only an exit handler can observe what the other exit handlers have done")]
fn openssl_stays_usable_while_the_process_exits() {
    const CHILD_VARIABLE: &str = "IS_EXITING_CHILD";
    unsafe extern "C" {
        safe fn atexit(handler: extern "C" fn()) -> std::ffi::c_int;
    }
    extern "C" fn report() {
        // SAFETY: OpenSSL accepts null settings. After its cleanup, the call only returns 0.
        if unsafe { openssl_sys::OPENSSL_init_ssl(0, std::ptr::null()) } == 1 {
            std::io::Write::write_all(&mut std::io::stderr(), b"OpenSSL is usable").unwrap();
        }
    }
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        // Exit handlers run in reverse order, so this one would follow OpenSSL's.
        assert_eq!(atexit(report), 0);
        let broker = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let config = config(&format!(r#"{{"brokers":"{}","tls":true}}"#, broker.local_addr().unwrap()));
        let client = config.client("orders", Login::Config).unwrap();
        drop(client.create::<rdkafka::producer::BaseProducer>().unwrap());
        return;
    }
    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    let output = child.arg("openssl_stays_usable").env(CHILD_VARIABLE, "1").output().unwrap();
    assert!(output.status.success() && output.stderr.ends_with(b"OpenSSL is usable"), "{output:?}");
}
