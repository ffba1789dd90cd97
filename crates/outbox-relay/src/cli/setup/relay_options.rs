//! Validates the options that only `outbox run` uses, for the commands that precede a rollout.
//!
//! Loading the configuration leaves them out, because they name files that an operator's machine may lack.

use outbox_worker_api::BearerTokens;

use crate::cli::shared::database;
use crate::cli::shared::sinks::PreparedSink;
use crate::config::console::ConsoleConfig;
use crate::config::{ConfigError, ResolvedConfig};

const OFF: &str = "off; HTTP workers and clients with a `url` need workers.token_file";

/// The result for each part of a relay. Any error makes `outbox run` exit with the code for an invalid configuration.
pub(crate) struct RelayOptions {
    store_files: Result<(), ConfigError>,
    /// Describes the API, if the configuration has a job queue.
    pub(crate) worker_api: Option<Result<String, ConfigError>>,
    pub(crate) console: Result<(), String>,
    /// In the order of [`ResolvedConfig::sinks`].
    pub(crate) sinks: Vec<Result<PreparedSink, String>>,
}

impl RelayOptions {
    /// Reads certificates and tokens, but needs neither the database nor a broker.
    pub(crate) fn load(settings: &ResolvedConfig, console: &ConsoleConfig) -> Self {
        Self {
            store_files: database::check_files(&settings.store),
            worker_api: (!settings.job_queues.is_empty()).then(|| describe_worker_api(settings)),
            console: check_console(console),
            sinks: settings.sinks.iter().map(|(name, sink)| PreparedSink::new(name, &sink.kind)).collect(),
        }
    }

    pub(crate) fn require_valid(&self) -> Result<(), ConfigError> {
        let worker_api = self.worker_api.as_ref().and_then(|api| api.as_ref().err());
        let errors = self.store_files.as_ref().err().into_iter().chain(worker_api);
        let sinks = self.sinks.iter().filter_map(|sink| sink.as_ref().err());
        let problems = errors.flat_map(|error| &error.problems).chain(self.console.as_ref().err());
        ConfigError::unless_empty(problems.chain(sinks).cloned().collect())
    }
}

fn describe_worker_api(settings: &ResolvedConfig) -> Result<String, ConfigError> {
    let Some(api) = settings.workers.settings()? else { return Ok(OFF.to_owned()) };
    BearerTokens::open(&api.token_file)?;
    Ok(format!("configured for {}", api.listen))
}

fn check_console(console: &ConsoleConfig) -> Result<(), String> {
    console.settings()?.map_or(Ok(()), |console| console.token.read().map(drop))
}
