//! Creates the tables of a run, and starts the processes that deliver its events.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::brokers::free_port;
use outbox_tests::process::Relay;
use tempfile::TempDir;
use tokio::task::JoinSet;

use super::scenario::Scenario;
use crate::engine::Engine;
use crate::program::Program;
use crate::source::{LOG_READER_STARTED_MESSAGE, Source};
use crate::token::Token;
use crate::work::http::Api;
use crate::{drain, textbook, value_name};

const JOBS_PER_REQUEST: u32 = 10;

/// The relays or the baseline of one run. Dropping this value kills them.
pub(super) struct Processes {
    running: Vec<Relay>,
    /// One client of the worker API for each relay and job queue.
    workers: JoinSet<Result<()>>,
    token: Token,
    directory: TempDir,
}

impl Processes {
    pub(super) async fn start(
        program: Program<'_>,
        engine: Engine,
        url: &str,
        source: Option<&mut Source>,
        scenario: &Scenario,
    ) -> Result<Self> {
        let mut processes = Self {
            running: Vec::new(),
            workers: JoinSet::new(),
            token: Token::new()?,
            directory: TempDir::new()?,
        };
        match (program, source) {
            (Program::Outbox(binary), source) => {
                let source_table = source.as_deref().map(Source::config_text).unwrap_or_default();
                processes
                    .start_outbox(binary, &(config_text(url, scenario) + &source_table), scenario)
                    .await?;
            }
            (Program::Store(binary), _) => {
                processes.start_outbox(binary, &config_text(url, scenario), scenario).await?;
            }
            (Program::Textbook | Program::LogReader, Some(source)) => {
                let (path, arguments) = source.prepare_baseline().await?;
                let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
                let is_log_reader = matches!(program, Program::LogReader);
                let message =
                    if is_log_reader { LOG_READER_STARTED_MESSAGE } else { textbook::STARTED_MESSAGE };
                processes.spawn(&path, &arguments, message).await?;
            }
            (Program::LogReader, None) => bail!("the log reader needs a source"),
            (Program::Textbook, None) => {
                let arguments = ["textbook-loop", &value_name(&engine), url];
                processes.spawn(&std::env::current_exe()?, &arguments, textbook::STARTED_MESSAGE).await?;
            }
        }
        Ok(processes)
    }

    async fn start_outbox(&mut self, binary: &Path, config_text: &str, scenario: &Scenario) -> Result<()> {
        let config = self.directory.path().join("outbox.toml");
        std::fs::write(&config, config_text)?;
        drain::migrate(binary, &config)?;
        let config = config.to_string_lossy();
        let token_file = format!("--set=workers.token_file={}", self.token.path().display());
        for _ in 0..scenario.relays {
            let port = scenario.has_jobs.then(free_port).transpose()?;
            let listen = port.map(|port| format!("--set=workers.listen=127.0.0.1:{port}"));
            let mut arguments: Vec<&str> = vec!["--config", &config, "run"];
            if let Some(listen) = &listen {
                arguments.extend([listen.as_str(), token_file.as_str()]);
            }
            self.spawn(binary, &arguments, "relay started").await?;
            if let Some(port) = port {
                for queue in scenario.queues() {
                    self.workers.spawn(Api::new(port, &self.token)?.work(queue, JOBS_PER_REQUEST, |_| {}));
                }
            }
        }
        Ok(())
    }

    async fn spawn(&mut self, program: &Path, arguments: &[&str], started_message: &str) -> Result<()> {
        let log = self.directory.path().join(format!("{}.log", self.running.len()));
        // An inherited `RUST_LOG` could hide the startup message or slow the process down.
        let process =
            Relay::start_program_with_env(program, arguments, &log, &[("RUST_LOG", "info".to_owned())])?;
        process.wait_for_log(started_message, HANG_TIMEOUT).await?;
        self.running.push(process);
        Ok(())
    }

    pub(super) fn ids(&self) -> Vec<u32> {
        self.running.iter().map(Relay::pid).collect()
    }

    pub(super) fn logs(&self) -> String {
        self.running.iter().map(Relay::log).collect()
    }

    /// Returns the delays that `mysql-poller` has printed, starting with the newest event.
    pub(super) fn printed_delays_ms(&self) -> Result<Vec<f64>> {
        let logs = self.logs();
        let micros = logs.lines().rev().take_while(|line| *line != textbook::STARTED_MESSAGE);
        micros.map(|micros| Ok(micros.parse::<f64>()? / 1000.0)).collect()
    }

    /// Kills the processes, and fails if one of them or a worker has already exited.
    pub(super) fn stop(&mut self) -> Result<()> {
        if let Some(failed) = self.workers.try_join_next() {
            failed??;
        }
        for mut process in self.running.drain(..) {
            ensure!(process.try_status()?.is_none(), "a process exited during the run: {}", process.log());
        }
        Ok(())
    }
}

fn config_text(url: &str, scenario: &Scenario) -> String {
    let mut text = format!("store.url = \"{url}\"\nhttp.listen = \"off\"\nsinks.bench.type = \"null\"\n");
    let consumer = if scenario.has_jobs { "workers = true" } else { "sink = \"bench\"" };
    for queue in scenario.queues() {
        text += &format!("[queues.{queue}]\n{consumer}\n{}", scenario.settings);
    }
    text
}
