//! Runs the consumer's statements on PostgreSQL through sqlx.

use std::collections::HashSet;

use sqlx::{AssertSqlSafe, Executor, PgConnection};

use crate::ProcessedError;
use crate::id_column::explain;
use crate::statements::postgres as sql;
use crate::table::Table;

pub(crate) async fn migrate(connection: &mut PgConnection, table: &Table) -> Result<(), sqlx::Error> {
    if connection.fetch_all(AssertSqlSafe(table.is_migrated_query())).await?.is_empty() {
        connection.execute(AssertSqlSafe(table.locked_migration())).await?;
    }
    Ok(())
}

/// Inserts `id` and returns `true` if it was new.
pub(crate) async fn once(
    connection: &mut PgConnection,
    table: &Table,
    id: &str,
) -> Result<bool, ProcessedError> {
    let query = sqlx::query(AssertSqlSafe(table.render(sql::ONCE))).bind(id);
    Ok(query.execute(connection).await.map_err(|error| explain(error, table))?.rows_affected() == 1)
}

/// Inserts `ids` into the table. Each id that was not already there is added to `inserted`.
pub(crate) async fn first_of(
    connection: &mut PgConnection,
    table: &Table,
    ids: &[String],
    inserted: &mut HashSet<String>,
) -> Result<(), ProcessedError> {
    let query = sqlx::query_scalar(AssertSqlSafe(table.render(sql::FIRST_OF))).bind(ids);
    inserted.extend(query.fetch_all(connection).await.map_err(|error| explain(error, table))?);
    Ok(())
}

/// Deletes one batch of expired rows and returns the number deleted.
pub(crate) async fn purge(
    connection: &mut PgConnection,
    table: &Table,
    older_than_us: i64,
    batch: u32,
) -> Result<u64, sqlx::Error> {
    let query =
        sqlx::query(AssertSqlSafe(table.render(sql::PURGE))).bind(older_than_us).bind(i64::from(batch));
    Ok(query.execute(connection).await?.rows_affected())
}

/// Records `seq` if it is the highest seen for the aggregate, and returns whether it was recorded. Locks the
/// aggregate's row in either case.
pub(crate) async fn advance(
    connection: &mut PgConnection,
    table: &Table,
    key: (&str, &str),
    seq: i64,
) -> Result<bool, sqlx::Error> {
    let query = sqlx::query(AssertSqlSafe(table.render(sql::ADVANCE))).bind(key.0).bind(key.1).bind(seq);
    Ok(query.execute(connection).await?.rows_affected() == 1)
}

pub(crate) async fn last_seen(
    connection: &mut PgConnection,
    table: &Table,
    key: (&str, &str),
) -> Result<i64, sqlx::Error> {
    let query = sqlx::query_scalar(AssertSqlSafe(table.render(sql::LAST_SEEN))).bind(key.0).bind(key.1);
    query.fetch_one(connection).await
}
