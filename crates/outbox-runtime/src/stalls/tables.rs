//! Finds adopted tables whose rows do not reach the outbox.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_store::StoreError;
use outbox_store::adoption::{Adoption, AdoptionStore};
use time::OffsetDateTime;
use tokio::time::{Instant, timeout};
use tracing::warn;

use crate::status::{PendingRows, RelayView};

/// A count may have to read the whole table. The next one is due after this multiple of its duration, but not before
/// [`MIN_COUNT_INTERVAL`].
const COUNT_INTERVAL_FACTOR: u32 = 100;
const MIN_COUNT_INTERVAL: Duration = Duration::from_mins(1);

/// The interval after any count but the first has failed, for example because the role may not read the table.
const FAILED_COUNT_INTERVAL: Duration = Duration::from_mins(15);

/// The time limit for the counts of one survey. The other tables are counted in the next one.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// The kind of program that takes a survey.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// A running relay or worker. It counts pending rows when a count is due, and publishes the result.
    Process,
    /// A command or page that must respond quickly. It counts only to confirm that a published problem still exists.
    Operator,
}

/// An adopted table that is missing, lacks its trigger, or has rows that the trigger did not forward.
#[derive(Clone, Debug)]
pub struct StalledTable {
    pub adoption: Adoption,
    pub pending_rows: u64,
}

/// Returns the stalled tables, and the counts to publish.
pub(super) async fn inspect(
    store: &dyn AdoptionStore,
    processes: &[RelayView],
    now: OffsetDateTime,
    caller: Caller,
) -> Result<(Vec<StalledTable>, BTreeMap<String, PendingRows>), StoreError> {
    let (mut stalled, mut counts, started) = (Vec::new(), BTreeMap::new(), Instant::now());
    for adoption in store.adoptions().await? {
        let (is_intact, mut pending_rows) = (adoption.has_table && adoption.has_trigger, 0);
        if let Some(pending) = adoption.pending.as_deref().filter(|_| is_intact) {
            let live = processes.iter().filter(|process| process.is_alive());
            let published =
                live.filter_map(|process| process.report.observations.tables.get(&adoption.table));
            let mut latest = published.max_by_key(|rows| rows.valid_until).copied();
            let is_due = match caller {
                Caller::Process => latest.is_none_or(|rows| rows.valid_until <= now),
                Caller::Operator => latest.is_some_and(|rows| rows.count > 0),
            };
            if is_due && started.elapsed() < COUNT_TIMEOUT / 2 {
                latest = Some(count(store, &adoption.table, pending, latest, now).await);
            }
            pending_rows = latest.map_or(0, |rows| rows.count);
            counts.extend(latest.map(|rows| (adoption.table.clone(), rows)));
        }
        if !is_intact || pending_rows > 0 {
            stalled.push(StalledTable { adoption, pending_rows });
        }
    }
    Ok((stalled, counts))
}

/// Counts the rows that meet the condition `pending`. If that fails, the previous count remains.
async fn count(
    store: &dyn AdoptionStore,
    table: &str,
    pending: &str,
    previous: Option<PendingRows>,
    now: OffsetDateTime,
) -> PendingRows {
    let started = Instant::now();
    let counted = timeout(COUNT_TIMEOUT, store.count_rows(table, pending)).await;
    let (count, interval) =
        match counted.unwrap_or_else(|elapsed| Err(StoreError::Unavailable(elapsed.into()))) {
            Ok(count) => (count, MIN_COUNT_INTERVAL.max(started.elapsed() * COUNT_INTERVAL_FACTOR)),
            Err(error) => {
                warn!(table, %error, "cannot count the pending rows of an adopted table");
                previous.map_or((0, MIN_COUNT_INTERVAL), |rows| (rows.count, FAILED_COUNT_INTERVAL))
            }
        };
    PendingRows { count, valid_until: now + interval }
}
