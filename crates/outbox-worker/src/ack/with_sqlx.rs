//! Acks a job through sqlx.

use super::sealed::Sealed;
use super::{AckError, LEASE_LOST, Transaction};

#[cfg(feature = "postgres")]
impl Transaction for sqlx::PgTransaction<'_> {}
#[cfg(feature = "postgres")]
impl Sealed for sqlx::PgTransaction<'_> {
    async fn execute_ack(&mut self, schema: Option<&str>, token: &str) -> Result<(), AckError> {
        let statement = sqlx::AssertSqlSafe(super::postgres_statement(schema));
        sqlx::query(statement).bind(token).execute(&mut **self).await.map(drop).map_err(|error| {
            let outside = error
                .as_database_error()
                .and_then(|error| AckError::outside_postgres_store(&error.code()?, error.message()));
            outside.unwrap_or_else(|| ack_error(error))
        })
    }
}

#[cfg(feature = "_sqlite")]
impl Transaction for sqlx::SqliteTransaction<'_> {}
#[cfg(feature = "_sqlite")]
impl Sealed for sqlx::SqliteTransaction<'_> {
    async fn execute_ack(&mut self, _: Option<&str>, token: &str) -> Result<(), AckError> {
        // sqlx does not notice that SQLite has ended a transaction, but SQLite rejects a `BEGIN` while one is open.
        if sqlx::query("BEGIN").execute(&mut **self).await.is_ok() {
            sqlx::query("ROLLBACK").execute(&mut **self).await.map_err(ack_error)?;
            return Err(AckError::transaction_ended());
        }
        let Err(error) = sqlx::query(super::SQLITE_STATEMENT).bind(token).execute(&mut **self).await else {
            return Ok(());
        };
        let is_source = sqlx::query_scalar(super::SQLITE_IS_SOURCE).fetch_one(&mut **self).await;
        Err(if is_source.unwrap_or(false) { AckError::in_source() } else { ack_error(error) })
    }
}

fn ack_error(error: sqlx::Error) -> AckError {
    let is_lease_lost =
        error.as_database_error().is_some_and(|error| error.message().starts_with(LEASE_LOST));
    AckError { is_lease_lost, source: error.into() }
}
