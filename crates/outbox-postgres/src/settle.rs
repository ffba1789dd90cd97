use std::collections::HashMap;

use outbox_store::{
    Claim, Event, Ordering, Published, QueuePolicy, RowRef, Settled, StoreError, Verdict, storable,
};
use sqlx::Row;
use sqlx::postgres::PgRow;
use tokio::time::timeout;
use uuid::Uuid;

use crate::encoding::to_ascii;
use crate::error::store_error;
use crate::shared::Inner;
use crate::wire::{Tid, millis};

/// Times a settle looks for rows that have moved before it leaves the claim to its lease.
const ATTEMPTS: u32 = 4;

/// Longest `last_error` and receipt kept, in bytes.
const TEXT_LIMIT: usize = 4096;

/// Longest delay, about ten years: beyond it timestamps could overflow.
const DELAY_LIMIT_MS: i64 = 10 * 365 * 24 * 60 * 60 * 1000;

/// Rows of a claim: where each lies, and its id, since it may have changed places with another one of the claim.
#[derive(Default)]
struct Rows {
    places: Vec<Tid>,
    ids: Vec<Uuid>,
}

impl Rows {
    fn push(&mut self, place: Tid, event: &Event) {
        self.places.push(place);
        self.ids.push(event.id);
    }
}

/// The verdicts of a claim, sorted into what `outbox_settle_v2` takes.
#[derive(Default)]
struct Sorted<'a> {
    published: Rows,
    receipts: Vec<Option<String>>,
    released: Rows,
    bad: Rows,
    kinds: Vec<&'static str>,
    delays_ms: Vec<i64>,
    errors: Vec<String>,
    /// Events that are done and that their key's block waits for.
    done_types: Vec<&'a str>,
    done_ids: Vec<&'a str>,
    done_seqs: Vec<i64>,
    gone: i32,
}

impl<'a> Sorted<'a> {
    /// `place` says where an event's row is now; `None` when it exists no more.
    fn new(
        policy: &QueuePolicy,
        claim: &'a Claim,
        verdicts: &[Verdict],
        place: impl Fn(&Event) -> Option<RowRef>,
    ) -> Self {
        let mut sorted = Self::default();
        for (event, verdict) in claim.events.iter().zip(verdicts) {
            let row = place(event).map(Tid);
            // A row that plain SQL has deleted or taken out of the claim no longer blocks its key either.
            if event.is_hold && (row.is_none() || verdict.unblocks_key(policy)) {
                sorted.done_types.push(&event.aggregate_type);
                sorted.done_ids.push(&event.aggregate_id);
                sorted.done_seqs.push(event.seq);
            }
            let Some(row) = row else {
                sorted.gone += 1;
                continue;
            };
            match verdict {
                Verdict::Published { receipt } => {
                    sorted.published.push(row, event);
                    sorted.receipts.push(receipt.as_deref().map(text));
                }
                Verdict::Release => sorted.released.push(row, event),
                Verdict::Retry { after, error } => sorted.bad(row, event, "R", millis(*after), error),
                Verdict::Hold { after, error } => sorted.bad(row, event, "H", millis(*after), error),
                Verdict::Failed { error } => sorted.bad(row, event, "F", 0, error),
            }
        }
        sorted
    }

    /// The errors and receipts.
    fn texts(&mut self) -> impl Iterator<Item = &mut String> {
        self.errors.iter_mut().chain(self.receipts.iter_mut().flatten())
    }

    fn bad(&mut self, row: Tid, event: &Event, kind: &'static str, delay_ms: i64, error: &str) {
        self.bad.push(row, event);
        self.kinds.push(kind);
        self.delays_ms.push(delay_ms.min(DELAY_LIMIT_MS));
        self.errors.push(text(error));
    }
}

fn text(text: &str) -> String {
    storable(text, TEXT_LIMIT).into_owned()
}

