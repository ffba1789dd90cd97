//! Benchmarks for the outbox relay. `bench/README.md` describes the method and the baselines.
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod backlog;
mod cost;
mod drain;
mod engine;
mod enqueue;
mod http_receiver;
mod in_process;
mod limits;
mod peers;
mod pinned;
mod producers;
mod program;
mod report;
mod roofline;
mod sinks;
mod source;
mod sqlite_contention;
mod steady;
mod sustained;
mod textbook;
mod token;
mod traffic;
mod work;
mod workload;

use std::fmt::Display;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::{Parser, Subcommand, ValueEnum};
use serde::Serialize;

use crate::engine::Engine;
use crate::report::Report;
use crate::workload::Workload;

/// Benchmark the outbox relay on temporary databases and brokers.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Also write the results to this file as JSON.
    #[arg(long, global = true)]
    json: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Command {
    /// Measure the cost and the delay of single events at a steady rate, compared with a textbook poller.
    Steady {
        /// The database engine, or the store's engine with --source.
        engine: Engine,
        #[command(flatten)]
        options: steady::Options,
    },
    #[command(flatten)]
    Benchmark(Benchmark),
    /// Measure how long events wait with slow receivers and uneven keys, compared with an ideal scheduler.
    Traffic {
        /// The database engine.
        engine: Engine,
        #[command(flatten)]
        options: traffic::Options,
    },
    /// The child process of `work --variant memory`.
    #[command(hide = true)]
    MemoryWorker(work::memory::Child),
    /// The child process of `steady`.
    #[command(hide = true)]
    TextbookLoop { engine: Engine, url: String },
}

#[derive(Subcommand)]
enum Benchmark {
    /// Measure how fast the relay drains a backlog, compared with plain SQL baselines.
    Drain {
        /// The database engine, or the store's engine with --source.
        engine: Engine,
        #[command(flatten)]
        work: Workload,
        #[command(flatten)]
        options: drain::Options,
    },
    /// Measure job workers, compared with River on PostgreSQL and goqite on SQLite.
    Work {
        /// The database engine.
        engine: Engine,
        #[command(flatten)]
        options: work::Options,
    },
    /// Measure how closely three processes per queue keep to a rate limit.
    Limits {
        /// The database engine.
        engine: Engine,
        /// Duration of the measurement.
        #[arg(long, default_value_t = 60)]
        seconds: u64,
    },
    /// Measure delivery latency and the relay's effect on producers under continuous load.
    Sustained {
        /// The database engine.
        engine: Engine,
        #[command(flatten)]
        load: sustained::Load,
    },
    /// Measure the effect of a long-running PostgreSQL transaction on throughput and latency.
    Pinned {
        #[command(flatten)]
        load: pinned::Load,
    },
    /// Measure how much writing events adds to an application's transaction.
    Enqueue {
        /// The database engine.
        engine: Engine,
        #[command(flatten)]
        load: enqueue::application::Load,
    },
    /// Measure an application's commit latency on SQLite, with and without a busy relay.
    Beside {
        #[command(flatten)]
        work: Workload,
    },
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let json = arguments.json.as_deref();
    match arguments.command {
        Command::Steady { engine, options } => print(&steady::run(engine, options).await?, json),
        Command::Benchmark(benchmark) => print(&measure(benchmark).await?, json),
        Command::Traffic { engine, options } => print(&traffic::run(engine, options).await?, json),
        Command::MemoryWorker(child) => child.run().await,
        Command::TextbookLoop { engine, url } => textbook::poll(engine, &url).await,
    }
}

fn print(report: &(impl Display + Serialize), json: Option<&Path>) -> Result<()> {
    println!("{report}");
    if let Some(path) = json {
        std::fs::write(path, serde_json::to_vec_pretty(report)?)
            .with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}

async fn measure(benchmark: Benchmark) -> Result<Report> {
    match benchmark {
        Benchmark::Drain { engine, work, options } => drain::run(engine, work, options).await,
        Benchmark::Work { engine, options } => work::run(engine, options).await,
        Benchmark::Limits { engine, seconds } => limits::run(engine, seconds).await,
        Benchmark::Sustained { engine, load } => sustained::run(engine, load).await,
        Benchmark::Pinned { load } => pinned::run(load).await,
        Benchmark::Enqueue { engine, load } => enqueue::run(engine, load).await,
        Benchmark::Beside { work } => sqlite_contention::run(work).await,
    }
}

/// Returns a value as it is written on the command line.
fn value_name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}
