//! Counts and samples a queue's backlog and dead letters. These statements can read millions of index entries, so each has a
//! time limit.

use std::time::Duration;

use outbox_store::{BacklogSample, OutstandingWork, SampledRows, StoreError};
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Row, SqlStr, raw_sql};
use tokio::time::timeout;

use super::read_stored;
use crate::shared::{PgQuery, Shared};
use crate::wire::{big_count, millis, read};

/// The SQLSTATE of a statement timeout.
const QUERY_CANCELED: &str = "57014";

pub(super) async fn size(
    shared: &Shared,
    queue: &str,
    min_age: Duration,
    time_limit: Duration,
) -> Result<Option<u64>, StoreError> {
    let query = scan(shared, &shared.statements.backlog_size, queue, OutstandingWork::MAX_BACKLOG_SIZE);
    count(shared, query.bind(millis(min_age)), time_limit).await
}

pub(super) async fn unsettled_count(
    shared: &Shared,
    queue: &str,
    time_limit: Duration,
) -> Result<Option<u64>, StoreError> {
    let query = scan(shared, &shared.statements.unsettled_count, queue, OutstandingWork::MAX_BACKLOG_SIZE);
    count(shared, query, time_limit).await
}

pub(super) async fn sample(
    shared: &Shared,
    queue: &str,
    window: i64,
    time_limit: Duration,
) -> Result<Option<BacklogSample>, StoreError> {
    let query = scan(shared, &shared.statements.backlog_sample, queue, window).bind(SampledRows::MAX_ROWS);
    let Some(rows) = rows_within(shared, query, time_limit).await? else { return Ok(None) };
    let rows = read(&rows, |row| Ok((row.try_get("kind")?, big_count(row, "total")?, read_stored(row)?)))?;
    Ok(Some(BacklogSample::from_rows(rows)))
}

pub(super) async fn dead_letter_sample(
    shared: &Shared,
    queue: &str,
    size: u32,
    time_limit: Duration,
) -> Result<Option<SampledRows>, StoreError> {
    let query = shared.query(&shared.statements.dead_letter_sample).bind(queue);
    let query = query.bind(OutstandingWork::MAX_BACKLOG_SIZE).bind(i64::from(size));
    let Some(rows) = rows_within(shared, query, time_limit).await? else { return Ok(None) };
    Ok(Some(SampledRows::from_rows(read(&rows, |row| Ok((big_count(row, "total")?, read_stored(row)?)))?)))
}

/// Binds the three parameters that each statement about a backlog starts with.
fn scan(shared: &Shared, statement: &SqlStr, queue: &str, window: i64) -> PgQuery {
    shared.query(statement).bind(queue).bind(window).bind(shared.scan_starts.of(queue))
}

async fn count(shared: &Shared, query: PgQuery, time_limit: Duration) -> Result<Option<u64>, StoreError> {
    let rows = rows_within(shared, query, time_limit).await?.unwrap_or_default();
    Ok(read(&rows, |row| big_count(row, "count"))?.pop())
}

/// Returns `None` if the server stops the query after `time_limit`.
async fn rows_within(
    shared: &Shared,
    query: PgQuery,
    time_limit: Duration,
) -> Result<Option<Vec<PgRow>>, StoreError> {
    // PostgreSQL takes 0 to mean no limit.
    let begin = include_str!("../sql/status/backlog_begin.sql")
        .replace("{milliseconds}", &millis(time_limit).max(1).to_string());
    let mut pooled = shared.slow.acquire().await?;
    let query = shared.for_encoding(query)?;
    let (deadline, connection) = (pooled.deadline(), pooled.connection());
    let transaction = async {
        let rows = match raw_sql(AssertSqlSafe(begin)).execute(&mut *connection).await {
            Ok(_) => query.fetch_all(&mut *connection).await,
            Err(error) => Err(error),
        };
        // An error here may leave the transaction open, so the pool must not reuse the connection.
        raw_sql("rollback").execute(connection).await.map_err(std::io::Error::other)?;
        match rows {
            Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(QUERY_CANCELED) => Ok(None),
            rows => rows.map(Some),
        }
    };
    let response = timeout(deadline, transaction).await;
    pooled.finish(response)
}
