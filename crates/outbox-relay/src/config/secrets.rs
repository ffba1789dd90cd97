//! Reads secrets from the files named by `url_file`, `password_file` and similar settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use figment::value::{Dict, Value};
use outbox_sinks::secret;

use super::error::ConfigError;
use super::layers::{Layer, Origin};
use crate::text;

/// The files that secrets are read from, by the key of the secret. The last layer that sets one decides.
pub(super) fn secret_files(layers: &[Layer]) -> BTreeMap<String, PathBuf> {
    let mut files = BTreeMap::new();
    let mut find = |path: &str, table: &Dict| {
        for (key, value) in table {
            match (secret_stem(key), value.as_str()) {
                (Some(stem), Some(file)) => files.insert(format!("{path}.{stem}"), text::from_home(file)),
                _ => files.remove(&format!("{path}.{key}")),
            };
        }
    };
    for layer in layers {
        if let Some(store) = layer.dict.get("store").and_then(Value::as_dict) {
            find("store", store);
        }
        for (name, sink) in layer.dict.get("sinks").and_then(Value::as_dict).into_iter().flatten() {
            if let Some(sink) = sink.as_dict() {
                find(&format!("sinks.{name}"), sink);
            }
        }
    }
    files
}

/// The key whose value `key` names a file for, if that is a secret.
fn secret_stem(key: &str) -> Option<&str> {
    key.strip_suffix("_file").filter(|stem| *stem == "url" || secret::is_secret_key(stem))
}

/// The URL that a file holds now.
///
/// # Errors
/// Names the file.
pub(crate) fn url_in(file: &Path) -> Result<String, ConfigError> {
    // A pipe is empty by now, and whoever opens it waits for somebody to write.
    if std::fs::metadata(file).is_ok_and(|found| !found.is_file()) {
        return Err(format!("{} is no regular file, and cannot be read a second time", file.display()).into());
    }
    secret::read(file).map_err(|error| format!("{} cannot be read: {error}", file.display()).into())
}

/// Replaces `url_file`, `password_file` and the like by what is in the file, white space at its ends trimmed.
pub(super) fn resolve_secret_files(layer: &mut Layer, problems: &mut Vec<String>) {
    let origin = layer.origin.clone();
    if let Some(Value::Dict(_, store)) = layer.dict.get_mut("store") {
        read_secrets(store, &["store".to_owned()], &origin, problems);
    }
    if let Some(Value::Dict(_, sinks)) = layer.dict.get_mut("sinks") {
        for (name, sink) in sinks {
            if let Value::Dict(_, sink) = sink {
                read_secrets(sink, &["sinks".to_owned(), name.clone()], &origin, problems);
            }
        }
    }
}

fn read_secrets(table: &mut Dict, path: &[String], origin: &Origin, problems: &mut Vec<String>) {
    let stems: Vec<String> = table.keys().filter_map(|key| secret_stem(key)).map(str::to_owned).collect();
    for stem in stems {
        let key = format!("{stem}_file");
        let Some(file) = table.remove(&key).and_then(Value::into_string) else {
            problems.push(format!("{}.{key} must be the path of a file, in quotes", path.join(".")));
            continue;
        };
        let file = text::from_home(file);
        let shown = format!("{}.{key} = {file:?} ({})", path.join("."), origin.describe(path));
        match secret::read(&file) {
            Err(error) => {
                problems.push(format!("{shown} cannot be read: {error}; check path and permissions"));
            }
            Ok(_) if table.contains_key(&stem) => {
                problems.push(format!("{shown} and {stem} are both set: keep one of them"));
            }
            Ok(text) => {
                table.insert(stem, Value::from(text));
            }
        }
    }
}
