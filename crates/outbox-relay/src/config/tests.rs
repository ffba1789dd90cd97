//! Tests configuration loading, validation and error messages.

use std::io::Write;
use std::time::Duration;

use super::load::LoadedConfig;
use super::*;
use crate::settings::EnvelopeFormat;

/// Loads `text` as the configuration file, with the given environment variables and `--set` flags.
fn loaded(text: &str, environment: &[(&str, &str)], sets: &[&str]) -> Result<LoadedConfig, ConfigError> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    let environment = environment.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let sets: Vec<String> = sets.iter().map(|set| (*set).to_owned()).collect();
    LoadedConfig::load(Some(file.path()), environment, &sets)
}

fn settings(text: &str) -> Result<ResolvedConfig, ConfigError> {
    loaded(text, &[], &[])?.resolve()
}

/// Asserts that the configuration has exactly one problem, and returns it.
fn problem(text: &str) -> String {
    let problems = settings(text).err().expect("a problem").problems;
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(!problems[0].contains('\n'), "{problems:?}");
    problems[0].clone()
}

#[track_caller]
fn assert_contains(problem: &str, words: &[&str]) {
    for word in words {
        assert!(problem.contains(word), "{word:?} is missing in: {problem}");
    }
}

const SINK: &str = "[sinks.out]\ntype = \"null\"\n";

#[test]
fn every_documented_key_is_accepted() {
    let text = r#"
        [store]
        url = "sqlite://outbox.db"
        [queues.default]
        sink = "orders"
        destination = "{{ aggregate_type }}.events"
        ordering = "none"
        batch = 100
        lease = "90s"
        publish_timeout = "30s"
        published = "delete"
        keep_for = "12h"
        failed_keep_for = "30d"
        on_failed = "block"
        max_retries = 7
        retry = { initial = "1s", factor = 2.0, max = "1h", jitter = 0.5 }
        batch_bytes = "1MiB"
        [store.sqlite]
        synchronous = "full"
        busy_timeout = "2s"
        checkpoint = "off"
        [sinks.orders]
        type = "file"
        path = "events.jsonl"
        envelope = "cloudevents-binary"
        [sweeper]
        interval = "3s"
        [http]
        listen = "off"
        [relay]
        name = "blue"
        shutdown_grace = "20s"
    "#;
    let settings = settings(text).unwrap();
    let queue = &settings.queues[0];
    assert_eq!(queue.policy.batch, 100);
    assert_eq!(queue.policy.batch_bytes, 1 << 20);
    assert_eq!(queue.policy.lease, Duration::from_secs(90));
    assert_eq!(queue.policy.failed_keep_for, Some(Duration::from_secs(30 * 86_400)));
    assert_eq!(queue.policy.max_retries, 7);
    assert_eq!(queue.retry.initial, Duration::from_secs(1));
    assert!(matches!(settings.sinks["orders"].envelope, EnvelopeFormat::CloudeventsBinary));
    assert_eq!(settings.listen, None);
    assert_eq!(settings.relay, "blue");
    assert_eq!(settings.shutdown_grace, Duration::from_secs(20));
    assert_eq!((settings.store.engine, settings.store.database.checkpoint()), ("sqlite", None));
}

#[test]
fn the_documented_values_are_the_defaults() {
    let written = r#"
        [queues.default]
        sink = "out"
        ordering = "key"
        batch = 500
        lease = "60s"
        publish_timeout = "20s"
        published = "keep"
        keep_for = "24h"
        failed_keep_for = "off"
        on_failed = "block"
        max_retries = 5
        retry = { initial = "10s", factor = 6.0, max = "4h", jitter = 0.2 }
        batch_bytes = "16MiB"
        [store]
        url = "sqlite://outbox.db"
        [store.sqlite]
        synchronous = "normal"
        busy_timeout = "5s"
        checkpoint = "60s"
        [sweeper]
        interval = "5s"
        [http]
        listen = "127.0.0.1:9464"
        [relay]
        shutdown_grace = "10s"
    "#;
    let minimal = format!("store.sqlite = {{}}\nqueues.default.sink = \"out\"\n{SINK}");
    let config = |text: &str| format!("{:?}", loaded(text, &[], &[]).unwrap().config);
    assert_eq!(config(&format!("{written}{SINK}")), config(&minimal));
    let default = settings(&minimal).unwrap();
    assert!(default.relay.ends_with(&format!("-{}", std::process::id())), "{}", default.relay);
}

