//! Measures a worker's peak memory usage. The worker is a child process, so that the memory used for filling
//! the database and for other measurements does not count.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use clap::Args;

use super::library::run_jobs;
use crate::backlog;
use crate::engine::Server;
use crate::workload::Workload;

/// The command line of the child process.
#[derive(Args)]
pub(crate) struct Child {
    url: String,
    jobs: u32,
    concurrency: u32,
}

impl Child {
    /// Runs the jobs, and prints the peak resident set size in KiB.
    pub(crate) async fn run(self) -> Result<()> {
        run_jobs(&self.url, self.jobs, self.concurrency, None).await?;
        let status = std::fs::read_to_string("/proc/self/status")?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
        println!("{}", peak.context("cannot measure memory: /proc/self/status has no VmHWM")?);
        Ok(())
    }
}

/// Returns the peak memory usage of a worker that runs the workload while `waiting` further jobs wait.
pub(super) async fn peak_mib(
    server: &Server,
    work: &Workload,
    waiting: u32,
    concurrency: u32,
) -> Result<f64> {
    let jobs = Workload { rows: work.rows.saturating_add(waiting), keys: 0, ..*work };
    let database = backlog::with_jobs(server, &jobs).await?;
    let output = Command::new(std::env::current_exe()?)
        .args(["memory-worker", &database.url, &work.rows.to_string(), &concurrency.to_string()])
        .stderr(Stdio::inherit())
        .output()
        .context("starting the worker")?;
    ensure!(output.status.success(), "the worker exited with {}", output.status);
    Ok(String::from_utf8(output.stdout)?.trim().parse::<f64>()? / 1024.0)
}
