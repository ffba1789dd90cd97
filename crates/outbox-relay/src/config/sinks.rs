//! Validates the `[sinks.NAME]` tables, and describes their errors.

use std::collections::BTreeMap;
use std::mem;

use figment::error::{Actual, Kind as ErrorKind};
use figment::value::{Dict, Value};
use outbox_runtime::hints::{closest, quoted, suggestion};
#[cfg(feature = "http")]
use outbox_sinks::internal::EndpointOptions;
use serde::de::DeserializeOwned;

use super::envelope::EnvelopeOptions;
use super::error::ConfigError;
use super::layers::{self, Origin, origin_of};
use super::load::LoadedConfig;
use super::sink_kind::{ResolvedSink, SinkKind};
use super::sink_types::CustomType;
use super::tables::Parsed;
use super::{read, sink_types, spelling};
use crate::text;

impl LoadedConfig {
    pub(super) fn sinks(&self, problems: &mut Vec<String>) -> BTreeMap<String, ResolvedSink> {
        let mut sinks = BTreeMap::new();
        for (name, table) in self.config.sinks.clone() {
            match self.sink(&name, table) {
                Ok(settings) => {
                    sinks.insert(name, settings);
                }
                Err(error) => problems.extend(error.problems),
            }
        }
        sinks
    }

    fn sink(&self, name: &str, mut table: Dict) -> Result<ResolvedSink, ConfigError> {
        for (option, value) in &mut table {
            let Value::String(_, text) = value else { continue };
            if option == "path" || option.ends_with("_file") {
                *text = text::expand_home(&*text).to_string_lossy().into_owned();
            } else if let Some(file) = self.secret_files.get(&format!("sinks.{name}.{option}")) {
                // Pass the path along, so that the sink can reload the secret when the file changes.
                let file = file.to_string_lossy().into_owned();
                *value = Value::from(BTreeMap::from([("text", mem::take(text)), ("file", file)]));
            }
        }
        let envelope = EnvelopeOptions {
            envelope: self.take_choice(name, &mut table, "envelope")?,
            key_format: self.take_choice(name, &mut table, "key_format")?,
            value_format: self.take_choice(name, &mut table, "value_format")?,
            key_schema: self.take_choice(name, &mut table, "key_schema")?,
            value_schema: self.take_choice(name, &mut table, "value_schema")?,
            id_header: self.take_choice(name, &mut table, "id_header")?,
        };
        #[cfg(feature = "http")]
        if table.get("type").and_then(Value::as_str).is_some_and(|kind| kind.eq_ignore_ascii_case("http"))
            && self.take_choice(name, &mut table, "endpoints")?.is_some_and(|Flag(is_set)| is_set)
        {
            let excluded = EndpointOptions::EXCLUDED.into_iter().find(|option| table.contains_key(option));
            if let Some(option) = excluded.or((!envelope.is_raw()).then_some("envelope")) {
                return Err(format!(
                    "sinks.{name}.{option} cannot be combined with `endpoints = true`: remove it"
                )
                .into());
            }
            table.remove("type");
            let kind = SinkKind::Endpoints(self.sink_options(name, table, super::tables::deserialize)?);
            return Ok(ResolvedSink { kind, envelope: crate::settings::EnvelopeFormat::Raw });
        }
        let mut spec = self.sink_options(name, table, sink_types::parse)?;
        let envelope = envelope.apply(&mut spec).map_err(|problem| format!("sinks.{name}: {problem}"))?;
        Ok(ResolvedSink { kind: SinkKind::Standalone(spec), envelope })
    }

    fn sink_options<T>(
        &self,
        name: &str,
        mut table: Dict,
        parse: fn(Dict) -> Parsed<T>,
    ) -> Result<T, ConfigError> {
        loop {
            let mut error = match parse(table.clone()) {
                Ok(options) => return Ok(options),
                Err(error) => error,
            };
            if error.path.is_empty() {
                error.path = locate(&error.kind, &table, parse);
            }
            let is_typed = self.is_from_file(&[sink_path(name, &[]), error.path.clone()].concat());
            if !spelling::respell_option(&mut table, &error)
                && (is_typed || !convert_text(&mut table, &error))
            {
                return Err(self.sink_problem(name, &[], &error).into());
            }
        }
    }

    /// Removes an option that the relay handles for the sink, and parses its value.
    fn take_choice<T: DeserializeOwned>(
        &self,
        sink: &str,
        table: &mut Dict,
        option: &str,
    ) -> Result<Option<T>, String> {
        if table.get("type").and_then(CustomType::find).is_some() && !sink_types::is_reserved(option) {
            return Ok(None);
        }
        let Some(value) = table.remove(option) else { return Ok(None) };
        let parsed = value.deserialize().or_else(|error| {
            match value.as_str().and_then(|text| spelling::respell(text, &error)) {
                Some(respelled) => respelled.deserialize(),
                None => Err(error),
            }
        });
        parsed.map(Some).map_err(|error| self.sink_problem(sink, &[option], &error))
    }