#[test]
fn only_a_queue_from_postgres_to_kafka_has_a_larger_default_batch() {
    let batch = |url: &str, sink: &str, sets: &[&str]| {
        let text = format!("store.url = \"{url}\"\nqueues.default.sink = \"s\"\nsinks.s.type = \"{sink}\"");
        loaded(&text, &[], sets).unwrap().config.queues["default"].batch
    };
    assert_eq!(batch("postgres://db/app", "kafka", &[]), 2000);
    assert_eq!(batch("postgres://db/app", "kafka", &["queues.default.batch=500"]), 500);
    assert_eq!(batch("postgres://db/app", "redis", &[]), 500);
    assert_eq!(batch("sqlite://outbox.db", "kafka", &[]), 500);
}

#[test]
fn precedence_is_flags_then_environment_then_file() {
    let file = "[sweeper]\ninterval = \"1s\"\n[relay]\nname = \"file\"\nshutdown_grace = \"1s\"\n";
    let environment = [("OUTBOX_RELAY__NAME", "007"), ("OUTBOX_RELAY__SHUTDOWN_GRACE", "2s")];
    let mut loaded = loaded(file, &environment, &["relay.shutdown_grace=3s"]).unwrap();
    let settings = loaded.resolve().unwrap();
    assert_eq!(settings.sweep_interval, Duration::from_secs(1));
    assert_eq!(settings.relay, "007", "text from the environment stays text");
    assert_eq!(settings.shutdown_grace, Duration::from_secs(3));
    let from = |key: &str| loaded.entries().into_iter().find(|entry| entry.key == key).unwrap().from;
    assert_eq!(from("relay.shutdown_grace"), "--set");
    assert_eq!(from("relay.name"), "OUTBOX_RELAY__NAME");
    assert_eq!(from("http.listen"), "default");
}

#[test]
fn unknown_keys_are_named_with_the_file_and_a_suggestion() {
    let text = "[queues.default]\nsink = \"out\"\nleese = \"60s\"\n[stores]\nurl = \"x\"\n";
    let problems = settings(&format!("{text}{SINK}")).err().unwrap().problems;
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert_contains(&problems[0], &["queues.default.leese", "did you mean \"lease\"?", "/"]);
    assert_contains(&problems[1], &["\"stores\"", "did you mean \"store\"?"]);
}

#[test]
fn type_errors_describe_the_allowed_values() {
    for (text, words) in [
        ("[queues.default]\nbatch = \"many\"", ["queues.default.batch", "a whole number"]),
        ("[queues.default]\nbatch = -1", ["queues.default.batch", "not negative"]),
        ("[queues.default]\nlease = 60", ["queues.default.lease", "\"20s\""]),
        ("[queues.default]\nlease = \"60x\"", ["queues.default.lease", "\"20s\""]),
        ("[queues.default]\nretry = { factor = \"x\" }", ["queues.default.retry.factor", "a number"]),
        ("[queues.default]\nbatch_bytes = \"16XB\"", ["queues.default.batch_bytes", "\"16MiB\""]),
        ("[queues.default]\nbatch_bytes = -1", ["queues.default.batch_bytes", "non-negative"]),
        ("[queues.default]\nbatch_bytes = true", ["queues.default.batch_bytes", "\"16MiB\""]),
        ("[queues.default]\non_failed = \"stop\"", ["queues.default.on_failed", "\"skip\", \"block\""]),
        ("[queues.default]\nordering = \"keys\"", ["queues.default.ordering", "did you mean \"key\"?"]),
        ("queues = 3", ["queues", "a table"]),
        ("store = { url = 12345 }", ["store.url", "text in quotes"]),
    ] {
        let problem = problem(text);
        assert_contains(&problem, &words);
    }
    assert!(!problem("store = { url = 12345 }").contains("12345"), "the value must be hidden");
}

