//! Runs the consumer's statements on MySQL or MariaDB through sqlx.
//!
//! Ids and keys are bound as bytes, which the server does not convert from the connection's character set.

use std::collections::HashSet;

use sqlx::mysql::{MySqlDatabaseError, MySqlQueryResult};
use sqlx::{AssertSqlSafe, Connection, Executor, MySqlConnection};

use crate::ProcessedError;
use crate::statements::mysql as sql;
use crate::table::Table;

const ER_DUP_ENTRY: u16 = 1062;
/// The server also returns this for a missing savepoint.
const ER_SP_DOES_NOT_EXIST: u16 = 1305;
const ER_CANT_CHANGE_TX_CHARACTERISTICS: u16 = 1568;

/// From 1,000 values, MariaDB turns an `IN` list into a subquery, which may scan the table.
const MAX_DELETE_IDS: u64 = 500;

/// Returns `true` if the statement failed with the error `number`, and `false` if it succeeded.
fn failed_with(number: u16, result: sqlx::Result<MySqlQueryResult>) -> sqlx::Result<bool> {
    let Err(error) = result else { return Ok(false) };
    let cause = error.as_database_error().and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
    if cause.is_some_and(|cause| cause.number() == number) { Ok(true) } else { Err(error) }
}

/// Returns `true` if the next statement would commit by itself. A savepoint then disappears at once.
pub(crate) async fn is_autocommit(connection: &mut MySqlConnection) -> sqlx::Result<bool> {
    connection.execute("SAVEPOINT processed_events_check").await?;
    failed_with(ER_SP_DOES_NOT_EXIST, connection.execute("RELEASE SAVEPOINT processed_events_check").await)
}

pub(crate) async fn migrate(connection: &mut MySqlConnection, table: &Table) -> Result<(), ProcessedError> {
    // The server rejects this statement in any open transaction. Otherwise it applies only until the COMMIT below.
    const PROBE: &str = "SET TRANSACTION READ WRITE";
    if connection.is_in_transaction()
        || failed_with(ER_CANT_CHANGE_TX_CHARACTERISTICS, connection.execute(PROBE).await)?
    {
        let reason = "cannot migrate in an open transaction, because MySQL would commit it; \
                      call migrate before the transaction begins";
        return Err(ProcessedError::Invalid { field: "connection", reason: reason.to_owned() });
    }
    let (schema, name) = table.schema_and_name();
    let query = sqlx::query_scalar(sql::IS_SUITABLE).bind(schema).bind(name).bind(schema).bind(name);
    let is_suitable: Option<bool> = query.persistent(false).fetch_optional(&mut *connection).await?;
    // With `autocommit = 0`, the query may have begun a transaction.
    connection.execute("COMMIT AND NO CHAIN NO RELEASE").await?;
    match is_suitable {
        // The server lets only one session at a time create a table, so this needs no lock.
        None => {
            connection.execute(AssertSqlSafe(table.mysql_migration())).await?;
        }
        Some(true) => {}
        Some(false) => {
            let reason = table.render_mysql(
                "{table} exists, but could lose events: it must be an InnoDB table whose primary key has only VARBINARY \
                 columns of at least 1024 bytes; alter it to match mysql_sql(), or choose another name with in_table()",
            );
            return Err(ProcessedError::Invalid { field: "table", reason });
        }
    }
    Ok(())
}

/// Inserts `id` and returns `true` if it was new. A rejected duplicate does not abort the transaction.
pub(crate) async fn once(connection: &mut MySqlConnection, table: &Table, id: &str) -> sqlx::Result<bool> {
    // A row without a consumer's name counts for every consumer.
    let unnamed = id.split_once('/').map(|(_, event_id)| event_id.as_bytes());
    let find = sqlx::query(AssertSqlSafe(table.render_mysql(sql::FIND))).bind(unnamed);
    if find.fetch_optional(&mut *connection).await?.is_some() {
        return Ok(false);
    }
    let query = sqlx::query(AssertSqlSafe(table.render_mysql(sql::ONCE))).bind(id.as_bytes());
    Ok(!failed_with(ER_DUP_ENTRY, query.execute(connection).await)?)
}

/// Inserts `ids` into the table. Each id that was not already there is added to `inserted`.
///
/// MySQL cannot return the new rows of a statement. Trying all ids at once could deadlock despite their order, because a
/// duplicate would roll back the earlier rows while other transactions wait for them.
pub(crate) async fn first_of(
    connection: &mut MySqlConnection,
    table: &Table,
    ids: &[String],
    inserted: &mut HashSet<String>,
) -> sqlx::Result<()> {
    for id in ids {
        if once(connection, table, id).await? {
            inserted.insert(id.clone());
        }
    }
    Ok(())
}

/// Deletes one batch of expired rows and returns the number deleted. It stops early if another purge is ahead of it.
pub(crate) async fn purge(
    connection: &mut MySqlConnection,
    table: &Table,
    older_than_us: i64,
    batch: u32,
) -> sqlx::Result<u64> {
    let mut purged = 0;
    while purged < u64::from(batch) {
        let limit = MAX_DELETE_IDS.min(u64::from(batch) - purged);
        let expired = sqlx::query_scalar(AssertSqlSafe(table.render_mysql(sql::EXPIRED)));
        let ids: Vec<Vec<u8>> = expired.bind(older_than_us).bind(limit).fetch_all(&mut *connection).await?;
        if ids.is_empty() {
            break;
        }
        let statement = table.render_mysql(&sql::PURGE.replace("{ids}", &vec!["?"; ids.len()].join(",")));
        // The SQL differs for each number of ids, so the statement is not cached.
        let delete = sqlx::query(AssertSqlSafe(statement)).persistent(false).bind(older_than_us);
        let delete = ids.iter().fold(delete, sqlx::query::Query::bind);
        match delete.execute(&mut *connection).await?.rows_affected() {
            // In a transaction, the snapshot would show the same ids forever.
            0 => break,
            deleted => purged += deleted,
        }
    }
    Ok(purged)
}

/// Records `seq` if it is the highest seen for the aggregate, and returns whether it was recorded. Locks the
/// aggregate's row in either case.
pub(crate) async fn advance(
    connection: &mut MySqlConnection,
    table: &Table,
    key: (&str, &str),
    seq: i64,
) -> sqlx::Result<bool> {
    let (aggregate_type, aggregate_id) = (key.0.as_bytes(), key.1.as_bytes());
    let lock = sqlx::query(AssertSqlSafe(table.render_mysql(sql::LOCK_KEY)));
    lock.bind(aggregate_type).bind(aggregate_id).execute(&mut *connection).await?;
    let update = sqlx::query(AssertSqlSafe(table.render_mysql(sql::ADVANCE)));
    let update = update.bind(seq).bind(aggregate_type).bind(aggregate_id).bind(seq);
    Ok(update.execute(connection).await?.rows_affected() == 1)
}

pub(crate) async fn last_seen(
    connection: &mut MySqlConnection,
    table: &Table,
    key: (&str, &str),
) -> sqlx::Result<i64> {
    let query = sqlx::query_scalar(AssertSqlSafe(table.render_mysql(sql::LAST_SEEN)));
    query.bind(key.0.as_bytes()).bind(key.1.as_bytes()).fetch_one(connection).await
}
