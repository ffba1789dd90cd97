//! Parses and validates the `[workers]` table, which configures the HTTP API for workers.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::console::is_loopback;
use super::error::ConfigError;
use super::listen;
use crate::text;

const DEFAULT_LISTEN: &str = "127.0.0.1:9466";

/// The `[workers]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct WorkersConfig {
    /// The address at which `outbox run` serves the API, or `"off"`.
    listen: String,
    /// The file with one bearer token per line. It is required if other machines can reach the API.
    #[serde(skip_serializing_if = "Option::is_none")]
    token_file: Option<PathBuf>,
    /// The job queues to serve with their stored policies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) queues: Vec<String>,
}

impl Default for WorkersConfig {
    fn default() -> Self {
        Self { listen: DEFAULT_LISTEN.to_owned(), token_file: None, queues: Vec::new() }
    }
}

/// The validated settings of the worker API.
#[derive(Debug)]
pub(crate) struct WorkerApiSettings {
    pub(crate) listen: String,
    pub(crate) token_file: Option<PathBuf>,
}

impl WorkersConfig {
    /// Returns the listen address, or `None` if the API is disabled.
    pub(super) fn address(&self) -> Result<Option<String>, ConfigError> {
        listen::parse("workers.listen", &self.listen, DEFAULT_LISTEN)
    }

    /// Returns the settings for serving the API, or `None` if it is disabled. Commands that do not serve the
    /// API do not call this, so they need no token file.
    ///
    /// # Errors
    /// Returns an error if other machines could reach the API and no token file is set.
    pub(crate) fn settings(&self) -> Result<Option<WorkerApiSettings>, ConfigError> {
        let Some(listen) = self.address()? else { return Ok(None) };
        if self.token_file.is_none() && !is_loopback(&listen) {
            return Err(format!(
                "workers.listen = {listen:?} exposes the worker API to other machines: set workers.token_file \
                 to a file with one secret token per line, or listen on {DEFAULT_LISTEN}"
            )
            .into());
        }
        Ok(Some(WorkerApiSettings { listen, token_file: self.token_file.as_ref().map(text::expand_home) }))
    }
}