#[test]
#[cfg(feature = "http")]
fn a_sink_option_of_the_wrong_type_is_named() {
    let sink = "[sinks.out]\ntype = 'http'\nurl = 'https://example.com'\n";
    for (option, words) in [
        ("request_timeout = 5", ["sinks.out.request_timeout (", "\"20s\""]),
        ("headers = { a = 'b', x = 1 }", ["sinks.out.headers.x (", "text in quotes"]),
    ] {
        assert_contains(&problem(&format!("{sink}{option}")), &words);
    }
    let error = loaded(sink, &[], &["sinks.out.headers={a=b}"]).unwrap().resolve().err().unwrap();
    assert_contains(&error.problems[0], &["sinks.out.headers (--set)", "a table"]);
}

#[test]
fn a_syntax_error_names_the_line_and_shows_no_text() {
    let problem = problem("[store]\nurl = \"postgres://u:hunter2@h/db\n");
    assert_contains(&problem, &["line 2", "not valid TOML"]);
    assert!(!problem.contains("hunter2"), "{problem}");
}

#[test]
fn a_lease_must_outlast_publish_timeout_and_margin() {
    let queue = |lease: &str| format!("[queues.q]\nsink = \"out\"\nlease = \"{lease}\"\n{SINK}");
    // A 22 s lease is too short for the 20 s publish timeout plus the 10% (2.2 s) reserved for settling.
    assert_contains(&problem(&queue("22s")), &["queues.q.lease", "too short", "\"20s\"", "raise lease"]);
    assert!(settings(&queue("23s")).is_ok());
    // The lease must be strictly longer than the 95 s timeout plus the maximum margin of 5 s.
    let even = queue("100s").replace("lease", "publish_timeout = \"95s\"\nlease");
    assert_contains(&problem(&even), &["queues.q.lease", "plus 5s"]);
    assert!(settings(&even.replace("100s", "101s")).is_ok());
}

#[test]
fn a_sink_must_be_defined() {
    let undefined = problem(&format!("queues.q.sink = \"oud\"\n{SINK}"));
    assert_contains(&undefined, &["queues.q.sink", "\"oud\"", "did you mean \"out\"?"]);
    assert_contains(&problem("queues.q.sink = \"out\""), &["add a table [sinks.out]"]);
    assert_contains(
        &problem(&format!("[queues.q]\nbatch = 1\n{SINK}")),
        &["queues.q has no sink", "\"out\""],
    );
}

#[test]
fn the_debezium_envelope_needs_kafka_and_both_formats() {
    let kafka = "[sinks.x]\ntype = \"kafka\"\nbrokers = \"127.0.0.1:1\"\nkey_format = \"json\"";
    assert_contains(&problem(kafka), &["sinks.x", "apply only to envelope"]);
    assert_contains(&problem(&format!("{kafka}\nenvelope = \"debezium\"")), &["needs both", "JsonConverter"]);
    assert_contains(
        &problem(&format!("{kafka}\nvalue_format = \"avro\"")),
        &["sinks.x.value_format", "\"json-schema\""],
    );
    assert_contains(
        &problem("[sinks.x]\ntype = \"null\"\nenvelope = \"debezium\""),
        &["only to a Kafka sink"],
    );
}

