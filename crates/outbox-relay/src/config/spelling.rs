//! Accepts other spellings of a setting's value, and warns about spellings that are easily misunderstood.

use figment::error::{Error, Kind as ErrorKind};
use figment::value::{Dict, Value};
use outbox_store::duration;

use super::format::FileConfig;
use super::layers::{Layer, origin_of};
use super::tables::{self, Parsed};

/// Returns the value that was meant by `text`, which caused `error`. Letter case and surrounding whitespace do
/// not matter in booleans and keywords.
pub(super) fn respell(text: &str, error: &Error) -> Option<Value> {
    let word = text.trim().to_lowercase();
    match &error.kind {
        ErrorKind::UnknownVariant(unknown, allowed)
            if unknown == text && allowed.contains(&word.as_str()) =>
        {
            (word != text).then(|| word.into())
        }
        ErrorKind::InvalidType(_, expected) if expected == "a boolean" => {
            word.parse::<bool>().ok().map(Value::from)
        }
        _ => None,
    }
}

/// Respells the keyword in a sink's table that caused `error`, and returns whether there was one. The error does
/// not name the option, so nothing changes if several options have the same value.
pub(super) fn respell_option(table: &mut Dict, error: &Error) -> bool {
    let ErrorKind::UnknownVariant(word, _) = &error.kind else { return false };
    let mut options = table.values_mut().filter(|value| value.as_str() == Some(word));
    let (Some(option), None, Some(respelled)) = (options.next(), options.next(), respell(word, error)) else {
        return false;
    };
    *option = respelled;
    true
}

/// Converts `"off"` to lower case in the listen addresses.
pub(super) fn normalize_listen(layer: &mut Layer) {
    for path in tables::with_key("listen").map(|table| [table, "listen"].map(str::to_owned)) {
        if layer
            .get(&path)
            .and_then(Value::as_str)
            .is_some_and(|text| text.trim().eq_ignore_ascii_case("off"))
        {
            layer.put(&path, "off".into());
        }
    }
}

/// Returns a warning for each duration in `values` that has the unit `M`. `values` is the valid table at
/// `prefix`, which `parse` reads.
pub(super) fn months_warnings<T>(
    parse: fn(Dict) -> Parsed<T>,
    values: &Dict,
    prefix: &[&str],
    layers: &[Layer],
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (path, text) in strings(values) {
        let Some(warning) = duration::months_warning(text) else { continue };
        if is_duration(parse, values, &path) {
            let path: Vec<String> = prefix.iter().map(|name| (*name).to_owned()).chain(path).collect();
            warnings.push(format!(
                "{} ({}) is {text:?}, and {warning}",
                path.join("."),
                origin_of(layers, &path)
            ));
        }
    }
    warnings
}

/// Returns every string in the table and its subtables, with its path.
fn strings(table: &Dict) -> Vec<(Vec<String>, &str)> {
    let mut found = Vec::new();
    for (name, value) in table {
        match value {
            Value::String(_, text) => found.push((vec![name.clone()], text.as_str())),
            Value::Dict(_, inner) => {
                let inner = strings(inner).into_iter();
                found.extend(inner.map(|(path, text)| ([vec![name.clone()], path].concat(), text)));
            }
            _ => {}
        }
    }
    found
}

/// Returns whether the setting at `path` is a duration, as opposed to a size or a password that looks like one.
/// The error for an invalid value reveals the type, so a new setting needs no change here.
fn is_duration<T>(parse: fn(Dict) -> Parsed<T>, values: &Dict, path: &[String]) -> bool {
    let mut invalid = values.clone();
    super::layers::insert(&mut invalid, path, "?".into());
    parse(invalid).is_err_and(|error| error.to_string().contains("a duration"))
}

/// Returns a warning for each retention period of zero, which disables the limit in many other programs.
pub(super) fn retention_warnings(config: &FileConfig, layers: &[Layer]) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, queue) in &config.queues {
        let path = |key: &str| ["queues", name, key].map(str::to_owned);
        if queue.failed_keep_for.is_some_and(|period| period.is_zero()) {
            warnings.push(format!(
                "queues.{name}.failed_keep_for ({}) is 0, so every sweep deletes all dead letters: write \"off\" \
                 to keep them, or \"1s\" to confirm",
                origin_of(layers, &path("failed_keep_for"))
            ));
        }
        let written = layers.iter().rev().find_map(|layer| layer.get(&path("keep_for"))?.as_str());
        if queue.keep_for.is_zero() && written.is_some_and(|text| text.trim() == "0") {
            warnings.push(format!(
                "queues.{name}.keep_for ({}) is 0, so every sweep deletes all delivered, discarded and cancelled \
                 events: write \"forever\" to keep them, or \"0s\" to confirm",
                origin_of(layers, &path("keep_for"))
            ));
        }
    }
    warnings
}
