//! The `failures` benchmark: measures how much throughput drops when some events fail their first attempt.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio_util::sync::CancellationToken;

use crate::backlog::fill;
use crate::engine::{Engine, Server};
use crate::in_process;
use crate::producers::CountingSink;
use crate::report::Report;
use crate::workload::Workload;

/// Kept short so that the benchmark measures the cost of retrying rather than the backoff.
const RETRY_DELAY: Duration = Duration::from_millis(20);

pub(crate) async fn run(engine: Engine, work: Workload, one_in: u64) -> Result<Report> {
    let server = Server::start(engine)?;
    let (mut baseline, mut with_failures) = (Vec::new(), Vec::new());
    for run in 0..work.runs {
        baseline.push(drain(&server, &work, 0).await?);
        with_failures.push(drain(&server, &work, one_in).await?);
        eprintln!("run {} of {}", run + 1, work.runs);
    }
    let mut report = Report::new(format!(
        "{engine:?}: {} rows of {} B over {} keys, batch {}, 1 in {one_in} retried once, {} runs",
        work.rows, work.payload, work.keys, work.batch, work.runs
    ));
    report.ratio("with / without failures", &with_failures, &baseline);
    report.line("without failures", "events/s", baseline);
    report.line("with failures", "events/s", with_failures);
    Ok(report)
}

/// Drains a backlog and returns the throughput in events per second.
async fn drain(server: &Server, work: &Workload, fail_every: u64) -> Result<f64> {
    let database = server.fresh_database().await?;
    let store = in_process::open(server.engine(), &database).await?;
    fill(server.engine(), &database.url, work).await?;
    let sink = Arc::new(CountingSink::new(fail_every));
    let relay = in_process::relay(&store, work.batch, RETRY_DELAY, Arc::clone(&sink) as _)?;
    let shutdown = CancellationToken::new();
    let start = Instant::now();
    let running = tokio::spawn(relay.run(shutdown.clone()));
    while sink.delivered() < u64::from(work.rows) {
        ensure!(start.elapsed() < Duration::from_secs(600), "timed out draining the backlog");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let elapsed = start.elapsed();
    shutdown.cancel();
    running.await??;
    store.close().await;
    Ok(f64::from(work.rows) / elapsed.as_secs_f64())
}