impl Inner {
    /// Where the claim found them. A row that has moved since, because somebody else has touched it, is looked up by id.
    pub(crate) async fn settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        verdicts: &[Verdict],
    ) -> Result<Settled, StoreError> {
        claim.check(verdicts)?;
        let mut sorted = Sorted::new(policy, claim, verdicts, |event| Some(event.row));
        for attempt in 1.. {
            match self.settle_sorted(policy, claim, &sorted).await {
                Err(StoreError::Conflict(cause)) if attempt < ATTEMPTS => {
                    tracing::debug!(queue = policy.name, attempt, %cause, "rows of a claim have moved");
                    let places = self.relocate(claim).await?;
                    sorted = Sorted::new(policy, claim, verdicts, |event| places.get(&event.id).copied());
                }
                // A sink's error or receipt may have characters that the database's encoding lacks.
                Err(StoreError::Failed(_))
                    if !self.quick.is_utf8() && sorted.texts().any(|text| !text.is_ascii()) =>
                {
                    sorted.texts().for_each(|stored| *stored = text(&to_ascii(stored)));
                }
                settled => return settled,
            }
        }
        unreachable!("the last attempt returns")
    }

    async fn settle_sorted(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        sorted: &Sorted<'_>,
    ) -> Result<Settled, StoreError> {
        let keep = policy.published == Published::Keep;
        let (no_ids, no_receipts) = (Vec::new(), Vec::new());
        let mut taken = self.quick.take().await?;
        let query = sqlx::query(self.statements.settle.clone())
            .bind(&policy.name)
            .bind(claim.token)
            .bind(policy.ordering == Ordering::Key)
            .bind(keep)
            .bind(policy.failed_blocks_key())
            .bind(claim.block_from)
            .bind(&sorted.done_types)
            .bind(&sorted.done_ids)
            .bind(&sorted.done_seqs)
            .bind(sorted.gone)
            .bind(&sorted.published.places)
            .bind(if keep { &sorted.published.ids } else { &no_ids })
            .bind(if keep { &sorted.receipts } else { &no_receipts })
            .bind(&sorted.released.places)
            .bind(&sorted.released.ids)
            .bind(&sorted.bad.places)
            .bind(&sorted.bad.ids)
            .bind(&sorted.kinds)
            .bind(&sorted.delays_ms)
            .bind(&sorted.errors);
        let query = self.for_encoding(query)?;
        let answer = timeout(taken.deadline(), query.fetch_one(taken.connection())).await;
        let settled: i32 = taken.answered(answer)?.try_get(0).map_err(store_error)?;
        Ok(if settled < 0 { Settled::LeaseLost } else { Settled::Done })
    }

    /// Two claims of one: the rows that are not `apart`, and those that are.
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
        let places: HashMap<Uuid, RowRef> = match self.rows(&self.quick, query).await {
            Ok(rows) => rows.iter().map(read_place).collect::<Result<_, _>>().map_err(store_error)?,
            // It may have happened all the same, and then the claim is no longer whole.
            Err(StoreError::Unavailable(_)) => self.relocate(&split.1).await?,
            Err(error) => return Err(error),
        };
        for event in &mut split.1.events {
            // What is not there any more is looked for when it is settled.
            event.row = places.get(&event.id).copied().unwrap_or(event.row);
            // Their keys wait for them now.
            event.is_hold = true;
        }
        Ok((!places.is_empty()).then_some(split))
    }

    /// Where the claim's rows are now.
    async fn relocate(&self, claim: &Claim) -> Result<HashMap<Uuid, RowRef>, StoreError> {
        let ids: Vec<Uuid> = claim.events.iter().map(|event| event.id).collect();
        let mut taken = self.quick.take().await?;
        let query = sqlx::query(self.statements.relocate.clone()).bind(ids).bind(claim.token);
        let read = async {
            let rows = query.fetch_all(taken.connection()).await?;
            rows.iter().map(read_place).collect()
        };
        let deadline = self.quick.deadline();
        let answer = timeout(deadline, read).await;
        taken.answered(answer)
    }
}

/// An event's id, and where its row lies.
fn read_place(row: &PgRow) -> Result<(Uuid, RowRef), sqlx::Error> {
    Ok((row.try_get(0)?, row.try_get_unchecked::<Tid, _>(1)?.0))
}
