//! Reads the configuration file, environment variables and `--set` flags as layers. Each layer overrides the
//! previous ones.

use std::fs::File;
use std::path::{Path, PathBuf};

use figment::value::{Dict, Map, Tag, Value};
use figment::{Figment, Metadata, Profile, Provider};

use super::error::ConfigError;
use super::{syntax, tables};
use crate::text::{self, Undecodable};

/// Prefix of the environment variables that are read.
pub(super) const PREFIX: &str = "OUTBOX_";

/// The variable in which a framework's command, such as `manage.py outbox`, passes the worker's configuration as JSON.
pub(crate) const CLIENT_VARIABLE: &str = "OUTBOX_CLIENT_CONFIG";

/// Environment variables that are used even when their value is empty. An empty database URL must cause an
/// error, because falling back to the default could create a new SQLite file, or leave a source unread.
const KEPT_WHEN_EMPTY: [&str; 2] = ["STORE__URL", "SOURCE__URL"];

/// The paths to try if `--config` is not given.
const DEFAULT_FILES: [&str; 2] = ["outbox.toml", "/etc/outbox/outbox.toml"];

const MAX_FILE_BYTES: usize = 16 << 20;

/// The source of a configuration value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    File(PathBuf),
    Environment,
    Flags,
    /// The client that has started this process.
    Client,
}

impl Origin {
    /// Returns the file path, variable name or flag that set the key at `path`.
    pub(super) fn describe(&self, path: &[String]) -> String {
        match self {
            Self::File(file) => file.display().to_string(),
            Self::Environment => format!("{PREFIX}{}", path.join("__").to_uppercase().replace('-', "_")),
            Self::Flags => "--set".to_owned(),
            Self::Client => "the worker's options".to_owned(),
        }
    }
}

/// The settings from one source: the file, the environment or the `--set` flags.
#[derive(Clone, Debug)]
pub(super) struct Layer {
    pub(super) origin: Origin,
    pub(super) dict: Dict,
}

impl Layer {
    pub(super) fn has_queues_or_schedules(&self) -> bool {
        ["queues", "schedules"].iter().any(|table| self.dict.contains_key(table))
            || self.get(&["workers", "queues"].map(str::to_owned)).is_some()
    }

    /// Returns the value at `path`, if this layer sets it.
    pub(super) fn get(&self, path: &[String]) -> Option<&Value> {
        get(&self.dict, path)
    }

    /// Sets the value at a path.
    pub(super) fn put(&mut self, path: &[String], value: Value) {
        insert(&mut self.dict, path, value);
    }

    /// Stores `text` without parsing it, because a password may look like a number or start with a quote.
    /// Settings that are not strings are parsed later.
    ///
    /// Quotes around a database URL are removed, because a valid URL never starts with a quote.
    fn put_text(&mut self, path: &[String], text: &str) {
        let is_url = path == ["store", "url"] || path == ["source", "url"];
        self.put(path, Value::from(if is_url { unquoted(text) } else { text }));
    }

    /// Removes the value at `path`.
    pub(super) fn remove(&mut self, path: &[String]) {
        let Some((last, tables)) = path.split_last() else { return };
        let mut dict = &mut self.dict;
        for table in tables {
            let Some(Value::Dict(_, inner)) = dict.get_mut(table) else { return };
            dict = inner;
        }
        dict.remove(last);
    }

    /// Renames queues, sinks and schedules to match their spelling in the file. Environment variable names
    /// are upper case and cannot contain hyphens, so `MY_SINK` may refer to `My-Sink`.
    pub(super) fn with_names_from(mut self, file: &Self) -> Self {
        let plain = |name: &str| name.to_lowercase().replace('-', "_");
        for table in tables::with_free_names() {
            let Some(Value::Dict(_, known)) = file.dict.get(table) else { continue };
            let Some(Value::Dict(_, named)) = self.dict.get_mut(table) else { continue };
            for name in named.keys().filter(|name| !known.contains_key(name)).cloned().collect::<Vec<_>>() {
                let mut matching = known.keys().filter(|known| plain(known) == plain(&name));
                if let (Some(spelling), None) = (matching.next(), matching.next())
                    && let Some(values) = named.remove(&name)
                {
                    named.insert(spelling.clone(), values);
                }
            }
        }
        self
    }
}

impl Provider for Layer {
    fn metadata(&self) -> Metadata {
        Metadata::named(match self.origin {
            Origin::File(_) => "file",
            Origin::Environment => "environment",
            Origin::Flags => "flags",
            Origin::Client => "client",
        })
    }

    fn data(&self) -> figment::Result<Map<Profile, Dict>> {
        Ok(Map::from([(Profile::Default, self.dict.clone())]))
    }
}

/// Returns where the effective value at `path` came from: a file, a variable, `--set` or `default`.
pub(super) fn origin_of(layers: &[Layer], path: &[String]) -> String {
    layers
        .iter()
        .rev()
        .find(|layer| layer.get(path).is_some())
        .map_or_else(|| "default".to_owned(), |layer| layer.origin.describe(path))
}

/// Merges the layers. Later layers override earlier ones.
pub(super) fn merge(layers: &[Layer]) -> Figment {
    layers.iter().fold(Figment::new(), Figment::merge)
}

/// Returns the given path or, if there is none, the first default file that exists.
pub(super) fn locate(explicit: Option<&Path>) -> Option<PathBuf> {
    match explicit {
        Some(path) => Some(text::expand_home(path)),
        None => DEFAULT_FILES.iter().map(PathBuf::from).find(|path| path.exists()),
    }
}

