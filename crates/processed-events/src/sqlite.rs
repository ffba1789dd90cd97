//! Runs the consumer's statements on SQLite through sqlx.

use std::collections::HashSet;

use sqlx::{AssertSqlSafe, Executor, SqliteConnection};

use crate::Engine;
use crate::statements::sqlite as sql;
use crate::table::Table;

/// Returns `true` if the next statement would commit by itself. SQLite rejects a `BEGIN` in an open transaction.
pub(crate) async fn is_autocommit(connection: &mut SqliteConnection) -> Result<bool, sqlx::Error> {
    match connection.execute("BEGIN").await {
        Ok(_) => connection.execute("ROLLBACK").await.map(|_| true),
        Err(sqlx::Error::Database(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

pub(crate) async fn migrate(connection: &mut SqliteConnection, table: &Table) -> Result<(), sqlx::Error> {
    sqlx::raw_sql(AssertSqlSafe(table.migration(Engine::Sqlite))).execute(connection).await?;
    Ok(())
}

/// Inserts `id` and returns `true` if it was new.
pub(crate) async fn once(
    connection: &mut SqliteConnection,
    table: &Table,
    id: &str,
) -> Result<bool, sqlx::Error> {
    let query = sqlx::query(AssertSqlSafe(table.render(sql::ONCE))).bind(id);
    Ok(query.execute(connection).await?.rows_affected() == 1)
}

/// Inserts `ids` into the table. Each id that was not already there is added to `inserted`.
pub(crate) async fn first_of(
    connection: &mut SqliteConnection,
    table: &Table,
    ids: &[String],
    inserted: &mut HashSet<String>,
) -> Result<(), sqlx::Error> {
    let statement = AssertSqlSafe(table.render(&sql::first_of(ids.len())));
    // The SQL differs for each batch size, so the statement is not cached.
    let mut query = sqlx::query_scalar(statement).persistent(false);
    for id in ids {
        query = query.bind(id);
    }
    inserted.extend(query.fetch_all(connection).await?);
    Ok(())
}

/// Deletes one batch of expired rows and returns the number deleted.
pub(crate) async fn purge(
    connection: &mut SqliteConnection,
    table: &Table,
    older_than_ms: i64,
    batch: u32,
) -> Result<u64, sqlx::Error> {
    let query = sqlx::query(AssertSqlSafe(table.render(sql::PURGE))).bind(older_than_ms).bind(batch);
    Ok(query.execute(connection).await?.rows_affected())
}

/// Records `seq` if it is the highest seen for the aggregate, and returns whether it was recorded.
pub(crate) async fn advance(
    connection: &mut SqliteConnection,
    table: &Table,
    key: (&str, &str),
    seq: i64,
) -> Result<bool, sqlx::Error> {
    let query = sqlx::query(AssertSqlSafe(table.render(sql::ADVANCE))).bind(key.0).bind(key.1).bind(seq);
    Ok(query.execute(connection).await?.rows_affected() == 1)
}

pub(crate) async fn last_seen(
    connection: &mut SqliteConnection,
    table: &Table,
    key: (&str, &str),
) -> Result<i64, sqlx::Error> {
    let query = sqlx::query_scalar(AssertSqlSafe(table.render(sql::LAST_SEEN))).bind(key.0).bind(key.1);
    query.fetch_one(connection).await
}
