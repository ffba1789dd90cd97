//! Serde support for settings that are either a duration or `"off"`.
//!
//! Use it on an `Option<Duration>` field with `#[serde(with = "outbox_store::duration_or_off")]`.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serializer, de};

/// Deserializes a duration such as `"5s"` as `Some`, and `"off"` as `None`.
///
/// # Errors
///
/// Returns an error if the value is neither a duration nor `"off"`.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(deserializer)?;
    match text.as_str() {
        "off" => Ok(None),
        _ => humantime::parse_duration(&text)
            .map(Some)
            .map_err(|_| de::Error::invalid_value(de::Unexpected::Str(&text), &r#"a duration or "off""#)),
    }
}

/// Serializes `Some` as a duration string and `None` as `"off"`.
///
/// # Errors
///
/// Returns any error that the serializer reports.
pub fn serialize<S: Serializer>(value: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    match value {
        Some(duration) => serializer.collect_str(&humantime::format_duration(*duration)),
        None => serializer.serialize_str("off"),
    }
}