    fn source(&self, path: &[String]) -> Option<&Origin> {
        self.layers.iter().rev().find(|layer| layer.get(path).is_some()).map(|layer| &layer.origin)
    }

    fn is_from_file(&self, path: &[String]) -> bool {
        matches!(self.source(path), Some(Origin::File(_)))
    }

    /// Formats a deserialization error in a sink's table as one line.
    fn sink_problem(&self, name: &str, inner: &[&str], error: &figment::Error) -> String {
        let at: Vec<&str> = inner.iter().copied().chain(error.path.iter().map(String::as_str)).collect();
        let path = sink_path(name, &at);
        let key = path.join(".");
        match &error.kind {
            ErrorKind::UnknownField(field, allowed) => {
                let origin = origin_of(&self.layers, &path);
                format!("unknown key \"{key}\" in {origin}: {}", suggestion(field, allowed))
            }
            ErrorKind::UnknownVariant(word, allowed) => {
                let allowed = &if at == ["type"] { sink_types::names() } else { allowed.to_vec() };
                let hint = closest(word, allowed).map(|guess| format!("; did you mean {guess:?}?"));
                format!("{key} = {word:?}: it must be one of {}{}", quoted(allowed), hint.unwrap_or_default())
            }
            ErrorKind::MissingField(field) if field == "type" && at.is_empty() => {
                let types = quoted(&sink_types::names());
                format!("sinks.{name} has no type: add type = …, one of {types}")
            }
            ErrorKind::MissingField(field) => format!("{key} has no {field}: add {field} = …"),
            ErrorKind::InvalidType(actual, expected) | ErrorKind::InvalidValue(actual, expected) => {
                // The path can end with an index into a list.
                let mut parents = (1..=path.len()).rev().map(|length| &path[..length]);
                let path = parents.find(|path| self.is_set(path)).unwrap_or(&path);
                let origin = origin_of(&self.layers, path);
                let expected = read::allowed(expected, self.is_from_file(path));
                format!("{key} ({origin}) is set to {}, but it must be {expected}", type_of(actual))
            }
            other => format!("{key}: {other}"),
        }
    }
}

/// Returns the path of the option that caused an error, which Serde omits for a tagged enum such as `SinkSpec`.
/// That option also causes the error when it is the only one.
fn locate<T>(error: &ErrorKind, table: &Dict, parse: fn(Dict) -> Parsed<T>) -> Vec<String> {
    let fails_with_only = |path: &[String], value: Value| {
        let mut only = Dict::from_iter(table.get("type").map(|kind| ("type".to_owned(), kind.clone())));
        layers::insert(&mut only, path, value);
        parse(only).is_err_and(|found| found.kind == *error)
    };
    let (mut path, mut inner) = (Vec::new(), Some(table));
    // Leaving out options can itself cause a missing field.
    while let Some(options) = inner.filter(|_| !matches!(error, ErrorKind::MissingField(_)))
        && !fails_with_only(&path, Dict::new().into())
    {
        let mut options =
            options.iter().map(|(key, value)| ([path.clone(), vec![key.clone()]].concat(), value));
        let Some((found, value)) = options.find(|(path, value)| fails_with_only(path, (*value).clone()))
        else {
            break;
        };
        (path, inner) = (found, value.as_dict());
    }
    if let ErrorKind::UnknownField(field, _) = error
        && path.last() != Some(field)
    {
        path.push(field.clone());
    }
    path
}

/// Converts the text that caused `error` to a typed value, because variables and `--set` provide only text.
/// Returns whether the table has changed.
fn convert_text(table: &mut Dict, error: &figment::Error) -> bool {
    let ErrorKind::InvalidType(Actual::Str(_), _) = error.kind else { return false };
    let text = layers::get(table, &error.path).and_then(Value::as_str);
    let value = text.and_then(|text| spelling::respell(text, error).or_else(|| read::typed(text)));
    // A table in one string would bypass the rules that hide its secrets.
    let value = value.filter(|value| value.as_dict().is_none());
    value.map(|value| layers::insert(table, &error.path, value)).is_some()
}

/// A boolean that can also be text, as it is in an environment variable.
#[cfg(feature = "http")]
#[derive(serde::Deserialize)]
struct Flag(#[serde(deserialize_with = "figment::util::bool_from_str_or_int")] bool);

/// Describes a value's type without revealing the value, which may be a password.
fn type_of(actual: &Actual) -> &'static str {
    match actual {
        Actual::Bool(_) => "true or false",
        Actual::Unsigned(_) | Actual::Signed(_) | Actual::Float(_) => "a number",
        Actual::Str(_) | Actual::Char(_) => "text",
        Actual::Seq => "a list",
        Actual::Map => "a table",
        _ => "a value",
    }
}

fn sink_path(name: &str, inner: &[&str]) -> Vec<String> {
    ["sinks", name].iter().chain(inner).map(|segment| (*segment).to_owned()).collect()
}
