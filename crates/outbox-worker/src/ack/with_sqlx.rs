//! Acks a job through sqlx.

use super::sealed::Sealed;
use super::{AckError, Connection, LEASE_LOST};

macro_rules! connections {
    ($execute:ident: $($connection:ty),+) => {$(
        impl Connection for $connection {}
        impl Sealed for $connection {
            async fn execute_ack(&mut self, schema: Option<&str>, token: &str) -> Result<(), AckError> {
                $execute(self, schema, token).await.map_err(ack_error)
            }
        }
    )+};
}

#[cfg(feature = "postgres")]
connections!(postgres: sqlx::PgConnection, sqlx::PgTransaction<'_>, sqlx::pool::PoolConnection<sqlx::Postgres>);
#[cfg(feature = "_sqlite")]
connections!(sqlite: sqlx::SqliteConnection, sqlx::SqliteTransaction<'_>, sqlx::pool::PoolConnection<sqlx::Sqlite>);

#[cfg(feature = "postgres")]
async fn postgres(
    connection: &mut sqlx::PgConnection,
    schema: Option<&str>,
    token: &str,
) -> sqlx::Result<()> {
    processed_events::autocommit::check_postgres(connection, "ack").await?;
    let statement = sqlx::AssertSqlSafe(super::postgres_statement(schema));
    sqlx::query(statement).bind(token).execute(connection).await.map(drop)
}

#[cfg(feature = "_sqlite")]
async fn sqlite(connection: &mut sqlx::SqliteConnection, _: Option<&str>, token: &str) -> sqlx::Result<()> {
    processed_events::autocommit::check_sqlite(connection, "ack").await?;
    sqlx::query(super::SQLITE_STATEMENT).bind(token).execute(connection).await.map(drop)
}

fn ack_error(error: sqlx::Error) -> AckError {
    let is_lease_lost =
        error.as_database_error().is_some_and(|error| error.message().starts_with(LEASE_LOST));
    AckError { is_lease_lost, source: error.into() }
}
