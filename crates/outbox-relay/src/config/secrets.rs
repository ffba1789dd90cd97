//! Reads secrets from the files named by `url_file`, `password_file` and similar settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use figment::value::{Dict, Value};
use outbox_sinks::secret;

use super::error::ConfigError;
use super::layers::{Layer, Origin};
use super::option_kind::OptionKind;
use super::sink_types::CustomType;
use crate::text;

/// Replaces `url_file`, `password_file` and similar settings with the trimmed contents of their files.
///
/// Returns the file of each secret that can be reloaded, such as `store.url`. Later layers take precedence.
pub(super) fn read_secret_files(
    layers: &mut [Layer],
    problems: &mut Vec<String>,
) -> BTreeMap<String, PathBuf> {
    let sinks = layers.iter().filter_map(|layer| layer.dict.get("sinks")?.as_dict()).flatten();
    let types: BTreeMap<_, _> = sinks
        .filter_map(|(name, sink)| Some((name.clone(), CustomType::find(sink.find_ref("type")?))))
        .collect();
    let mut files = BTreeMap::new();
    for Layer { origin, dict } in layers {
        for name in ["store", "source"] {
            if let Some(Value::Dict(_, table)) = dict.get_mut(name) {
                read_secrets(table, &[name.to_owned()], None, origin, &mut files, problems);
            }
        }
        let Some(Value::Dict(_, sinks)) = dict.get_mut("sinks") else { continue };
        for (name, sink) in sinks {
            if let Value::Dict(_, sink) = sink {
                let (path, custom) = (["sinks".to_owned(), name.clone()], types.get(name).copied().flatten());
                read_secrets(sink, &path, custom, origin, &mut files, problems);
            }
        }
    }
    files
}

/// Works like [`secret_stem`], but the options that a custom sink type declares take precedence over the names.
fn custom_secret_stem<'k>(key: &'k str, custom: &CustomType) -> Option<&'k str> {
    let stem = key.strip_suffix("_file")?;
    match (custom.option_kind(key), custom.option_kind(stem)) {
        (OptionKind::Plain, _) => None,
        (_, OptionKind::Secret) => Some(stem),
        _ => secret_stem(key),
    }
}

/// Maps a `*_file` setting to the name of its secret. For example, `password_file` maps to `password`.
pub(super) fn secret_stem(key: &str) -> Option<&str> {
    key.strip_suffix("_file")
        .filter(|stem| ["url", "access_key_id"].contains(stem) || secret::is_secret_key(stem))
}

/// Reads the database URL from `file` again.
///
/// # Errors
/// Returns an error if the file is unreadable or is not a regular file.
pub(crate) fn read_url(file: &Path) -> Result<String, ConfigError> {
    // If the path is a pipe, the first read consumed it. Reopening the pipe would hang until something writes
    // to it again.
    if std::fs::metadata(file).is_ok_and(|found| !found.is_file()) {
        return Err(
            format!("{} is not a regular file, so it cannot be read a second time", file.display()).into()
        );
    }
    secret::read(file).map_err(|error| format!("{} cannot be read: {error}", file.display()).into())
}

fn read_secrets(
    table: &mut Dict,
    path: &[String],
    custom: Option<&CustomType>,
    origin: &Origin,
    files: &mut BTreeMap<String, PathBuf>,
    problems: &mut Vec<String>,
) {
    let setting = |key: &str| format!("{}.{key}", path.join("."));
    let mut stems = Vec::new();
    for key in table.keys() {
        files.remove(&setting(key));
        let stem = custom.map_or_else(|| secret_stem(key), |custom| custom_secret_stem(key, custom));
        stems.extend(stem.map(str::to_owned));
    }
    for stem in stems {
        let key = format!("{stem}_file");
        let Some(file) = table.remove(&key).and_then(Value::into_string) else {
            problems.push(format!("{}.{key} must be the path of a file, in quotes", path.join(".")));
            continue;
        };
        let file = text::expand_home(file);
        let shown = format!("{}.{key} = {file:?} ({})", path.join("."), origin.describe(path));
        match secret::read(&file) {
            Err(error) => {
                problems.push(format!("{shown} cannot be read: {error}; check path and permissions"));
            }
            Ok(_) if table.contains_key(&stem) => {
                problems.push(format!("{shown} and {stem} are both set: keep one of them"));
            }
            Ok(text) => {
                // Only the type `Secret` can hold the path of its file.
                if custom.is_none_or(|custom| custom.option_kind(&stem) == OptionKind::Secret) {
                    files.insert(setting(&stem), file);
                }
                table.insert(stem, Value::from(text));
            }
        }
    }
}
