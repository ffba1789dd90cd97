//! Runs the transactions of an adoption on a dedicated connection.

use outbox_store::StoreError;
use sqlx::postgres::{PgDatabaseError, PgRow};
use sqlx::{AssertSqlSafe, PgConnection, Postgres, Row, raw_sql};

use super::script::SETTINGS;
use crate::connection::cancel::CancelOnDrop;
use crate::error::store_error;

/// A stalled client must not keep the application's table locked. A large backlog may take long to copy.
const TIMEOUTS: &str =
    "set local idle_in_transaction_session_timeout = '10s'; set local statement_timeout = 0";

/// An open transaction. Dropping it cancels the running statement and closes the connection, which rolls back.
pub(super) struct Transaction<'a> {
    connection: PgConnection,
    guard: CancelOnDrop<'a>,
}

impl<'a> Transaction<'a> {
    pub(super) async fn begin(
        mut connection: PgConnection,
        guard: CancelOnDrop<'a>,
    ) -> Result<Self, StoreError> {
        let begin = format!("begin isolation level read committed; {TIMEOUTS}; {SETTINGS}");
        raw_sql(AssertSqlSafe(begin)).execute(&mut connection).await.map_err(store_error)?;
        Ok(Self { connection, guard })
    }

    /// Runs one statement, and returns the number of rows that it changed.
    pub(super) async fn execute(&mut self, sql: &str) -> Result<u64, StoreError> {
        let result = sqlx::query(self.tagged(sql)).persistent(false).execute(&mut self.connection).await;
        result.map(|done| done.rows_affected()).map_err(mapping_error)
    }

    /// Runs one statement, and returns the first column of its first row.
    pub(super) async fn value<T>(&mut self, sql: &str) -> Result<Option<T>, StoreError>
    where
        T: for<'r> sqlx::Decode<'r, Postgres> + sqlx::Type<Postgres>,
    {
        let row = sqlx::query(self.tagged(sql)).persistent(false).fetch_optional(&mut self.connection).await;
        row.and_then(|row| row.as_ref().map(|row: &PgRow| row.try_get(0)).transpose()).map_err(mapping_error)
    }

    /// Runs one statement, and returns its rows.
    pub(super) async fn rows(&mut self, sql: &str) -> Result<Vec<PgRow>, StoreError> {
        sqlx::query(self.tagged(sql))
            .persistent(false)
            .fetch_all(&mut self.connection)
            .await
            .map_err(mapping_error)
    }

    fn tagged(&self, sql: &str) -> AssertSqlSafe<String> {
        // The SQL comes from the operator, and runs with the operator's database role.
        AssertSqlSafe(format!("{}\n{sql}", self.guard.tag))
    }

    /// Ends the transaction with `commit` or `rollback`, and returns the connection.
    pub(super) async fn end(mut self, command: &'static str) -> Result<PgConnection, StoreError> {
        raw_sql(command).execute(&mut self.connection).await.map_err(mapping_error)?;
        self.guard.disarm();
        Ok(self.connection)
    }
}

/// Converts an error in the operator's SQL. The advice that [`store_error`] adds is about the outbox's own tables.
fn mapping_error(error: sqlx::Error) -> StoreError {
    let Some(database) =
        error.as_database_error().and_then(|error| error.try_downcast_ref::<PgDatabaseError>())
    else {
        return store_error(error);
    };
    let advice = match (database.code(), database.r#where()) {
        (code, _) if ["08", "40", "53", "55P03", "57"].iter().any(|class| code.starts_with(class)) => {
            return store_error(error);
        }
        // A missing privilege is not a mistake in the SQL.
        ("42501", _) => return StoreError::Failed(database.message().into()),
        ("22P02", _) if database.message().contains("uuid") => {
            "; to give each event a new id, add `--map id=`"
        }
        ("42P01" | "42704" | "42883", Some(_)) => {
            "; a trigger on the table must qualify its names with their schema, or have its own `SET search_path`"
        }
        ("42P01" | "42704" | "42883", None) => {
            "; qualify your own tables, types and functions with their schema"
        }
        _ => "",
    };
    let hint =
        database.hint().filter(|_| advice.is_empty()).map(|hint| format!(" ({hint})")).unwrap_or_default();
    StoreError::Unfit(format!("{}{hint}{advice}", database.message()))
}
