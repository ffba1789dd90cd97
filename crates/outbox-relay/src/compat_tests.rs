//! Tests that the public configuration types behave like the private types that replaced them.

use std::fs;

use serde_json::Value as Json;

use super::*;

/// A configuration that sets every field of the public `Config` to a non-default value.
const NON_DEFAULT: &str = r#"
    sinks.out.type = "null"
    sweeper.interval = "3s"
    http.listen = "off"
    relay = { name = "blue", shutdown_grace = "21s" }

    [store]
    url = "sqlite://other.db"
    postgres = { schema = "app", wake_up = "poll", pooler = "transaction", safety_scan = "7s" }
    sqlite = { synchronous = "full", busy_timeout = "2s", checkpoint = "off" }

    [queues.default]
    sink = "out"
    destination = "orders"
    ordering = "none"
    batch = 100
    batch_bytes = "1MiB"
    lease = "90s"
    publish_timeout = "30s"
    published = "delete"
    keep_for = "12h"
    failed_keep_for = "30d"
    on_failed = "skip"
    max_retries = 7
    retry = { initial = "1s", factor = 2.0, max = "1h", jitter = 0.5 }
"#;

/// Declares the optional tables, so that their defaults apply.
const EMPTY_TABLES: &str = "[store.postgres]\n[store.sqlite]\n[queues.default]\n";

fn load_text(text: &str, sets: &[String]) -> Result<Loaded, ConfigError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), text).unwrap();
    load(Some(file.path()), std::iter::empty(), sets)
}

/// Returns the values of a configuration by dotted key.
fn values(config: &impl Serialize) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    let mut pending = vec![(Vec::new(), serde_json::to_value(config).unwrap())];
    while let Some((path, value)) = pending.pop() {
        if let Json::Object(table) = value {
            pending.extend(table.into_iter().map(|(key, value)| ([path.clone(), vec![key]].concat(), value)));
        } else {
            values.insert(path.join("."), value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        }
    }
    values
}

/// Asserts that `Config` and `FileConfig` parsed the same values, and that converting loses none of them.
#[track_caller]
fn assert_parsed_alike(loaded: &Loaded) {
    let private = values(&loaded.original.config);
    for (key, value) in values(&loaded.config) {
        assert_eq!(private.get(&key), Some(&value), "{key}");
    }
    assert_eq!(values(&loaded.current().config), private);
}

/// Returns the key and value in a line of `settings.txt`, and whether the value is the default.
fn released_setting(line: &str) -> (String, String, bool) {
    match line.split(' ').collect::<Vec<_>>().as_slice() {
        [verb @ ("default" | "takes"), key, value @ ..] => {
            ((*key).to_owned(), value.join(" "), *verb == "default")
        }
        ["sink", kind] => (format!("sinks.{kind}.type"), (*kind).to_owned(), false),
        // Any value works, because `Config` and `FileConfig` do not check sink options when parsing.
        ["sink", kind, option] => (format!("sinks.{kind}.{option}"), "any".to_owned(), false),
        ["sink", kind, option, value] => (format!("sinks.{kind}.{option}"), (*value).to_owned(), false),
        [key, "=", value @ .., origin] => {
            ((*key).to_owned(), value.join(" ").trim_matches('"').to_owned(), *origin == "default")
        }
        _ => panic!("unrecognized line in settings.txt: {line}"),
    }
}

#[test]
fn both_types_parse_the_released_settings_alike() {
    let defaults = load_text(EMPTY_TABLES, &[]).unwrap();
    assert_parsed_alike(&defaults);
    let defaults = values(&defaults.original.config);

    // `Config` has only the settings of these releases. The end-to-end tests check those of later ones.
    for release in ["b04bd5a", "43ef3df"] {
        let file = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../tests/released")
            .join(release)
            .join("settings.txt");
        for line in fs::read_to_string(file).unwrap().lines() {
            let (key, value, is_default) = released_setting(line);
            let loaded = load_text(EMPTY_TABLES, &[format!("{key}={value}")]).expect(line);
            assert_parsed_alike(&loaded);
            assert_eq!(values(&loaded.original.config).get(&key), Some(&value), "{line}");
            // The default of `on_failed` has changed since.
            if is_default && !key.ends_with(".on_failed") {
                assert_eq!(defaults.get(&key), Some(&value), "{line}");
            }
        }
    }
}

#[test]
fn both_types_parse_non_default_values_alike() {
    let loaded = load_text(NON_DEFAULT, &[]).unwrap();
    assert_parsed_alike(&loaded);
    let changed = values(&loaded.config);
    for (key, default) in values(&load_text(EMPTY_TABLES, &[]).unwrap().config) {
        assert_ne!(changed[&key], default, "NON_DEFAULT must change {key}");
    }
}

#[test]
fn validate_and_entries_see_changes_to_the_config() {
    let mut loaded = load_text("queues.removed.sink = \"undefined\"", &[]).unwrap();
    loaded.config = load_text(NON_DEFAULT, &[]).unwrap().config;
    // The URL selects SQLite, so validation would reject a `[store.postgres]` table.
    loaded.config.store.postgres = None;

    let entries: BTreeMap<_, _> =
        loaded.entries().into_iter().map(|entry| (entry.key, entry.value)).collect();
    assert!(!entries.contains_key("queues.removed.sink"));
    for (key, value) in values(&loaded.config) {
        assert_eq!(entries.get(&key), Some(&value), "{key}");
    }

    loaded.config.queues.get_mut("default").unwrap().destination = Some("orders".to_owned());
    let settings = loaded.validate().unwrap();
    assert_eq!(settings.queues[0].destination.as_deref(), Some("orders"));
    assert!(settings.store.url.expose().ends_with("other.db"));
    assert!(matches!(settings.store.engine, Engine::Sqlite(SqliteConfig { checkpoint: None, .. })));
    assert_eq!(settings.queues[0].policy.batch, 100);
    assert_eq!(settings.sinks["out"].config.kind(), "null");
    assert_eq!(settings.sweep_interval, Duration::from_secs(3));
    assert_eq!(settings.listen, None);
    assert_eq!(settings.relay, "blue");

    loaded.config.queues.get_mut("default").unwrap().batch = 0;
    let error = loaded.validate().unwrap_err().to_string();
    assert!(error.contains("queues.default.batch = 0"), "{error}");
}

#[test]
fn load_accepts_the_console_table() {
    let mut loaded = load_text("[console]\nactions = true", &[]).unwrap();
    loaded.validate().unwrap();
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
    assert!(loaded.entries().iter().any(|entry| entry.key == "console.actions" && entry.value == "true"));

    let error = load_text("[console]\nactoins = true", &[]).unwrap_err().to_string();
    assert!(error.contains("console.actoins"), "{error}");
}
