//! Advances the sequence that assigns `seq`, and the internal sequences.

use std::time::Duration;

use outbox_store::{SeqAdvance, StoreError};
use sqlx::{Connection, Row};
use tokio::time::{sleep, timeout};

use crate::error::store_error;
use crate::shared::Shared;

const MAX_LOCK_ATTEMPTS: u32 = 20;

/// The pause between attempts to lock the table, during which producers and relays can catch up.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(400);

/// Advances the sequence, and returns its old and new values.
pub(super) async fn advance(shared: &Shared, advance: SeqAdvance) -> Result<(i64, i64), StoreError> {
    require_privileges(shared).await?;
    shared.rows(&shared.slow, shared.query(&shared.statements.seq_advance_counters)).await?;
    // This scans the table, so it runs before the lock. Rows that are inserted meanwhile are covered by the sequence.
    let highest_seq =
        shared.count(&shared.slow, shared.query(&shared.statements.seq_highest)).await?.cast_signed();
    for _ in 0..MAX_LOCK_ATTEMPTS {
        match advance_under_lock(shared, advance, highest_seq).await {
            Err(StoreError::Conflict(_)) => sleep(LOCK_RETRY_INTERVAL).await,
            result => return result,
        }
    }
    Err(StoreError::Conflict(
        "another transaction has written to outbox_tasks or locked it, and is still open: end that transaction \
         and try again (`outbox why` lists long transactions)"
            .into(),
    ))
}

async fn require_privileges(shared: &Shared) -> Result<(), StoreError> {
    let rows = shared.rows(&shared.slow, shared.query(&shared.statements.seq_missing_privileges)).await?;
    let grants: Option<String> = rows.first().map_or(Ok(None), |row| row.try_get(0)).map_err(store_error)?;
    grants.map_or(Ok(()), |grants| {
        Err(StoreError::Unfit(format!(
            "permission denied: connect as the owner of the outbox tables, or run: {grants}"
        )))
    })
}

async fn advance_under_lock(
    shared: &Shared,
    advance: SeqAdvance,
    highest_seq: i64,
) -> Result<(i64, i64), StoreError> {
    let mut pooled = shared.slow.acquire().await?;
    let (deadline, connection) = (pooled.deadline(), pooled.connection());
    let transaction = async {
        let mut tx = connection.begin().await?;
        shared.query(&shared.statements.seq_lock).execute(&mut *tx).await?;
        let counter: i64 =
            shared.query(&shared.statements.seq_counter).fetch_one(&mut *tx).await?.try_get(0)?;
        let target = advance.target(counter, highest_seq);
        if let Ok(target) = target
            && target > counter
        {
            shared.query(&shared.statements.seq_set).bind(target).execute(&mut *tx).await?;
        }
        tx.commit().await?;
        Ok(target.map(|target| (counter, target)))
    };
    let response = timeout(deadline, transaction).await;
    pooled.finish(response)?
}
