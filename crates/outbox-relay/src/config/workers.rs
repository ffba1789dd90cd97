//! Parses and validates the `[workers]` table, which configures the HTTP API for workers.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::error::ConfigError;
use super::listen;
use crate::text;

/// The default address, if there is a token file.
pub(super) const DEFAULT_LISTEN: &str = "127.0.0.1:9466";

/// The `[workers]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct WorkersConfig {
    /// The address at which `outbox run` serves the API, or `"off"`.
    pub(super) listen: String,
    /// The file with one bearer token per line, which the API requires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) token_file: Option<PathBuf>,
    /// The job queues to serve with their stored policies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) queues: Vec<String>,
}

impl Default for WorkersConfig {
    fn default() -> Self {
        Self { listen: "off".to_owned(), token_file: None, queues: Vec::new() }
    }
}

/// The validated settings of the worker API.
#[derive(Debug)]
pub(crate) struct WorkerApiSettings {
    pub(crate) listen: String,
    pub(crate) token_file: PathBuf,
}

impl WorkersConfig {
    /// Returns the listen address, or `None` if the API is disabled.
    pub(crate) fn address(&self) -> Result<Option<String>, ConfigError> {
        listen::parse("workers.listen", &self.listen, DEFAULT_LISTEN)
    }

    /// Returns the settings for serving the API, or `None` if it is disabled. Commands that do not serve the
    /// API do not call this, so they need no token file.
    ///
    /// # Errors
    /// Returns an error if the API has an address, but no token file.
    pub(crate) fn settings(&self) -> Result<Option<WorkerApiSettings>, ConfigError> {
        let Some(listen) = self.address()? else { return Ok(None) };
        let token_file = self.token_file.as_ref().map(text::expand_home).ok_or_else(|| {
            format!(
                "workers.listen = {listen:?} needs a token, because the worker API hands out jobs and their payloads: run \
                 `(umask 077; openssl rand -hex 32 > worker-tokens)`, and set workers.token_file to that file"
            )
        })?;
        Ok(Some(WorkerApiSettings { listen, token_file }))
    }
}
