//! Implements `Store::split` and `Store::alarms`, which only programs written against earlier releases call.
//! Also keeps the released results of `Store::purge` where retention batches cannot give them.

use std::time::Duration;

use outbox_store::stored_error::{SINK_IS_DOWN, SNOOZED};
use outbox_store::{Claim, Ordering, QueueAlarm, QueuePolicy, StoreError};
use sqlx::Row;
use sqlx::postgres::PgRow;
use uuid::Uuid;

use crate::shared::Shared;
use crate::wire::{big_count, millis, read};

impl Shared {
    /// Moves the events marked in `apart` to a new claim. Returns the remaining claim and the new one, or
    /// `None` if no rows were moved.
    pub(crate) async fn split(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        apart: &[bool],
    ) -> Result<Option<(Claim, Claim)>, StoreError> {
        let mut split = claim.split(rand::random_range(1..=i64::MAX), apart);
        let ids: Vec<Uuid> = split.1.events.iter().map(|event| event.id).collect();
        let query = self
            .query(&self.statements.split)
            .bind(&policy.name)
            .bind(claim.token)
            .bind(split.1.token)
            .bind(ids)
            .bind(policy.ordering == Ordering::Key)
            .bind(claim.block_from);
        let tids = match self.count(&self.quick, query).await {
            Ok(0) => return Ok(None),
            Ok(_) => self.relocate(&split.1).await.unwrap_or_default(),
            // The split may have committed even though the response was lost, so check for the new claim's
            // rows.
            Err(StoreError::Unavailable(_)) => match self.relocate(&split.1).await? {
                tids if tids.is_empty() => return Ok(None),
                tids => tids,
            },
            Err(error) => return Err(error),
        };
        for event in &mut split.1.events {
            // If a row was not found, keep its old location. The row will be looked up by id when the claim
            // is settled.
            event.row = tids.get(&event.id).copied().unwrap_or(event.row);
            // After the split, later events with the same key must wait for this event.
            event.is_hold = true;
        }
        Ok(Some(split))
    }

    /// Deletes up to `limit` expired rows in one statement, which works on every version of the schema.
    pub(crate) async fn purge_unbatched(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError> {
        let query = self
            .query(&self.statements.purge)
            .bind(&policy.name)
            .bind(millis(policy.keep_for))
            .bind(policy.failed_keep_for.map(millis))
            .bind(i32::try_from(limit).unwrap_or(i32::MAX));
        self.count(&self.slow, query).await
    }

    /// Returns the queues that have snoozed events, or claims that expired more than `overdue` ago.
    pub(crate) async fn alarms(&self, overdue: Duration) -> Result<Vec<QueueAlarm>, StoreError> {
        let query =
            self.query(&self.statements.alarms).bind(millis(overdue)).bind(SINK_IS_DOWN).bind(SNOOZED);
        read(&self.rows(&self.slow, query).await?, read_alarm)
    }
}

/// Returns whether a retention batch failed because the schema predates a function in its statement, or
/// because the role may not call it. Errors from inside those functions do not count.
pub(crate) fn lacks_purge_batch(error: &StoreError) -> bool {
    let functions = ["outbox_purge_v2", "outbox_escape_text_v1", "outbox_unescape_text_v1"];
    matches!(error, StoreError::Unfit(text) if functions.iter().any(|name| text.contains(name)))
}

fn read_alarm(row: &PgRow) -> Result<QueueAlarm, sqlx::Error> {
    let mut alarm = QueueAlarm::of(row.try_get::<String, _>("queue")?);
    alarm.snoozed = big_count(row, "snoozed")?;
    alarm.reason = row.try_get("reason")?;
    alarm.expired_claims = big_count(row, "expired")?;
    Ok(alarm)
}
