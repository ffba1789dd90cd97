//! Inserts events and changes jobs on SQLite through sqlx.

use std::collections::HashSet;

use sqlx::query::Query;
use sqlx::sqlite::SqliteArguments;
use sqlx::{Arguments, AssertSqlSafe, SqliteConnection};
use uuid::Uuid;

use crate::batch::Table;
use crate::change::Change;
use crate::values::{self, IS_SOURCE, LOCK, SELECT_OFFSET, Value};
use crate::{EnqueueError, NewEvent};

/// Inserts the events and returns the number of new rows.
pub(crate) async fn insert(
    connection: &mut SqliteConnection,
    table: &Table,
    events: &[NewEvent],
) -> Result<u64, EnqueueError> {
    let sql = AssertSqlSafe(values::insert(table, events.len()));
    let query = sqlx::query_with(sql, arguments(events)?);
    Ok(query.execute(connection).await?.rows_affected())
}

/// Inserts the events and returns the ids of the new rows.
pub(crate) async fn insert_returning(
    connection: &mut SqliteConnection,
    table: &Table,
    events: &[NewEvent],
) -> Result<HashSet<Uuid>, EnqueueError> {
    let sql = AssertSqlSafe(values::insert_returning(table, events.len()));
    let query = sqlx::query_scalar_with::<_, String, _>(sql, arguments(events)?);
    let ids = query.fetch_all(connection).await?;
    ids.iter()
        .map(|id| {
            Uuid::parse_str(id).map_err(|error| EnqueueError::Database(sqlx::Error::Decode(error.into())))
        })
        .collect()
}

pub(crate) async fn offset(connection: &mut SqliteConnection, table: &Table) -> Result<i64, EnqueueError> {
    Ok(sqlx::query_scalar(AssertSqlSafe(table.render(SELECT_OFFSET))).fetch_one(connection).await?)
}

/// Takes the write lock and then reads the offset, in one call of the connection's thread.
pub(crate) async fn offset_for_insert(
    connection: &mut SqliteConnection,
    table: &Table,
) -> Result<i64, EnqueueError> {
    let sql = table.render(&format!("{LOCK}; {SELECT_OFFSET}"));
    Ok(sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(connection).await?)
}

pub(crate) async fn change_job(
    connection: &mut SqliteConnection,
    table: &Table,
    id: Uuid,
    change: Change,
) -> Result<bool, EnqueueError> {
    let change = change.on_sqlite()?;
    let query = sqlx::query(AssertSqlSafe(table.render(change.sql))).bind(id.to_string());
    match change.times.into_iter().fold(query, Query::bind).fetch_all(&mut *connection).await {
        Ok(rows) => Ok(!rows.is_empty()),
        Err(error) => {
            let is_source = sqlx::query_scalar(IS_SOURCE).bind(table.schema()).fetch_one(connection).await;
            Err(if is_source.unwrap_or(false) { EnqueueError::JobInSource } else { error.into() })
        }
    }
}

fn arguments(events: &[NewEvent]) -> Result<SqliteArguments, EnqueueError> {
    let mut arguments = SqliteArguments::default();
    for value in values::values(events)? {
        let added = match value {
            Value::Text(text) => arguments.add(text.as_deref()),
            Value::Blob(bytes) => arguments.add(bytes),
            Value::Integer(number) => arguments.add(number),
        };
        added.map_err(sqlx::Error::Encode)?;
    }
    Ok(arguments)
}
