//! Lists the effective settings for `outbox config show`.

use outbox_sinks::secret;
use serde::Serialize;

use super::format::SINK_ONLY_KEYS;
use super::layers::origin_of;
use super::load::LoadedConfig;
use super::sink_types;

/// One effective setting, in a form that is safe to display.
#[derive(Debug, Serialize)]
pub(crate) struct Entry {
    /// The dotted key, such as `store.url`.
    pub(crate) key: String,
    /// The value, with secrets redacted.
    pub(crate) value: String,
    /// The origin of the value: a file path, an environment variable, `--set` or `default`.
    pub(crate) from: String,
}

impl LoadedConfig {
    /// Returns every effective setting and its origin, sorted by key. Secrets are redacted.
    pub(crate) fn entries(&self) -> Vec<Entry> {
        let mut entries = Vec::new();
        if let Ok(serde_json::Value::Object(table)) = serde_json::to_value(&self.config) {
            self.flatten(&table, &mut Vec::new(), &mut entries);
        }
        entries.sort_by(|a, b| a.key.cmp(&b.key));
        entries
    }

    fn flatten(
        &self,
        table: &serde_json::Map<String, serde_json::Value>,
        path: &mut Vec<String>,
        entries: &mut Vec<Entry>,
    ) {
        for (name, value) in table {
            path.push(name.clone());
            match value {
                _ if self.is_unused_default(path) => {}
                serde_json::Value::Object(inner) => self.flatten(inner, path, entries),
                _ if sink_types::may_be_secret(
                    &self.config.sinks,
                    &Vec::from_iter(path.iter().map(String::as_str)),
                ) =>
                {
                    entries.push(self.entry(path, secret::HIDDEN.to_owned()));
                }
                // Redact all of a sink's headers, because any of them may contain credentials.
                serde_json::Value::String(_) if path.len() == 4 && path[2] == "headers" => {
                    entries.push(self.entry(path, secret::HIDDEN.to_owned()));
                }
                serde_json::Value::String(text) => {
                    entries.push(self.entry(path, secret::redact(name, text)));
                }
                serde_json::Value::Array(_) if secret::is_secret_key(name) => {
                    entries.push(self.entry(path, secret::HIDDEN.to_owned()));
                }
                other => entries.push(self.entry(path, other.to_string())),
            }
            path.pop();
        }
    }

    /// Returns whether `path` is a default that has no effect, because it belongs to a job queue.
    fn is_unused_default(&self, path: &[String]) -> bool {
        let [table, queue, key] = path else { return false };
        table == "queues"
            && SINK_ONLY_KEYS.contains(&key.as_str())
            && self.config.queues.get(queue).is_some_and(|queue| queue.workers)
            && !self.is_set(path)
    }

    fn entry(&self, path: &[String], value: String) -> Entry {
        Entry { key: path.join("."), value, from: origin_of(&self.layers, path) }
    }
}
