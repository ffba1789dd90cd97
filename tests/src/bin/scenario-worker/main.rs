//! The Rust worker for the scenarios in `clients/tests`. Its only argument is a JSON object of settings.

mod handlers;

use std::process::exit;
use std::time::Duration;

use anyhow::{Context, Result};
use outbox_store::{Address, Database};
use outbox_worker::Worker;
use serde::Deserialize;
use tokio::signal::unix::{SignalKind, signal};

use self::handlers::Location;

#[derive(Deserialize)]
struct Settings {
    database: Location,
    options: Options,
}

/// The options that all three workers have. Durations are in seconds.
#[derive(Deserialize)]
struct Options {
    concurrency: Option<usize>,
    lease: Option<f64>,
    timeout: Option<f64>,
    grace: Option<f64>,
}

/// Handlers share one thread, as they share the event loop of the other workers.
#[tokio::main(worker_threads = 1)]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_ansi(false).init();
    let settings = std::env::args().nth(1).context("usage: scenario-worker SETTINGS")?;
    let Settings { database, options } = serde_json::from_str(&settings)?;
    let mut queue = handlers::queue().concurrency(options.concurrency.unwrap_or(1));
    if let Some(lease) = options.lease {
        queue = queue.lease(Duration::from_secs_f64(lease));
    }
    if let Some(timeout) = options.timeout {
        queue = queue.timeout(Duration::from_secs_f64(timeout));
    }
    let mut worker = connect(&database).await?.state(database).queue(queue);
    if let Some(grace) = options.grace {
        worker = worker.grace(Duration::from_secs_f64(grace));
    }
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let shutdown = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    // Returning would drop the runtime, which waits for a blocked thread.
    exit(worker.run(shutdown).await.is_err().into())
}

async fn connect(database: &Location) -> Result<Worker> {
    let Some(schema) = database.schema.clone() else { return Ok(Worker::connect(&database.url).await?) };
    let config = outbox_postgres::Config { schema, ..Default::default() };
    let address = Address { url: database.url.clone(), read_again: None };
    Ok(Worker::new(config.open(&address, "scenario-worker", false).await?))
}
