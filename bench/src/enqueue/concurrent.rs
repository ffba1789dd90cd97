//! The concurrent part of the `enqueue` benchmark: eight producers commit at once, each on its own
//! connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

use anyhow::Result;
use tokio::task::JoinSet;

use super::application::{AppConnection, Load, WriteMethod};
use crate::engine::Server;
use crate::report::Report;
use crate::workload::percentile;

const PRODUCERS: u32 = 8;

/// The results of one write method, with one value per run.
#[derive(Default)]
struct Samples {
    rates: Vec<f64>,
    p99_ms: Vec<f64>,
}

/// Reports the throughput and p99 latency of each write method, and compares them with inserting into a
/// minimal ("textbook") outbox table.
pub(crate) async fn run(report: &mut Report, server: &Server, load: Load) -> Result<()> {
    let database = server.fresh_database().await?;
    let mut producers = vec![AppConnection::prepare(server.engine(), &database.url, true).await?];
    for _ in 1..PRODUCERS {
        producers.push(AppConnection::connect(server.engine(), &database.url, true).await?);
    }
    let methods = WriteMethod::all(server.engine());
    let mut samples: Vec<Samples> = methods.iter().map(|_| Samples::default()).collect();
    let orders = Arc::new(AtomicI64::new(0));
    // Round 0 is a warm-up and is not recorded.
    for round in 0..=load.runs {
        for (method, samples) in methods.iter().zip(&mut samples) {
            let start = Instant::now();
            let mut running = JoinSet::new();
            for producer in producers.drain(..) {
                running.spawn(produce(producer, *method, load, Arc::clone(&orders)));
            }
            let mut latencies_ms = Vec::new();
            for produced in running.join_all().await {
                let (producer, latencies) = produced?;
                producers.push(producer);
                latencies_ms.extend(latencies);
            }
            if round > 0 {
                latencies_ms.sort_by(f64::total_cmp);
                samples.rates.push(latencies_ms.len() as f64 / start.elapsed().as_secs_f64());
                samples.p99_ms.push(percentile(&latencies_ms, 0.99));
            }
        }
    }
    let name = |method: &WriteMethod| format!("{PRODUCERS} producers, {}", method.name());
    for (method, samples) in methods.iter().zip(&samples) {
        report.line(name(method), "transactions/s", samples.rates.clone());
        report.line(format!("{}: p99", name(method)), "ms", samples.p99_ms.clone());
    }
    let textbook = &samples[1];
    for (method, samples) in methods.iter().zip(&samples).skip(2) {
        report.ratio(
            format!("{}: throughput relative to textbook", name(method)),
            &samples.rates,
            &textbook.rates,
        );
        report.ratio(
            format!("{}: p99 relative to textbook", name(method)),
            &samples.p99_ms,
            &textbook.p99_ms,
        );
    }
    Ok(())
}

/// Runs one producer's transactions, and returns its connection and their latencies in milliseconds.
async fn produce(
    mut db: AppConnection,
    method: WriteMethod,
    load: Load,
    orders: Arc<AtomicI64>,
) -> Result<(AppConnection, Vec<f64>)> {
    let mut latencies_ms = Vec::new();
    for _ in 0..load.transactions / PRODUCERS {
        let start = Instant::now();
        db.transaction(orders.fetch_add(1, Ordering::Relaxed), method, &load).await?;
        latencies_ms.push(start.elapsed().as_secs_f64() * 1000.0);
    }
    Ok((db, latencies_ms))
}
