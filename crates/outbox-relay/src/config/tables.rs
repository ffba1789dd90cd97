//! Derives the configuration's tables and their keys from [`FileConfig`], so that no list repeats them.

use figment::error::Kind as ErrorKind;
use figment::value::{Dict, Value};
use serde::de::DeserializeOwned;

use super::format::FileConfig;

/// The result of parsing a table.
pub(super) type Parsed<T> = Result<T, figment::Error>;

pub(super) fn deserialize<T: DeserializeOwned>(table: Dict) -> Parsed<T> {
    T::deserialize(&Value::from(table))
}

/// Returns the names of the top-level tables.
fn all() -> impl Iterator<Item = &'static str> {
    keys_in(&[]).iter().copied()
}

pub(super) fn exists(name: &str) -> bool {
    all().any(|table| table == name)
}

/// Returns the top-level tables whose keys are names that the user chooses, as in `[queues.NAME]`.
pub(super) fn with_free_names() -> impl Iterator<Item = &'static str> {
    all().filter(|table| keys_in(&[(*table).to_owned()]).is_empty())
}

/// Returns the top-level tables that have the setting `key`.
pub(super) fn with_key(key: &str) -> impl Iterator<Item = &'static str> {
    all().filter(move |table| keys_in(&[(*table).to_owned()]).contains(&key))
}

/// Returns the keys of the table at `path`, or none if it accepts any key.
pub(super) fn keys_in(path: &[String]) -> &'static [&'static str] {
    keys_of(deserialize::<FileConfig>, Dict::new(), path)
}

/// Returns the keys that `parse` accepts in the table at `path`, if that table contains `values`. The error for an
/// unknown key lists the valid ones, so a new setting needs no change here.
pub(super) fn keys_of<T>(
    parse: fn(Dict) -> Parsed<T>,
    mut values: Dict,
    path: &[String],
) -> &'static [&'static str] {
    values.insert("?", "");
    let root = path.iter().rfold(values, |inner, name| Dict::from([(name.clone(), Value::from(inner))]));
    match parse(root).as_ref().map_err(|error| &error.kind) {
        Err(ErrorKind::UnknownField(_, allowed)) => allowed,
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn tables_are_classified_by_their_keys() {
        assert_eq!(with_free_names().collect::<Vec<_>>(), ["queues", "sinks", "schedules"]);
        assert_eq!(with_key("listen").collect::<Vec<_>>(), ["http", "console", "workers"]);
    }

    #[test]
    fn the_helm_chart_accepts_exactly_the_tables_of_the_configuration() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/helm/outbox/values.schema.json");
        let schema: serde_json::Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        let accepted = schema["properties"]["config"]["properties"].as_object().unwrap();
        assert_eq!(
            accepted.keys().map(String::as_str).collect::<BTreeSet<_>>(),
            all().collect(),
            "update the properties of `config` in {path}"
        );
    }
}
