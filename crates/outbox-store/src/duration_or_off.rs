//! Serde support for settings that are either a duration or `"off"`.
//!
//! Use it on an `Option<Duration>` field with `#[serde(with = "outbox_store::duration_or_off")]`.

use std::time::Duration;

use serde::{Deserializer, Serializer};

/// Deserializes a duration such as `"5s"` as `Some`, and `"off"` or `"forever"` as `None`.
///
/// # Errors
///
/// Returns an error if the value is neither a duration nor `"off"`.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    crate::duration::deserialize_or_off(deserializer)
}

/// Serializes `Some` as a duration string and `None` as `"off"`.
///
/// # Errors
///
/// Returns any error that the serializer reports.
pub fn serialize<S: Serializer>(value: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    match value {
        Some(duration) => crate::duration::serialize(duration, serializer),
        None => serializer.serialize_str("off"),
    }
}
