//! Builds and runs the programs in `bench/peers`, which drain the same backlog with third-party queue
//! libraries.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::cost::{Cost, Meter};
use crate::engine::Server;
use crate::workload::Workload;

/// A ready-to-run benchmark program for one third-party library.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    name: String,
    program: PathBuf,
}

impl Peer {
    /// Builds the Go program in `bench/peers/<name>`.
    pub(crate) fn build(name: &str) -> Result<Self> {
        let home = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers");
        let source = home.join(name);
        ensure!(source.is_dir(), "unknown peer {name}: no such directory in {}", home.display());
        let target = target()?.join(name);
        std::fs::create_dir_all(&target)?;
        eprintln!("building {name}");
        let program = target.join(name);
        let mut go = Command::new("go");
        go.arg("build").arg("-o").arg(&program).arg(".").current_dir(source);
        let status =
            go.stdout(Stdio::null()).status().with_context(|| format!("starting Go to build {name}"))?;
        ensure!(status.success(), "the build of {name} exited with {status}");
        Ok(Self { name: name.to_owned(), program })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Drains the backlog once and measures the cost. The peer program reports its own throughput, timed from
    /// its first poll to its last acknowledgement, so startup is excluded.
    pub(crate) async fn round(&self, server: &Server, work: &Workload) -> Result<Cost> {
        let database = server.fresh_database().await?;
        self.run(&database.url, work, "fill")?;
        let meter = Meter::start(server).await?;
        let printed = self.run(&database.url, work, "drain")?;
        let mut cost = meter.stop(server, work.rows.into()).await?;
        cost.rate = printed
            .trim()
            .parse()
            .with_context(|| format!("expected a number from {}, got {printed:?}", self.name))?;
        Ok(cost)
    }

    /// Runs the program's `fill` or `drain` subcommand and returns its standard output.
    fn run(&self, url: &str, work: &Workload, subcommand: &str) -> Result<String> {
        let mut command = Command::new(&self.program);
        command.arg(subcommand).env("DATABASE_URL", url).stderr(Stdio::inherit());
        let numbers = [
            ("ROWS", work.rows),
            ("PAYLOAD", work.payload),
            ("KEYS", work.keys),
            ("BATCH", work.baseline_batch()),
        ];
        command.envs(numbers.map(|(variable, number)| (variable, number.to_string())));
        let output = command.output().with_context(|| format!("starting {}", self.name))?;
        ensure!(output.status.success(), "{} {subcommand} exited with {}", self.name, output.status);
        Ok(String::from_utf8(output.stdout)?)
    }
}

/// Returns the build directory for peers, which is `bench/peers` under Cargo's target directory.
fn target() -> Result<PathBuf> {
    let exe = std::env::current_exe()?;
    let target =
        exe.ancestors().nth(2).context("cannot find Cargo's target directory from the executable's path")?;
    Ok(target.join("bench/peers"))
}
