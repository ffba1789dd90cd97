//! Stores and reads the limits of queues. The claim functions enforce them.

use outbox_store::StoreError;
use outbox_store::limits::{LimitChange, LimitOverride, LimitedQueue, QueueLimits};
use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::shared::{PgQuery, Shared};
use crate::wire::{optional_time, read};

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

pub(crate) async fn set_override(shared: &Shared, change: &LimitChange) -> Result<Option<i64>, StoreError> {
    let [max_in_flight, count, seconds, _] = change.limits.to_row();
    let query = shared.query(&shared.statements.limits_override).bind(&change.queue);
    let query = query.bind(change.expected.map(QueueLimits::to_row).concat());
    let query = query.bind(max_in_flight).bind(count).bind(seconds);
    let query = query.bind(&change.who).bind(&change.what).bind(&change.filter);
    Ok(read(&shared.rows(&shared.slow, query).await?, |row| row.try_get(0))?.pop().flatten())
}

pub(crate) async fn list(shared: &Shared) -> Result<Vec<LimitedQueue>, StoreError> {
    read(&shared.rows(&shared.quick, shared.query(&shared.statements.limits)).await?, |row| {
        let mut limited =
            LimitedQueue::new(row.try_get("queue")?, read_limits(row, "")?, row.try_get("full_in")?);
        if let Some(at) = optional_time(row, "override_at")? {
            let (limits, configured) = (read_limits(row, "override_")?, read_limits(row, "configured_")?);
            limited.overridden =
                Some(LimitOverride { limits, configured, who: row.try_get("override_by")?, at });
        }
        Ok(limited)
    })
}

/// Reads the four columns whose names start with `prefix`.
fn read_limits(row: &PgRow, prefix: &str) -> Result<QueueLimits, sqlx::Error> {
    let get = |name: &str| row.try_get(format!("{prefix}{name}").as_str());
    Ok(QueueLimits::from_row([
        get("max_in_flight")?,
        get("rate_count")?,
        get("rate_seconds")?,
        get("rate_burst")?,
    ]))
}