#[test]
fn a_debezium_schema_is_rejected_if_it_is_invalid_or_has_no_effect() {
    let int64 = r#"{"type":"int64","optional":false}"#;
    for (format, option, schema, expected) in [
        ("json", "key_schema", "bigint", "sinks.x.key_schema: expected value"),
        ("json", "key_schema", r#"["int64",false]"#, "Kafka Connect schema"),
        ("json", "key_schema", r#"{"type":"int64"}"#, "`optional`"),
        ("json", "key_schema", r#"{"type":"bytes","optional":false}"#, "`int64`"),
        ("string", "key_schema", int64, "no effect"),
        ("json", "value_schema", int64, "applies only to value_format"),
        ("json-schema", "value_schema", int64, "use the type \"string\""),
    ] {
        let sink = format!(
            "[sinks.x]\ntype = 'kafka'\nbrokers = '127.0.0.1:1'\nenvelope = 'debezium'\n\
             key_format = '{format}'\nvalue_format = '{format}'\n{option} = '{schema}'"
        );
        assert_contains(&problem(&sink), &[expected]);
    }
    assert_contains(&problem(&format!("{SINK}id_header = 'row'")), &["id_header apply only to envelope"]);
}

#[test]
fn sink_options_are_validated_for_the_sink_type() {
    assert_contains(&problem("sinks.x.path = \"p\""), &["sinks.x has no type", "\"file\""]);
    assert_contains(&problem("sinks.x.type = \"fil\""), &["sinks.x.type", "did you mean \"file\"?"]);
    assert_contains(&problem("[sinks.x]\ntype = \"file\""), &["sinks.x", "no path"]);
    let unknown = problem("[sinks.x]\ntype = \"file\"\npath = \"p\"\npaht = \"q\"");
    assert_contains(&unknown, &["sinks.x.paht", "did you mean \"path\"?"]);
    assert_contains(
        &problem("[sinks.x]\ntype = \"null\"\nenvelope = \"rwa\""),
        &["sinks.x.envelope", "\"raw\""],
    );
    assert_contains(
        &problem("[sinks.x]\ntype = \"file\"\npath = 3"),
        &["sinks.x.path", "a number", "text in quotes"],
    );
}

#[test]
fn an_unknown_variable_for_a_sink_is_an_error() {
    let variables = [("OUTBOX_SINKS__OUT__COLOUR", "12345"), ("OUTBOX_SINKS__OUT__PATH", "42")];
    let error =
        loaded("sinks.out.type = \"file\"", &variables, &[]).unwrap().resolve().err().unwrap().to_string();
    assert!(error.contains("OUTBOX_SINKS__OUT__COLOUR") && !error.contains("12345"), "{error}");
}

#[test]
fn out_of_range_numbers_are_rejected() {
    for (line, words) in [
        ("batch = 0", ["queues.q.batch", "1 to"]),
        ("batch_bytes = 0", ["queues.q.batch_bytes", "at least 1"]),
        ("publish_timeout = \"0s\"", ["queues.q.publish_timeout", "longer"]),
        ("retry = { factor = 0.5 }", ["queues.q.retry.factor", "1 or more"]),
        ("retry = { factor = nan }", ["queues.q.retry.factor", "1 or more"]),
        ("retry = { jitter = 1.5 }", ["queues.q.retry.jitter", "0 to 1"]),
        ("retry = { initial = \"5h\" }", ["queues.q.retry.max", "retry.initial"]),
    ] {
        assert_contains(&problem(&format!("[queues.q]\nsink = \"out\"\n{line}\n{SINK}")), &words);
    }
    assert_contains(&problem("sweeper.interval = \"0s\""), &["sweeper.interval"]);
}

#[test]
fn a_template_may_only_name_fields_of_the_event() {
    let text = format!("[queues.q]\nsink = \"out\"\ndestination = \"{{{{ agregate_type }}}}\"\n{SINK}");
    assert_contains(&problem(&text), &["queues.q.destination", "agregate_type", "aggregate_type"]);
}

/// Returns the source's poll interval, if the environment configures a source.
fn source(environment: &[(&str, &str)]) -> Result<Option<Duration>, ConfigError> {
    let environment = environment.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let mut loaded = load::LoadedConfig::load(None, environment, &[])?;
    Ok(loaded.resolve()?.source.map(|source| source.poll_interval))
}

#[test]
fn only_known_variables_configure_a_source() {
    const URL: (&str, &str) = ("OUTBOX_SOURCE__URL", "mysql://relay:hunter2@db/shop");
    assert_eq!(source(&[("OUTBOX_SOURCE", "orders")]), Ok(None));
    for (environment, expected) in [
        (&[(URL.0, "")][..], "unknown scheme"),
        (&[("OUTBOX_SOURCE__POLL_INTERVAL", "1s")], "source.url is missing"),
        (&[("OUTBOX_SOURCE", "{poll_interval=1s}")], "source.url is missing"),
        (&[("OUTBOX_SOURCE__NAME", "orders")], "unknown key"),
        (&[URL, ("OUTBOX_SOURCE__POLL_INTERVAL", "1m")], "from 1ms to 10s"),
    ] {
        assert_contains(&source(environment).unwrap_err().to_string(), &[expected]);
    }
    match source(&[URL]) {
        Ok(interval) => {
            assert_eq!((interval, cfg!(feature = "mysql")), (Some(Duration::from_millis(100)), true));
        }
        Err(error) => assert_contains(&error.to_string(), &["feature `mysql`"]),
    }
}

#[test]
fn the_url_selects_the_engine() {
    assert_contains(
        &problem("store.url = \"oracle://h/db\""),
        &["store.url", "sqlite://PATH", "postgres://"],
    );
    assert_contains(&problem("store.url = \"mysql://h/db\""), &["store.url", "[source]", "[store]"]);
    assert_contains(&problem("store.url = \"hunter2\""), &["store.url"]);
    assert!(!problem("store.url = \"hunter2\"").contains("hunter2"));
    assert_contains(&problem("store.url = \"sqlite://x.db?cache=shared\""), &["store.url", "cache=shared"]);
    assert_contains(&problem("store.url = \"postgres://u:hunter2@h:port/db\""), &["store.url", "port"]);
    let mixed = problem("[store]\nurl = \"postgres:///db\"\n[store.sqlite]\nsynchronous = \"full\"");
    assert_contains(&mixed, &["[store.sqlite]", "postgres:///db", "remove the table"]);
    assert_contains(
        &problem("[store.postgres]\nschema = \"app\""),
        &["[store.postgres]", "sqlite://outbox.db", "default"],
    );
    let settings =
        settings("[store]\nurl = \"postgres:///db?host=/run&user=x\"\npostgres.schema = \"app\"").unwrap();
    assert!(settings.store.database.location(settings.store.url.expose()).unwrap().contains("schema app"));
}

#[test]
fn listen_is_an_address_or_off() {
    for good in ["off", "0.0.0.0:80", "[::1]:9464", "localhost:0"] {
        assert!(settings(&format!("http.listen = \"{good}\"")).is_ok(), "{good}");
    }
    for bad in ["9464", ":9464", "localhost", "h:99999"] {
        assert_contains(&problem(&format!("http.listen = \"{bad}\"")), &["http.listen", "\"off\""]);
    }
}

#[test]
fn secrets_are_read_from_files_and_redacted() {
    let mut secret = tempfile::NamedTempFile::new().unwrap();
    writeln!(secret, "postgres://u:hunter2@h/db").unwrap();
    let path = secret.path().display();
    let mut from_file = loaded(&format!("store.url_file = \"{path}\""), &[], &[]).unwrap();
    assert_eq!(from_file.config.store.url.expose(), "postgres://u:hunter2@h/db");
    assert!(from_file.config.store.url.file().is_some(), "the path must be kept for reloading");
    let store = from_file.resolve().unwrap().store;
    let shown = serde_json::to_string(&from_file.entries()).unwrap() + &format!("{:?}", from_file.config);
    assert!(shown.contains("u:***@h"), "{shown}");
    assert!(!shown.contains("hunter2") && !format!("{:?}", store.url).contains("hunter2"), "{shown}");

    let both = format!("[store]\nurl = \"sqlite://x.db\"\nurl_file = \"{path}\"");
    assert_contains(&problem(&both), &["store.url_file", "both set"]);
    assert_contains(
        &problem("store.url_file = \"/no/such/file\""),
        &["store.url_file", "/no/such/file", "cannot be read"],
    );
}

#[test]
fn an_environment_variable_overrides_a_secret_file() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    let text = format!("store.url_file = \"{}\"", secret.path().display());
    let loaded = loaded(&text, &[("OUTBOX_STORE__URL", "sqlite://other.db")], &[]).unwrap();
    assert_eq!(loaded.config.store.url.expose(), "sqlite://other.db");
}

#[test]
fn an_explicit_config_path_must_exist() {
    let error =
        LoadedConfig::load(Some("/no/such/outbox.toml".as_ref()), std::iter::empty(), &[]).unwrap_err();
    assert_contains(&error.problems[0], &["/no/such/outbox.toml", "--config"]);
}
