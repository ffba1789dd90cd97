//! Adds this process's `--config` and `--set` options to the commands that it suggests, so that a pasted
//! command uses the same database.

use std::path::PathBuf;

use outbox_sinks::secret::{HIDDEN, redact};

use super::line::{CommandLine, GLOBAL_OPTIONS};

/// Records the `--config` and `--set` options for use in suggested commands. Call this once at startup.
/// `is_custom_secret` selects the paths of secret settings that their names do not reveal.
pub fn init(config: Option<PathBuf>, sets: &[String], is_custom_secret: impl Fn(&[&str]) -> bool) {
    GLOBAL_OPTIONS.get_or_init(|| {
        let config = config.map(|path| std::path::absolute(&path).unwrap_or(path));
        let command = CommandLine::new("").options("config", config);
        command.options("set", sets.iter().filter_map(|set| repeated(set, &is_custom_secret))).options
    });
}

/// Prepares a `--set` assignment for a suggested command by replacing secrets with a placeholder. Returns
/// `None` if the suggested command does not need the setting.
///
/// An assignment that contains a secret is redacted rather than omitted. Without the assignment, the
/// suggested command could silently use a different database or sink.
fn repeated(assignment: &str, is_custom_secret: impl Fn(&[&str]) -> bool) -> Option<String> {
    let (key, value) = assignment.split_once('=')?;
    let value = match key.trim().split('.').collect::<Vec<_>>()[..] {
        ["console" | "http" | "relay", ..] => return None,
        // Hide all nested sink settings, because headers and client properties can hold credentials under any
        // name.
        ["sinks", _, _, _, ..] => HIDDEN.to_owned(),
        // Hide the whole webhook URL, because any part of it can hold credentials.
        ["sinks", _, "url"] if value.to_ascii_lowercase().starts_with("http") => {
            format!("https://hidden.invalid/{HIDDEN}")
        }
        ref path if is_custom_secret(path) => HIDDEN.to_owned(),
        [.., name] => redact(name, value),
        [] => return None,
    };
    Some(format!("{key}={value}"))
}

/// Rejects a `--set` option for a sink if its value contains the placeholder that hides secrets in our
/// output. This happens when a user pastes a suggested command without filling in the real secret.
pub fn reject_masked(sets: &[String]) -> Result<(), String> {
    for (key, value) in sets.iter().filter_map(|set| set.split_once('=')) {
        if key.starts_with("sinks.") && value.rsplit('/').next() == Some(HIDDEN) {
            return Err(format!(
                "--set {key} contains the placeholder {HIDDEN}: replace the placeholder with the real value"
            ));
        }
    }
    Ok(())
}

/// Finds suggested commands in `message`, such as `outbox migrate up`, and appends the `--config` and `--set`
/// options that this process was started with. A command is recognised only if it is in backticks and
/// consists of letters, digits, spaces and hyphens.
pub fn add_to_message(message: &str) -> String {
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
