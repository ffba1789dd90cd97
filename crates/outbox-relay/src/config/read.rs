//! Deserializes the merged layers, and turns serde errors into helpful messages. The valid keys come from the
//! target type, so a new setting needs no change here.

use std::borrow::Cow;

use figment::error::{Error, Kind as ErrorKind};
use figment::value::Value;
use outbox_runtime::hints::{closest, quoted, suggestion};
use outbox_sinks::secret;
use serde::de::DeserializeOwned;

use super::error::ConfigError;
use super::layers::{Layer, Origin, merge, unquoted};
use super::spelling::respell;
use super::underscores;

/// Deserializes the merged layers and reports all invalid values at once. Serde stops at the first error, so
/// this function records the error, removes the invalid value and tries again.
pub(super) fn read<T: DeserializeOwned>(layers: &mut [Layer]) -> Result<T, ConfigError> {
    let mut problems = Vec::new();
    loop {
        let error = match merge(layers).extract() {
            Ok(config) => return ConfigError::unless_empty(problems).map(|()| config),
            Err(error) => error,
        };
        let Some(source) = layers.iter_mut().rev().find(|layer| layer.get(&error.path).is_some()) else {
            problems.push(error.to_string());
            return Err(ConfigError { problems });
        };
        let text = source.get(&error.path).and_then(Value::as_str);
        let respelled = text.and_then(|text| respell(text, &error));
        if let Some(parsed) = respelled.or_else(|| parse_string_value(source, &error.path)) {
            source.put(&error.path, parsed);
            continue;
        }
        // `OUTBOX_QUEUES__MAIL_SINK` looks like a queue named `mail_sink`, so it is not an unknown key.
        let may_be_misspelt = matches!(error.kind, ErrorKind::UnknownField(..)) || error.path.len() == 2;
        let misspelt = underscores::suggest(source, &error.path).filter(|_| may_be_misspelt);
        problems.push(misspelt.unwrap_or_else(|| describe(&error, source)));
        source.remove(&error.path);
    }
}

/// Converts a string from an environment variable or `--set` to a typed value, such as a number or a list.
/// Surrounding quotes are removed first.
///
/// Returns `None` if the value stays the same. Values from the file already have a type and are never
/// converted.
fn parse_string_value(source: &Layer, path: &[String]) -> Option<Value> {
    let text = source.get(path)?.as_str().filter(|_| !matches!(source.origin, Origin::File(_)))?;
    typed(text)
}

/// Parses text as a number, a boolean, a list or a table. Returns `None` if the value stays the same.
pub(super) fn typed(text: &str) -> Option<Value> {
    let parsed: Value = unquoted(text).parse().ok()?;
    (parsed.as_str() != Some(text)).then_some(parsed)
}

/// Formats an error as one line with the key, its origin and the allowed values.
fn describe(error: &Error, source: &Layer) -> String {
    let (key, origin) = (error.path.join("."), source.origin.describe(&error.path));
    let in_file = matches!(source.origin, Origin::File(_));
    let value = source.get(&error.path).map(Value::to_actual);
    let found = match value.filter(|_| !may_be_secret(&error.path)) {
        Some(value) => format!("{key} ({origin}) is {value}"),
        None => format!("{key} ({origin}) is invalid"),
    };
    match &error.kind {
        ErrorKind::UnknownField(name, allowed) => {
            format!("unknown key \"{key}\" in {origin}: {}", suggestion(name, allowed))
        }
        ErrorKind::UnknownVariant(word, allowed) => {
            let hint = closest(word, allowed).map(|guess| format!("; did you mean {guess:?}?"));
            format!("{found}: it must be one of {}{}", quoted(allowed), hint.unwrap_or_default())
        }
        ErrorKind::InvalidType(_, expected) | ErrorKind::InvalidValue(_, expected) => {
            format!("{found}: it must be {}", allowed(expected, in_file))
        }
        other => format!("{found}: {other}"),
    }
}

fn may_be_secret(path: &[String]) -> bool {
    path.starts_with(&["tracing", "headers"].map(str::to_owned))
        || path.last().is_some_and(|name| name == "url" || secret::is_secret_key(name))
}

/// Translates serde's name for an expected type into plain language. If the value came from the configuration
/// file, the text also says whether the value needs quotes.
pub(super) fn allowed(expected: &str, in_file: bool) -> Cow<'_, str> {
    let words = match expected {
        "u8" => ["a whole number from 0 to 255, without quotes", "a whole number from 0 to 255"],
        "u16" => ["a whole number from 0 to 65535, without quotes", "a whole number from 0 to 65535"],
        "i32" | "i64" => ["a whole number without quotes", "a whole number"],
        "u32" | "u64" | "usize" => {
            ["a whole number that is not negative, without quotes", "a whole number that is not negative"]
        }
        "f32" | "f64" => ["a number without quotes, such as 6.0", "a number, such as 6.0"],
        expected if expected.contains("byte size") => [r#"a size such as "16MiB""#, "a size such as 16MiB"],
        expected if expected.contains("duration") => {
            let examples = if in_file {
                r#" in quotes, such as "20s", "5m" or "4h""#
            } else {
                ", such as 20s, 5m or 4h"
            };
            let keyword = expected.split_once(" or ").map(|(_, keyword)| format!(", or {keyword}"));
            return format!("a duration{examples}{}", keyword.unwrap_or_default()).into();
        }
        "a sequence" => [r#"a list, such as ["a", "b"]"#, "a list, such as [a,b]"],
        expected if expected.contains("string") => ["text in quotes", "text"],
        expected if expected.starts_with("enum ") => {
            ["one of its keywords, in quotes", "one of its keywords"]
        }
        expected if expected.contains("map") || expected.starts_with("struct") => ["a table", "a table"],
        other => return other.into(),
    };
    words[usize::from(!in_file)].into()
}
