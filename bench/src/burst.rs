//! The `burst` benchmark: commits many events in one transaction while the relay is idle, and measures their
//! delivery latency.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::time::sleep;

use crate::backlog;
use crate::engine::{Engine, Server};
use crate::report::Report;
use crate::timed_relay::TimedRelay;
use crate::workload::{Workload, percentile};

pub(crate) async fn run(engine: Engine, rows: u32, runs: u32) -> Result<Report> {
    let server = Server::start(engine)?;
    let work = Workload { rows, keys: 5_000, payload: 500, batch: 500, runs };
    let mut bursts = Vec::new();
    for run in 0..runs {
        bursts.push(burst(&server, &work).await?);
        eprintln!("run {} of {runs}", run + 1);
    }
    let mut report = Report::new(format!(
        "{engine:?}: {rows} rows of {} B over {} keys committed in one transaction while the relay is idle, batch {}, {runs} runs",
        work.payload, work.keys, work.batch
    ));
    let at =
        |quantile| bursts.iter().map(|latencies_ms| percentile(latencies_ms, quantile)).collect::<Vec<_>>();
    for (name, quantile) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)] {
        report.line(format!("delivery latency: {name}"), "ms", at(quantile));
    }
    let rates = at(1.0).into_iter().map(|last_ms| f64::from(rows) * 1000.0 / last_ms);
    report.line("throughput", "events/s", rates.collect());
    Ok(report)
}

/// Commits one burst and returns the sorted latencies in milliseconds.
async fn burst(server: &Server, work: &Workload) -> Result<Vec<f64>> {
    let mut relay = TimedRelay::start(server, work.batch).await?;
    // Give the relay time to become idle.
    sleep(Duration::from_secs(1)).await;
    backlog::insert(server.engine(), &relay.database.url, work).await?;
    let committed = Instant::now();
    let mut latencies_ms = Vec::new();
    for _ in 0..work.rows {
        latencies_ms.push(relay.latency_ms(committed).await?);
    }
    latencies_ms.sort_by(f64::total_cmp);
    relay.stop().await?;
    Ok(latencies_ms)
}
