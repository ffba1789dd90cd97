//! Reads the fields of a JSON object. Unlike serde's errors, these name the field and its valid values.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

use outbox_runtime::hints::suggestion;
use serde_json::{Map, Value};

use crate::error::ApiError;

/// How much of an unknown field's name is quoted and compared with the known names.
const MAX_NAME_CHARS: usize = 64;

/// The unread fields of a request body, or of an object in it. A null counts as an omitted field.
pub(crate) struct Fields {
    values: Map<String, Value>,
    place: Place,
    known: Vec<&'static str>,
}

/// The position of an object in the request body.
enum Place {
    Body,
    Item(usize),
    Claim,
}

impl Fields {
    pub(crate) fn of_body(body: &[u8]) -> Result<Self, ApiError> {
        let problem = match serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body)) {
            Ok(Value::Object(values)) => return Ok(Self { values, place: Place::Body, known: Vec::new() }),
            Err(error) if !body.is_empty() => format!("the request body is not valid JSON: {error}"),
            _ => "the request body must be a JSON object, such as {} for a claim".to_owned(),
        };
        Err(ApiError::InvalidRequest(problem))
    }

    pub(crate) fn of_item(index: usize, item: Value) -> Result<Self, ApiError> {
        let Value::Object(values) = item else {
            return Err(ApiError::InvalidRequest(format!(
                "jobs[{index}] must be an object with a \"token\""
            )));
        };
        Ok(Self { values, place: Place::Item(index), known: Vec::new() })
    }

    /// Reads the optional object `claim`.
    pub(crate) fn claim(&mut self) -> Result<Option<Self>, ApiError> {
        self.optional("claim", "an object with a \"queue\"", |value| match value {
            Value::Object(values) => Some(Self { values, place: Place::Claim, known: Vec::new() }),
            _ => None,
        })
    }

    /// Reads a field with `convert`, which returns `None` unless the value is as `expected` describes.
    pub(crate) fn optional<T>(
        &mut self,
        name: &'static str,
        expected: impl Display,
        convert: impl FnOnce(Value) -> Option<T>,
    ) -> Result<Option<T>, ApiError> {
        self.known.push(name);
        let value = self.values.remove(name).filter(|value| !value.is_null());
        let invalid = || self.error(name, format_args!("must be {expected}"));
        value.map(|value| convert(value).ok_or_else(invalid)).transpose()
    }

    /// Like [`Self::optional`], but fails if the field is omitted.
    pub(crate) fn required<T>(
        &mut self,
        name: &'static str,
        expected: impl Display,
        convert: impl FnOnce(Value) -> Option<T>,
    ) -> Result<T, ApiError> {
        let value = self.optional(name, &expected, convert)?;
        value.ok_or_else(|| self.error(name, format_args!("is missing: it must be {expected}")))
    }

    /// Reads an optional number of seconds, which may be fractional.
    pub(crate) fn seconds(
        &mut self,
        name: &'static str,
        range: RangeInclusive<Duration>,
    ) -> Result<Option<Duration>, ApiError> {
        let (min, max) = (range.start().as_secs(), range.end().as_secs());
        self.optional(name, format_args!("a number from {min} to {max}"), |value| {
            Duration::try_from_secs_f64(value.as_f64()?).ok().filter(|duration| range.contains(duration))
        })
    }

    /// Fails if the object has a field that was not read.
    pub(crate) fn finish(self) -> Result<(), ApiError> {
        let Some(name) = self.values.keys().next() else { return Ok(()) };
        let name: String = name.chars().take(MAX_NAME_CHARS).collect();
        Err(self.error(&name, format_args!("is not a known field: {}", suggestion(&name, &self.known))))
    }

    pub(crate) fn error(&self, name: &str, problem: impl Display) -> ApiError {
        let name = name.escape_debug();
        ApiError::InvalidRequest(match self.place {
            Place::Body => format!("{name} {problem}"),
            Place::Item(index) => format!("jobs[{index}].{name} {problem}"),
            Place::Claim => format!("claim.{name} {problem}"),
        })
    }
}