/// Reads a TOML configuration file.
pub(super) fn from_file(path: &Path) -> Result<Layer, ConfigError> {
    let shown = path.display();
    let bytes = File::open(path)
        .and_then(|file| text::read_at_most(file, MAX_FILE_BYTES))
        .map_err(|error| format!("cannot read the configuration file {shown}: {error}; check --config"))?;
    let text = text::decode(bytes).map_err(|Undecodable { line, .. }| {
        format!("{shown} line {line} is not valid UTF-8: save the file as UTF-8")
    })?;
    match Value::serialize(syntax::parse(path, &text)?) {
        Ok(Value::Dict(_, dict)) => Ok(Layer { origin: Origin::File(path.to_owned()), dict }),
        _ => Err(format!("{shown} is not a table of keys; see `outbox config show`").into()),
    }
}

/// Reads the `OUTBOX_*` variables that name a setting or contain a table. Platforms set others, such as `OUTBOX_PORT`.
/// Empty ones are ignored, because Docker Compose passes unset variables as empty strings.
pub(super) fn from_environment(variables: impl Iterator<Item = (String, String)>) -> Layer {
    let mut layer = Layer { origin: Origin::Environment, dict: Dict::new() };
    for (variable, text) in variables {
        let is_setting = |name: &&str| {
            name.contains("__") || (tables::exists(&name.to_lowercase()) && text.starts_with('{'))
        };
        let Some(name) = variable.strip_prefix(PREFIX).filter(is_setting) else { continue };
        if !text.is_empty() || KEPT_WHEN_EMPTY.contains(&name) {
            let path: Vec<String> = name.to_lowercase().split("__").map(str::to_owned).collect();
            layer.put_text(&path, &text);
        }
    }
    layer
}

/// Reads [`CLIENT_VARIABLE`]. The error does not quote its value, which contains secrets.
pub(super) fn from_client(variables: &[(String, String)]) -> Result<Option<Layer>, String> {
    let Some((_, json)) = variables.iter().find(|(name, _)| name == CLIENT_VARIABLE) else { return Ok(None) };
    let dict = serde_json::from_str(json)
        .map_err(|_| format!("{CLIENT_VARIABLE} is not a JSON object: unset it"))?;
    Ok(Some(Layer { origin: Origin::Client, dict }))
}

/// Reads `--set KEY=VALUE`.
pub(super) fn from_flags(sets: &[String]) -> Result<Layer, Vec<String>> {
    let mut layer = Layer { origin: Origin::Flags, dict: Dict::new() };
    let mut problems = Vec::new();
    for assignment in sets {
        let Some((key, text)) = assignment.split_once('=') else {
            problems.push(format!("--set {assignment:?} has no value: write --set http.listen=off"));
            continue;
        };
        let path: Vec<String> = key.trim().split('.').map(str::to_owned).collect();
        layer.put_text(&path, text);
    }
    if problems.is_empty() { Ok(layer) } else { Err(problems) }
}

/// Removes one pair of surrounding quotes, if present.
pub(super) fn unquoted(text: &str) -> &str {
    let between = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    between('"').or_else(|| between('\'')).unwrap_or(text)
}

/// Returns the value at `path`.
pub(super) fn get<'d>(dict: &'d Dict, path: &[String]) -> Option<&'d Value> {
    let (last, tables) = path.split_last()?;
    tables.iter().try_fold(dict, |dict, table| dict.get(table)?.as_dict())?.get(last)
}

/// Sets the value at `path`, and creates any missing tables.
pub(super) fn insert(dict: &mut Dict, path: &[String], value: Value) {
    match path {
        [] => {}
        [last] => {
            dict.insert(last.clone(), value);
        }
        [table, rest @ ..] => {
            let inner = dict.entry(table.clone()).or_insert_with(|| Value::Dict(Tag::Default, Dict::new()));
            if let Value::Dict(_, inner) = inner {
                insert(inner, rest, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_match_names_with_hyphens_or_mixed_case() {
        let variables = |variables: &[(&str, &str)]| {
            from_environment(variables.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())))
        };
        let path = |dotted: &str| dotted.split('.').map(str::to_owned).collect::<Vec<_>>();
        let file = variables(&[("OUTBOX_SINKS__PLAIN__TYPE", "null"), ("OUTBOX_HTTP__LISTEN", "")]);
        assert_eq!(file.get(&path("http.listen")), None, "an empty variable counts as unset");
        let Some(Value::Dict(tag, sinks)) = file.dict.get("sinks") else { panic!("{file:?}") };
        let plain = sinks["plain"].clone();
        let names = ["My-Sink", "ORDERS", "orders", "a-b", "A_b"];
        let sinks = names.map(|name| (name.to_owned(), plain.clone())).into_iter().collect();
        let file = Layer { dict: Dict::from([("sinks".to_owned(), Value::Dict(*tag, sinks))]), ..file };
        let variables = variables(&[
            ("OUTBOX_SINKS__MY_SINK__PASSWORD", "1"),
            ("OUTBOX_SINKS__ORDERS__PASSWORD", "2"),
            ("OUTBOX_SINKS__A_B__PASSWORD", "3"),
        ]);
        let named = variables.with_names_from(&file);
        for (name, password) in [("My-Sink", "1"), ("orders", "2"), ("a_b", "3")] {
            let found = named.get(&["sinks", name, "password"].map(str::to_owned));
            assert_eq!(found.and_then(Value::as_str), Some(password), "{name}");
        }
    }
}
