//! Parses and checks the options that several sinks have.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer};

use crate::shared::error::OptionError;

/// The upper limit for `concurrency`. Each concurrent request needs its own connection.
const MAX_CONCURRENCY: u32 = 1024;

/// Deserializes a number or boolean that may be given as a string, as in an environment variable.
///
/// # Errors
/// Returns an error if the value cannot be parsed as `T`.
pub(crate) fn lenient<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: FromStr + Deserialize<'de>,
    D: Deserializer<'de>,
{
    struct Lenient<T>(std::marker::PhantomData<T>);

    impl<'de, T: FromStr + Deserialize<'de>> Visitor<'de> for Lenient<T> {
        type Value = T;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            let name = std::any::type_name::<T>();
            formatter.write_str(if name == "bool" { "true or false" } else { "a non-negative integer" })
        }

        fn visit_bool<E: de::Error>(self, value: bool) -> Result<T, E> {
            T::deserialize(de::value::BoolDeserializer::new(value))
        }

        fn visit_u64<E: de::Error>(self, value: u64) -> Result<T, E> {
            T::deserialize(de::value::U64Deserializer::new(value))
        }

        fn visit_i64<E: de::Error>(self, value: i64) -> Result<T, E> {
            T::deserialize(de::value::I64Deserializer::new(value))
        }

        fn visit_str<E: de::Error>(self, value: &str) -> Result<T, E> {
            value
                .trim()
                .to_ascii_lowercase()
                .parse()
                .map_err(|_| E::invalid_value(de::Unexpected::Str(value), &self))
        }
    }

    deserializer.deserialize_any(Lenient(std::marker::PhantomData))
}

/// Deserializes an optional setting with [`lenient`].
///
/// # Errors
/// Returns an error if the value cannot be parsed as `T`.
pub(crate) fn lenient_option<'de, T, D>(deserializer: D) -> Result<Option<T>, D::Error>
where
    T: FromStr + Deserialize<'de>,
    D: Deserializer<'de>,
{
    lenient(deserializer).map(Some)
}

/// Checks the options of a sink that sends HTTP requests.
///
/// # Errors
/// Returns an error that names the option if one is out of range.
pub(crate) fn check_request_limits(
    concurrency: u32,
    default: u32,
    connect_timeout: Duration,
    request_timeout: Duration,
) -> Result<(), OptionError> {
    check_concurrency(concurrency).map_err(|problem| format!("{problem} (the default is {default})"))?;
    check_timeout("connect_timeout", connect_timeout)?;
    Ok(check_timeout("request_timeout", request_timeout)?)
}

/// Checks the range of the `concurrency` option.
pub(crate) fn check_concurrency(concurrency: u32) -> Result<(), String> {
    if (1..=MAX_CONCURRENCY).contains(&concurrency) {
        return Ok(());
    }
    Err(format!("`concurrency` = {concurrency} is out of range; use 1 to {MAX_CONCURRENCY}"))
}

/// Rejects a timeout of zero, which would fail every request.
pub(crate) fn check_timeout(option: &str, timeout: Duration) -> Result<(), String> {
    if timeout.is_zero() {
        return Err(format!("`{option}` must not be zero; use a duration such as \"5s\""));
    }
    Ok(())
}

/// Percent-decodes a URL component.
pub(crate) fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Deserialize, PartialEq)]
    struct Options {
        #[serde(deserialize_with = "lenient")]
        on: bool,
        #[serde(default, deserialize_with = "lenient_option")]
        count: Option<u32>,
    }

    #[test]
    fn numbers_and_booleans_are_parsed_from_strings() {
        for json in [r#"{"on":true,"count":7}"#, r#"{"on":"true","count":"7"}"#] {
            assert_eq!(serde_json::from_str::<Options>(json).unwrap(), Options { on: true, count: Some(7) });
        }
        assert_eq!(serde_json::from_str::<Options>(r#"{"on":false}"#).unwrap().count, None);
        for (json, expected) in [
            (r#"{"on":"yes"}"#, "expected true or false"),
            (r#"{"on":true,"count":"-1"}"#, "expected a non-negative integer"),
            (r#"{"on":true,"count":-1}"#, "invalid value"),
        ] {
            let error = serde_json::from_str::<Options>(json).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
