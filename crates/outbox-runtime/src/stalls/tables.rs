//! Finds adopted tables whose rows do not reach the outbox.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use outbox_store::StoreError;
use outbox_store::adoption::{Adoption, AdoptionStore};
use time::OffsetDateTime;
use tokio::time::{Instant, timeout};
use tracing::warn;

use crate::status::{COUNT_INTERVAL_FACTOR, PendingRows, RelayView};

/// The least time between two inspections of a table. [`COUNT_INTERVAL_FACTOR`] extends it for a large one.
const MIN_COUNT_INTERVAL: Duration = Duration::from_mins(1);

/// The interval after any count but the first has failed, for example because the role may not read the table.
const FAILED_COUNT_INTERVAL: Duration = Duration::from_mins(15);

/// The time limit for a count. Counts of one kind start only in the first half of this time, and the rest wait for the next survey.
pub(super) const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether `outbox check` fails for an adopted table. It needs the presets, which only the command line and the relay have.
pub type TableCheck = for<'a> fn(&'a dyn AdoptionStore, &'a Adoption) -> BoxFuture<'a, bool>;

/// Returns the stalled tables, and the results to publish. Only a process that `may_count` renews results that have expired.
pub(super) async fn inspect(
    store: &dyn AdoptionStore,
    processes: &[RelayView],
    now: OffsetDateTime,
    may_count: bool,
    check: Option<TableCheck>,
) -> Result<(Vec<Adoption>, BTreeMap<String, PendingRows>), StoreError> {
    let (mut stalled, mut counts, started) = (Vec::new(), BTreeMap::new(), Instant::now());
    for adoption in store.adoptions().await? {
        let mut is_broken = !adoption.has_table || !adoption.has_trigger;
        if !is_broken {
            let live = processes.iter().filter(|process| process.is_alive());
            let published =
                live.filter_map(|process| process.report.observations.tables.get(&adoption.table));
            let mut latest = published.max_by_key(|rows| (rows.is_complete, rows.valid_until)).copied();
            let is_due =
                latest.is_none_or(|rows| rows.valid_until <= now || check.is_some() && !rows.is_complete);
            if may_count && is_due && started.elapsed() < COUNT_TIMEOUT / 2 {
                latest = Some(count(store, &adoption, check, latest, now).await);
            }
            is_broken = latest.is_some_and(|rows| rows.count > 0);
            counts.extend(latest.map(|rows| (adoption.table.clone(), rows)));
        }
        stalled.extend(is_broken.then_some(adoption));
    }
    Ok((stalled, counts))
}

/// Counts the pending rows, and applies `check` if it finds none. If the count fails, the previous result remains.
async fn count(
    store: &dyn AdoptionStore,
    adoption: &Adoption,
    check: Option<TableCheck>,
    previous: Option<PendingRows>,
    now: OffsetDateTime,
) -> PendingRows {
    let (started, table) = (Instant::now(), &adoption.table);
    let mut counted = match &adoption.pending {
        Some(pending) => timeout(COUNT_TIMEOUT, store.count_rows(table, pending))
            .await
            .unwrap_or_else(|elapsed| Err(StoreError::Unavailable(elapsed.into()))),
        None => Ok(0),
    };
    // The count fails if a column is gone, which the check reports.
    if let Some(check) = check.filter(|_| matches!(counted, Ok(0) | Err(StoreError::Unfit(_)))) {
        match timeout(COUNT_TIMEOUT, check(store, adoption)).await {
            Ok(true) => counted = Ok(1),
            Ok(false) => {}
            // The table is too large to count by status. Keeping the previous result would report it even after a repair.
            Err(_) => {
                warn!(
                    table,
                    "cannot count the rows of an adopted table by status in time; run `outbox check`"
                );
                return PendingRows { count: 0, is_complete: true, valid_until: now + FAILED_COUNT_INTERVAL };
            }
        }
    }
    let (count, interval) = match counted {
        Ok(count) => (count, MIN_COUNT_INTERVAL.max(started.elapsed() * COUNT_INTERVAL_FACTOR)),
        Err(error) => {
            warn!(table, %error, "cannot count the pending rows of an adopted table");
            previous.map_or((0, MIN_COUNT_INTERVAL), |rows| (rows.count, FAILED_COUNT_INTERVAL))
        }
    };
    PendingRows { count, is_complete: check.is_some(), valid_until: now + interval }
}
