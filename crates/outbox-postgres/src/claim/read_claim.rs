//! Reads the rows of a claim after it has committed, so that no lock is held while a large result is sent.
//!
//! See "Reading the claimed rows" in `crates/outbox-store/PROTOCOL.md`.

use std::sync::Arc;

use outbox_store::{Ordering, QueuePolicy, StoreError};
use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::error::store_error;
use crate::shared::{PgQuery, Shared};
use crate::wire::Tids;

/// Returns the event rows of a claim, given its outcome row. Returns `None` if the claim was released
/// because some of them are gone.
pub(crate) async fn events(
    shared: &Arc<Shared>,
    policy: &QueuePolicy,
    token: i64,
    count: usize,
    outcome: &PgRow,
) -> Result<Option<Vec<PgRow>>, StoreError> {
    let locations: Option<Tids> = outcome.try_get_unchecked("locations").map_err(store_error)?;
    let blocks_keys: bool = outcome.try_get("blocks_keys").map_err(store_error)?;
    let block_from: Option<i64> = outcome.try_get("next_block_from").map_err(store_error)?;
    let read = async |locations: Option<&Tids>| {
        let query = shared.query(&shared.statements.claim_read).bind(token).bind(locations);
        shared.rows(&shared.quick, query.bind(block_from.filter(|_| blocks_keys))).await
    };
    let mut rows = read(locations.as_ref()).await;
    if locations.is_some() && rows.as_ref().is_ok_and(|rows| rows.len() < count) {
        // An update or `VACUUM FULL` may have moved rows.
        rows = read(None).await;
    }
    all_or_release(shared, policy, &[token], count, rows).await
}

/// Returns the job rows of the given claims once those are durable. Returns `None` if the claims were released
/// because some of the jobs are gone.
pub(crate) async fn jobs(
    shared: &Arc<Shared>,
    policy: &QueuePolicy,
    tokens: &[i64],
) -> Result<Option<Vec<PgRow>>, StoreError> {
    let rows =
        shared.rows(&shared.quick, shared.query(&shared.statements.claim_read_jobs).bind(tokens)).await;
    all_or_release(shared, policy, tokens, tokens.len(), rows).await
}

/// Releases the claims unless all `count` rows were read. With a row missing, an event could overtake an earlier one
/// with its key, and a job could go to a worker that it was not leased for.
async fn all_or_release(
    shared: &Arc<Shared>,
    policy: &QueuePolicy,
    tokens: &[i64],
    count: usize,
    rows: Result<Vec<PgRow>, StoreError>,
) -> Result<Option<Vec<PgRow>>, StoreError> {
    match rows {
        Ok(rows) if rows.len() == count => Ok(Some(rows)),
        Ok(_) => shared.rows(&shared.quick, release(shared, policy, tokens)).await.map(|_| None),
        Err(error) => {
            // The database may be unreachable, so do not wait. If this fails too, the leases expire.
            let (query, shared) = (release(shared, policy, tokens), Arc::clone(shared));
            tokio::spawn(async move { shared.rows(&shared.quick, query).await.map(drop) });
            Err(error)
        }
    }
}

/// Returns the statement that requeues the rows of claims, without counting an attempt.
pub(crate) fn release(shared: &Shared, policy: &QueuePolicy, tokens: &[i64]) -> PgQuery {
    let query = shared.query(&shared.statements.claim_release).bind(tokens);
    query.bind(policy.ordering == Ordering::Key).bind(policy.failed_blocks_key())
}
