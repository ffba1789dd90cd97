//! The worker's own secrets, which must not be stored with a job.

use std::cmp::Reverse;
use std::ffi::OsString;

/// What a worker keeps from its commands, and removes from their errors.
#[derive(Default)]
pub struct Secrets {
    /// The environment variables that commands do not inherit.
    pub(super) hidden_variables: Vec<OsString>,
    /// Each secret text and its replacement, longest first, because one secret can contain another.
    replacements: Vec<(String, String)>,
}

impl Secrets {
    /// Keeps an environment variable from commands.
    pub fn hide_variable(&mut self, name: OsString) {
        self.hidden_variables.push(name);
    }

    /// Replaces `secret` wherever it occurs in a stored error. `secret` must not be empty.
    pub fn replace(&mut self, secret: String, replacement: String) {
        self.replacements.push((secret, replacement));
        self.replacements.sort_by_key(|(secret, _)| Reverse(secret.len()));
    }

    /// Returns `text` without the secrets.
    #[must_use]
    pub fn redact(&self, text: &str) -> String {
        self.replacements.iter().fold(text.to_owned(), |text, (secret, shown)| text.replace(secret, shown))
    }
}
