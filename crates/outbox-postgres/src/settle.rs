//! Settles a claim by storing the verdict of each event.

use std::collections::HashMap;
use std::time::Duration;

use outbox_store::lines::LineId;
use outbox_store::{
    Claim, Event, Ordering, Published, QueuePolicy, RowRef, Settled, StoreError, Verdict, storable,
};
use sqlx::Row;
use sqlx::postgres::PgRow;
use tokio::time::timeout;
use uuid::Uuid;

use crate::encoding::to_ascii;
use crate::error::store_error;
use crate::shared::Shared;
use crate::wire::{Tid, millis};

/// The maximum number of attempts to settle a claim. The statement is retried if another transaction has
/// changed the physical location of a claimed row. A claim that is never settled is recovered when its lease
/// expires.
const MAX_ATTEMPTS: u32 = 4;

/// The maximum stored length of `last_error` and `receipt`.
const MAX_TEXT_BYTES: usize = 4096;

/// The maximum delay, about ten years. Longer delays could overflow a timestamp.
const MAX_DELAY_MS: i64 = 10 * 365 * 24 * 60 * 60 * 1000;

/// The physical locations (`ctid`) and ids of claimed rows. The ids are needed because two rows of a claim
/// can swap locations, for example during `VACUUM FULL`.
#[derive(Default)]
struct Rows {
    tids: Vec<Tid>,
    ids: Vec<Uuid>,
}

impl Rows {
    fn push(&mut self, tid: Tid, event: &Event) {
        self.tids.push(tid);
        self.ids.push(event.id);
    }
}

/// The verdicts of a claim, grouped into the array arguments of `outbox_settle_v2`.
#[derive(Default)]
struct GroupedVerdicts<'a> {
    published: Rows,
    receipts: Vec<Option<String>>,
    released: Rows,
    errored: Rows,
    kinds: Vec<&'static str>,
    delays_ms: Vec<i64>,
    errors: Vec<String>,
    /// The keys that these verdicts unblock, and the `seq` of the event that was blocking each key.
    unblocked_types: Vec<&'a str>,
    unblocked_ids: Vec<&'a str>,
    unblocked_seqs: Vec<i64>,
    missing: i32,
}

impl<'a> GroupedVerdicts<'a> {
    /// Groups the verdicts. `locate` returns the current location of an event's row, or `None` if the row is
    /// no longer in the claim.
    fn new(
        policy: &QueuePolicy,
        claim: &'a Claim,
        verdicts: &[Verdict],
        locate: impl Fn(&Event) -> Option<RowRef>,
    ) -> Self {
        let mut grouped = Self::default();
        for (event, verdict) in claim.events.iter().zip(verdicts) {
            let row = locate(event).map(Tid);
            // `row` is `None` if manual SQL has deleted the event or removed it from the claim. If the event
            // was blocking its key, unblock the key in that case too.
            if event.is_hold && (row.is_none() || verdict.unblocks_key(policy, &event.aggregate_type)) {
                grouped.unblocked_types.push(&event.aggregate_type);
                grouped.unblocked_ids.push(&event.aggregate_id);
                grouped.unblocked_seqs.push(event.seq);
            }
            let Some(row) = row else {
                grouped.missing += 1;
                continue;
            };
            match verdict {
                Verdict::Published { receipt } => {
                    grouped.published.push(row, event);
                    grouped.receipts.push(receipt.as_deref().map(storable_text));
                }
                Verdict::Requeue => grouped.released.push(row, event),
                Verdict::Retry { after, error } => {
                    grouped.push_error(row, event, "R", delay_ms(*after), error);
                }
                Verdict::Snooze { after, error } => match LineId::joined_by(event, verdict) {
                    Some(line) => grouped.push_error(row, event, "L", line.0, error),
                    None => grouped.push_error(row, event, "H", delay_ms(*after), error),
                },
                Verdict::Failed { error } => grouped.push_error(row, event, "F", 0, error),
            }
        }
        grouped
    }

    /// Returns the error messages and receipts to store when the claim is settled.
    fn texts(&mut self) -> impl Iterator<Item = &mut String> {
        self.errors.iter_mut().chain(self.receipts.iter_mut().flatten())
    }

    fn push_error(&mut self, row: Tid, event: &Event, kind: &'static str, delay_ms: i64, error: &str) {
        self.errored.push(row, event);
        self.kinds.push(kind);
        self.delays_ms.push(delay_ms);
        self.errors.push(storable_text(error));
    }
}

fn delay_ms(delay: Duration) -> i64 {
    millis(delay).min(MAX_DELAY_MS)
}

