//! Stores the messages of any broker as jobs, and skips duplicates.

// docs: begin
use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::{NewEvent, UNIQUE_JOB_TYPE, enqueue};
use processed_events::{EventMeta, MAX_EVENT_ID_BYTES, MetaError, ProcessedEvents, once};

use crate::Pool;

pub(crate) const QUEUE: &str = "inbox";
const CONSUMER: &str = "balances";
const ID_RETENTION: Duration = Duration::from_hours(30 * 24);

/// Commits a message to the database. `envelope` has the rest of the message, such as its headers.
pub(crate) async fn store(
    pool: &Pool,
    meta: Result<EventMeta, MetaError>,
    envelope: impl Debug,
    body: &[u8],
) -> Result<()> {
    let mut tx = pool.begin().await?;
    match id_and_job(meta, body) {
        Ok((id, job)) => {
            if once(&mut tx, CONSUMER, id).await?.is_first() {
                enqueue(&mut tx, job).await?;
            }
        }
        // A redelivery would fail in the same way, so keep the message for an operator.
        Err(error) => {
            let reason = format!("{error:#}");
            tracing::error!(reason, "storing a message in rejected_messages");
            sqlx::query("INSERT INTO rejected_messages (reason, envelope, body) VALUES ($1, $2, $3)")
                .bind(reason)
                .bind(format!("{envelope:?}"))
                .bind(body)
                .execute(&mut *tx)
                .await?;
        }
    }
    Ok(tx.commit().await?)
}

/// Checks everything that `once` and `enqueue` would reject. Only the worker parses the body.
fn id_and_job(meta: Result<EventMeta, MetaError>, body: &[u8]) -> Result<(String, NewEvent)> {
    let meta = meta?;
    let id = meta.qualified_id();
    let stored_id = format!("{CONSUMER}/{id}");
    ensure!(stored_id.len() <= MAX_EVENT_ID_BYTES, "event {}: the store's name is too long", meta.id);
    ensure!(meta.aggregate_type != UNIQUE_JOB_TYPE, "event {}: jobs with its key would be merged", meta.id);
    let job = NewEvent::new(&meta.aggregate_type, &meta.aggregate_id)
        .queue(QUEUE)
        .event_type(meta.event_type.as_ref().unwrap_or(&meta.aggregate_type))
        .header("event-id", &id)
        .header("event-position", meta.position().to_string())
        .content_type(meta.content_type.as_deref().unwrap_or("application/octet-stream"));
    let job = if body.is_empty() { job } else { job.bytes(body) };
    job.validate().with_context(|| format!("event {}", meta.id))?;
    Ok((id, job))
}

pub(crate) async fn purge_hourly(pool: Pool) {
    loop {
        let purge =
            async { ProcessedEvents::default().purge(&mut pool.acquire().await?, ID_RETENTION, 1000).await };
        if let Err(error) = purge.await {
            tracing::warn!(%error, "cannot purge old event ids");
        }
        tokio::time::sleep(Duration::from_hours(1)).await;
    }
}
// docs: end
