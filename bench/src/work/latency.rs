//! Measures the time from the return of a commit until an idle worker calls the job's handler.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use outbox_schema::{NewEvent, enqueue};
use sqlx::Connection;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::library::{Payload, STALL_TIMEOUT, run_worker};
use crate::backlog;
use crate::engine::Server;
use crate::producers::Writer;

/// The minimum pause between jobs, in which the worker becomes idle. Each pause is up to twice as long.
const MIN_JOB_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the sorted latencies of `samples` jobs, in milliseconds.
pub(super) async fn round(server: &Server, samples: u32, concurrency: u32) -> Result<Vec<f64>> {
    let database = backlog::empty(server).await?;
    let mut writer = Writer::connect(server.engine(), &database.url).await?;
    let (start_times, mut starts) = mpsc::unbounded_channel();
    let on_job = move || {
        let _ = start_times.send(Instant::now());
    };
    let mut latencies = Vec::new();
    let produce = async {
        for sample in 0..=samples {
            sleep(MIN_JOB_INTERVAL.mul_f64(rand::random_range(1.0..2.0))).await;
            commit_job(&mut writer).await?;
            let committed = Instant::now();
            let started = timeout(STALL_TIMEOUT, starts.recv()).await.ok().flatten();
            let started = started.context("the worker did not start a job")?;
            // The first job also waits for the worker to start.
            if sample > 0 {
                latencies.push(started.saturating_duration_since(committed).as_secs_f64() * 1000.0);
            }
        }
        Ok(())
    };
    run_worker(&database.url, concurrency, None, on_job, produce).await?;
    latencies.sort_by(f64::total_cmp);
    Ok(latencies)
}

async fn commit_job(writer: &mut Writer) -> Result<()> {
    let job = NewEvent::job(&Payload::default())?;
    match writer {
        Writer::Postgres(db) => {
            let mut tx = db.begin().await?;
            enqueue(&mut tx, job).await?;
            Ok(tx.commit().await?)
        }
        Writer::Sqlite(db) => {
            let mut tx = db.begin_with("BEGIN IMMEDIATE").await?;
            enqueue(&mut tx, job).await?;
            Ok(tx.commit().await?)
        }
    }
}