fn storable_text(text: &str) -> String {
    storable(text, MAX_TEXT_BYTES).into_owned()
}

impl Shared {
    /// Stores the verdicts of a claim. Rows are addressed by the location that the claim returned. If another
    /// transaction has moved a row, the rows are looked up by id and the statement is retried.
    ///
    /// If `remaining` is above 0, `claim` is only a part, and the claim stays open for that many other rows.
    pub(crate) async fn settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        verdicts: &[Verdict],
        remaining: usize,
    ) -> Result<Settled, StoreError> {
        claim.check(verdicts)?;
        let mut grouped = GroupedVerdicts::new(policy, claim, verdicts, |event| Some(event.row));
        for attempt in 1.. {
            match self.try_settle(policy, claim, &grouped, remaining).await {
                Err(StoreError::Conflict(cause)) if attempt < MAX_ATTEMPTS => {
                    tracing::debug!(queue = policy.name, attempt, %cause, "claimed rows have moved; looking them up by id");
                    let tids = self.relocate(claim).await?;
                    grouped =
                        GroupedVerdicts::new(policy, claim, verdicts, |event| tids.get(&event.id).copied());
                }
                // A sink's error or receipt may have characters that the database's encoding lacks.
                Err(StoreError::Failed(_))
                    if !self.quick.is_utf8() && grouped.texts().any(|text| !text.is_ascii()) =>
                {
                    grouped.texts().for_each(|stored| *stored = storable_text(&to_ascii(stored)));
                }
                settled => return settled,
            }
        }
        unreachable!("the last attempt returns")
    }

    async fn try_settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        grouped: &GroupedVerdicts<'_>,
        remaining: usize,
    ) -> Result<Settled, StoreError> {
        let keep = policy.published == Published::Keep;
        let (no_ids, no_receipts) = (Vec::new(), Vec::new());
        let mut pooled = self.quick.acquire().await?;
        let is_part = remaining > 0;
        let sql = if is_part { &self.statements.settle_part } else { &self.statements.settle };
        let query = sqlx::query(sql.clone())
            .bind(&policy.name)
            .bind(claim.token)
            .bind(policy.ordering == Ordering::Key)
            .bind(keep)
            .bind(policy.failed_blocks_key())
            .bind(claim.block_from)
            .bind(&grouped.unblocked_types)
            .bind(&grouped.unblocked_ids)
            .bind(&grouped.unblocked_seqs)
            .bind(grouped.missing)
            .bind(&grouped.published.tids)
            .bind(if keep || is_part { &grouped.published.ids } else { &no_ids })
            .bind(if keep { &grouped.receipts } else { &no_receipts })
            .bind(&grouped.released.tids)
            .bind(&grouped.released.ids)
            .bind(&grouped.errored.tids)
            .bind(&grouped.errored.ids)
            .bind(&grouped.kinds)
            .bind(&grouped.delays_ms)
            .bind(&grouped.errors);
        let query = if is_part { query.bind(i32::try_from(remaining).unwrap_or(i32::MAX)) } else { query };
        let query = self.for_encoding(query)?;
        let response = timeout(pooled.deadline(), query.fetch_one(pooled.connection())).await;
        let settled: i32 = pooled.finish(response)?.try_get(0).map_err(store_error)?;
        Ok(if settled < 0 { Settled::LeaseLost } else { Settled::Done })
    }

    pub(crate) async fn snooze_errors(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, StoreError> {
        let rows = self.rows(&self.quick, self.query(&self.statements.snooze_errors).bind(ids)).await?;
        let read = |row: &PgRow| Ok((row.try_get(0)?, row.try_get(1)?));
        rows.iter().map(read).collect::<Result<_, _>>().map_err(store_error)
    }

    /// Returns the current locations of the claim's rows.
    pub(crate) async fn relocate(&self, claim: &Claim) -> Result<HashMap<Uuid, RowRef>, StoreError> {
        let ids: Vec<Uuid> = claim.events.iter().map(|event| event.id).collect();
        let mut pooled = self.quick.acquire().await?;
        let query = sqlx::query(self.statements.relocate.clone()).bind(ids).bind(claim.token);
        let read = async {
            let rows = query.fetch_all(pooled.connection()).await?;
            rows.iter().map(read_location).collect()
        };
        let deadline = self.quick.deadline();
        let response = timeout(deadline, read).await;
        pooled.finish(response)
    }
}

/// Decodes an event's id and the location of its row.
fn read_location(row: &PgRow) -> Result<(Uuid, RowRef), sqlx::Error> {
    Ok((row.try_get(0)?, row.try_get_unchecked::<Tid, _>(1)?.0))
}
