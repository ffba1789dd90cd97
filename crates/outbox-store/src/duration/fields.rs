//! Serde support for duration fields.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serializer, de};

use super::spelling::{FOREVER, InvalidDuration, parse};

/// The words that disable a time limit.
const UNLIMITED: [&str; 2] = ["off", "forever"];

/// Reads a duration, or `None` for one of `words`.
struct Visitor {
    words: &'static [&'static str],
    expected: &'static str,
}

impl de::Visitor<'_> for Visitor {
    type Value = Option<Duration>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        if self.words.iter().any(|word| text.trim().eq_ignore_ascii_case(word)) {
            return Ok(None);
        }
        parse(text).map(Some).map_err(|error| match error {
            InvalidDuration::AmbiguousUnit => E::custom(error),
            InvalidDuration::Unknown => E::invalid_value(de::Unexpected::Str(text), &self),
        })
    }
}

/// Deserializes a duration.
///
/// # Errors
///
/// Returns an error if the value is not a duration.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    Ok(deserializer.deserialize_str(Visitor { words: &[], expected: "a duration" })?.unwrap_or(FOREVER))
}

/// Serializes a duration as text, such as `1h 30m`.
///
/// # Errors
///
/// Returns any error that the serializer reports.
pub fn serialize<S: Serializer>(value: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&humantime::format_duration(*value))
}

pub(crate) fn deserialize_or_off<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Duration>, D::Error> {
    deserializer.deserialize_str(Visitor { words: &UNLIMITED, expected: r#"a duration or "off""# })
}

/// Serde support for an `Option<Duration>` that is null if unset.
pub mod optional {
    use super::{Deserialize, Deserializer, Duration, Serializer};

    /// Deserializes a duration or null.
    ///
    /// # Errors
    ///
    /// Returns an error if the value is neither.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
        #[derive(Deserialize)]
        #[serde(transparent)]
        struct Field(#[serde(deserialize_with = "super::deserialize")] Duration);

        Ok(Option::<Field>::deserialize(deserializer)?.map(|field| field.0))
    }

    /// Serializes a duration or null.
    ///
    /// # Errors
    ///
    /// Returns any error that the serializer reports.
    pub fn serialize<S: Serializer>(value: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        match value {
            Some(duration) => serializer.serialize_some(&humantime::format_duration(*duration).to_string()),
            None => serializer.serialize_none(),
        }
    }
}

/// Serde support for a retention period, in which `"forever"` and `"off"` stand for [`FOREVER`].
pub mod or_forever {
    use super::{Deserializer, Duration, FOREVER, Serializer, UNLIMITED, Visitor};

    /// Deserializes a duration or `"forever"`.
    ///
    /// # Errors
    ///
    /// Returns an error if the value is neither.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        let visitor = Visitor { words: &UNLIMITED, expected: r#"a duration or "forever""# };
        Ok(deserializer.deserialize_str(visitor)?.unwrap_or(FOREVER))
    }

    /// Serializes a duration, or `"forever"`. Stored policies do not use that word.
    ///
    /// # Errors
    ///
    /// Returns any error that the serializer reports.
    pub fn serialize<S: Serializer>(value: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        if *value >= FOREVER {
            serializer.serialize_str("forever")
        } else {
            super::serialize(value, serializer)
        }
    }
}
