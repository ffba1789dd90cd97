//! Accepts other spellings of a setting's value, and rejects spellings that are easily misunderstood.

use figment::error::{Error, Kind as ErrorKind};
use figment::value::{Dict, Value};

use super::format::FileConfig;
use super::layers::{Layer, origin_of};
use super::tables;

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

/// Describes each retention period of zero, which disables the limit in many other programs.
pub(super) fn retention_problems(config: &FileConfig, layers: &[Layer]) -> Vec<String> {
    let mut problems = Vec::new();
    for (name, queue) in &config.queues {
        let path = |key: &str| ["queues", name, key].map(str::to_owned);
        if queue.failed_keep_for.is_some_and(|period| period.is_zero()) {
            problems.push(format!(
                "queues.{name}.failed_keep_for ({}) is 0, so every sweep would delete all dead letters: write \"off\" \
                 to keep them, or \"1s\" to confirm",
                origin_of(layers, &path("failed_keep_for"))
            ));
        }
        let written = layers.iter().rev().find_map(|layer| layer.get(&path("keep_for"))?.as_str());
        if queue.keep_for.is_zero() && written.is_some_and(|text| text.trim() == "0") {
            problems.push(format!(
                "queues.{name}.keep_for ({}) is 0, so every sweep would delete all delivered, discarded and cancelled \
                 events: write \"forever\" to keep them, or \"0s\" to confirm",
                origin_of(layers, &path("keep_for"))
            ));
        }
    }
    problems
}
