//! Stores and reads the limits of queues. The claim functions enforce them.

use outbox_store::StoreError;
use outbox_store::limits::{LimitedQueue, QueueLimits};
use sqlx::Row;

use crate::shared::{PgQuery, Shared};
use crate::wire::read;

/// Binds the four parameters that describe a queue's limits.
pub(crate) fn bind(query: PgQuery, limits: QueueLimits) -> PgQuery {
    limits.to_row().into_iter().fold(query, PgQuery::bind)
}

pub(crate) async fn set(shared: &Shared, queue: &str, limits: QueueLimits) -> Result<bool, StoreError> {
    shared.boolean(&shared.quick, bind(shared.query(&shared.statements.limits_set).bind(queue), limits)).await
}

pub(crate) async fn return_tokens(shared: &Shared, queue: &str, unsent: u32) -> Result<bool, StoreError> {
    let query = shared.query(&shared.statements.limits_return_tokens).bind(queue).bind(i64::from(unsent));
    Ok(!shared.rows(&shared.quick, query).await?.is_empty())
}

pub(crate) async fn list(shared: &Shared) -> Result<Vec<LimitedQueue>, StoreError> {
    read(&shared.rows(&shared.quick, shared.query(&shared.statements.limits)).await?, |row| {
        let limits =
            QueueLimits::from_row([row.try_get(1)?, row.try_get(2)?, row.try_get(3)?, row.try_get(4)?]);
        Ok(LimitedQueue::new(row.try_get("queue")?, limits, row.try_get("full_in")?))
    })
}
