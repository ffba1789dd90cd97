//! The `--config` and `--set` options of this process. Suggested commands repeat them to reach the same
//! database.

use std::path::Path;

use outbox_sinks::secret::{HIDDEN, redact};

use super::line::{CommandLine, GLOBAL_OPTIONS};
use crate::config::ConfigError;
use crate::text;

/// Records the options, once, at startup.
pub(crate) fn init(config: Option<&Path>, sets: &[String]) {
    GLOBAL_OPTIONS.get_or_init(|| {
        let config = config.map(text::expand_home).map(|path| std::path::absolute(&path).unwrap_or(path));
        let command = CommandLine::new("").options("config", config);
        command.options("set", sets.iter().filter_map(|set| repeated(set))).options
    });
}

/// Returns a `--set` assignment with its secrets masked, or `None` if it applies only to this process.
///
/// An assignment with a secret is not dropped, because the command would then fall back to another database
/// or sink.
fn repeated(assignment: &str) -> Option<String> {
    let (key, value) = assignment.split_once('=')?;
    let value = match key.trim().split('.').collect::<Vec<_>>()[..] {
        ["console" | "http" | "relay", ..] => return None,
        // Headers and client properties can hold credentials under any name.
        ["sinks", _, _, _, ..] => HIDDEN.to_owned(),
        // Any part of a webhook's URL can hold credentials too.
        ["sinks", _, "url"] if value.to_ascii_lowercase().starts_with("http") => {
            format!("https://hidden.invalid/{HIDDEN}")
        }
        [.., name] => redact(name, value),
        [] => return None,
    };
    Some(format!("{key}={value}"))
}

/// Rejects a pasted sink setting that is still masked, so that no event is sent with it.
pub(crate) fn reject_masked(sets: &[String]) -> Result<(), ConfigError> {
    for (key, value) in sets.iter().filter_map(|set| set.split_once('=')) {
        if key.starts_with("sinks.") && value.rsplit('/').next() == Some(HIDDEN) {
            return Err(format!("--set {key} is masked with {HIDDEN}: replace it with the real value").into());
        }
    }
    Ok(())
}

/// Adds the options to fixed commands in backticks, such as `outbox migrate up` in an error from a store.
pub(crate) fn add_to_message(message: &str) -> String {
    let is_fixed = |words: &&str| words.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, ' ' | '-'));
    let mut parts: Vec<String> = message.split('`').map(str::to_owned).collect();
    let last = parts.len() - 1;
    for part in parts.iter_mut().take(last).skip(1) {
        if let Some(words) = part.strip_prefix("outbox ").filter(is_fixed) {
            *part = CommandLine::new(words).to_string();
        }
    }
    parts.join("`")
}
