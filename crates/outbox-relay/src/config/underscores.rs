//! Suggests the right name for an environment variable that has one underscore where two are needed.

use figment::value::{Dict, Value};

use super::envelope::EnvelopeOptions;
use super::layers::{Layer, Origin, PREFIX};
use super::secrets::secret_stem;
use super::sink_types;
use super::tables::{keys_in, keys_of, with_free_names};

/// Describes a variable that has no two adjacent underscores, and would be a setting if it had them.
pub(super) fn misspelt_setting(variable: &str, value: &str) -> Option<String> {
    let name = variable.strip_prefix(PREFIX).filter(|name| !name.contains("__") && !value.is_empty())?;
    describe(&[name.to_lowercase()])
}

/// Describes the variable that set the invalid value at `path`, if other underscores would make it a valid setting.
pub(super) fn suggest(layer: &Layer, path: &[String]) -> Option<String> {
    let mut value = layer.get(path).filter(|_| layer.origin == Origin::Environment)?;
    // The error is about the first unknown table, but the variable's name may continue after it.
    let mut written = path.to_vec();
    while let Some((key, inner)) = value.as_dict().and_then(|dict| dict.iter().next()) {
        written.push(key.clone());
        value = inner;
    }
    describe(&written)
}

fn describe(written: &[String]) -> Option<String> {
    let intended =
        split(&[], &written.join("_")).filter(|intended| intended.len() > 1 && intended != written)?;
    let [written, intended] = [written, &intended].map(|path| Origin::Environment.describe(path));
    Some(format!(
        "{written} is not a known setting: did you mean {intended}? Two underscores stand for each dot in a key"
    ))
}

/// Splits `words` at underscores into the path of a setting inside `table`, and returns the whole path.
fn split(table: &[String], words: &str) -> Option<Vec<String>> {
    let child = |key: &str| [table, &[key.to_owned()]].concat();
    let has_free_names = matches!(table, [name] if with_free_names().any(|free| free == name.as_str()));
    let known = keys(table);
    if let Some(key) = known.iter().find(|key| key.replace('_', "") == words.replace('_', "")) {
        return Some(child(key));
    }
    if secret_stem(words).is_some_and(|stem| known.contains(&stem)) {
        return Some(child(words));
    }
    let mut splits = words.match_indices('_').map(|(at, _)| (&words[..at], &words[at + 1..]));
    splits.find_map(|(key, rest)| {
        let plural = with_free_names().find(|name| table.is_empty() && name.strip_suffix('s') == Some(key));
        let key = plural.unwrap_or(key);
        (has_free_names || known.contains(&key)).then(|| split(&child(key), rest))?
    })
}

/// Returns the keys that `table` accepts.
fn keys(table: &[String]) -> Vec<&'static str> {
    if !matches!(table, [sinks, _] if sinks == "sinks") {
        return keys_in(table).to_vec();
    }
    let options = sink_types::names().into_iter().flat_map(|kind| {
        keys_of(sink_types::parse, Dict::from([("type".to_owned(), Value::from(kind))]), &[])
    });
    options.copied().chain(["type"]).chain(EnvelopeOptions::NAMES).collect()
}
