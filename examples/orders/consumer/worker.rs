//! Runs the inbox's jobs, which add each order to its account's balance.

use std::time::Duration;

use anyhow::Result;
use outbox_worker::{Job, JobArgs, JobError, Queue, Worker};
use tokio::signal::unix::{SignalKind, signal};

use crate::{Pool, inbox};

#[derive(serde::Deserialize)]
struct OrderPlaced {
    amount_cents: i64,
}

impl JobArgs for OrderPlaced {
    const TYPE: &str = "OrderPlaced";
    const QUEUE: &str = inbox::QUEUE;
}

async fn add_to_balance(job: Job<OrderPlaced>, pool: Pool) -> Result<(), JobError> {
    let add = "INSERT INTO balances (account_id, cents) VALUES ($1, $2)
               ON CONFLICT (account_id) DO UPDATE SET cents = balances.cents + excluded.cents";
    let mut tx = pool.begin().await?;
    sqlx::query(add).bind(&job.aggregate_id).bind(job.args.amount_cents).execute(&mut *tx).await?;
    job.ack(&mut tx).await?; // The ack commits with the update, which therefore takes effect exactly once.
    Ok(tx.commit().await?)
}

/// Runs jobs until `consumer` fails or a signal arrives, and then lets the running jobs finish.
pub(crate) async fn run_during(
    url: &str,
    pool: &Pool,
    consumer: impl Future<Output = Result<()>>,
) -> Result<()> {
    let queue =
        Queue::new(inbox::QUEUE).concurrency(4).timeout(Duration::from_mins(5)).handle(add_to_balance);
    let worker = Worker::connect(url).await?.state(pool.clone()).queue(queue);
    let mut sigterm = signal(SignalKind::terminate())?;
    let mut outcome = Ok(());
    let shutdown = async {
        tokio::select! {
            result = consumer => outcome = result,
            _ = sigterm.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    };
    worker.run(shutdown).await?;
    outcome
}
