//! Abstracts over sqlx's connection and transaction types.

use crate::ProcessedError;
use crate::table::Table;

/// A sqlx transaction, connection or pooled connection that can create and purge the tables.
///
/// This trait is sealed. It is implemented for each database whose Cargo feature is enabled.
pub trait Connection: sealed::Sealed {}

/// The sqlx transaction that applies an event.
///
/// A connection is not accepted. It would commit the event's id at once, so a failure of your handler would lose the event.
///
/// ```compile_fail,E0277
/// async fn apply(connection: &mut sqlx::PgConnection) {
///     let _ = processed_events::once(connection, "billing", "1").await;
/// }
/// ```
///
/// This trait is sealed. It is implemented for each database whose Cargo feature is enabled.
#[diagnostic::on_unimplemented(
    note = "pass the `sqlx::Transaction` itself, as `&mut tx` instead of `&mut *tx`"
)]
pub trait Transaction: Connection {}

pub(crate) mod sealed {
    pub trait Sealed: Send {
        fn handle(&mut self) -> Handle<'_>;
    }

    #[derive(Debug)]
    pub enum Handle<'a> {
        #[cfg(feature = "postgres")]
        Postgres(&'a mut sqlx::PgConnection),
        #[cfg(feature = "mysql")]
        MySql(&'a mut sqlx::MySqlConnection),
        #[cfg(feature = "_sqlite")]
        Sqlite(&'a mut sqlx::SqliteConnection),
    }
}

use sealed::{Handle, Sealed};

impl Handle<'_> {
    pub(crate) async fn migrate(self, table: &Table) -> Result<(), ProcessedError> {
        match self {
            #[cfg(feature = "postgres")]
            Self::Postgres(connection) => Ok(crate::postgres::migrate(connection, table).await?),
            #[cfg(feature = "mysql")]
            Self::MySql(connection) => crate::mysql::migrate(connection, table).await,
            #[cfg(feature = "_sqlite")]
            Self::Sqlite(connection) => Ok(crate::sqlite::migrate(connection, table).await?),
        }
    }

    /// Fails if the database has ended the transaction, which sqlx does not notice. The next write would commit by itself.
    #[cfg_attr(
        not(any(feature = "mysql", feature = "_sqlite")),
        expect(clippy::unused_async, reason = "PostgreSQL needs no statement")
    )]
    pub(crate) async fn require_transaction(self) -> Result<(), ProcessedError> {
        let has_ended = match self {
            // PostgreSQL rejects all statements of a failed transaction.
            #[cfg(feature = "postgres")]
            Self::Postgres(_) => false,
            #[cfg(feature = "mysql")]
            Self::MySql(connection) => crate::mysql::is_autocommit(connection).await?,
            #[cfg(feature = "_sqlite")]
            Self::Sqlite(connection) => crate::sqlite::is_autocommit(connection).await?,
        };
        if has_ended { Err(ProcessedError::transaction_ended()) } else { Ok(()) }
    }
}

macro_rules! connections {
    ($feature:literal, $engine:ident, $database:ty, $connection:ty) => {
        #[cfg(feature = $feature)]
        const _: () = {
            impl Connection for $connection {}
            impl Sealed for $connection {
                fn handle(&mut self) -> Handle<'_> {
                    Handle::$engine(self)
                }
            }
            impl Connection for sqlx::Transaction<'_, $database> {}
            impl Transaction for sqlx::Transaction<'_, $database> {}
            impl Sealed for sqlx::Transaction<'_, $database> {
                fn handle(&mut self) -> Handle<'_> {
                    Handle::$engine(self)
                }
            }
            impl Connection for sqlx::pool::PoolConnection<$database> {}
            impl Sealed for sqlx::pool::PoolConnection<$database> {
                fn handle(&mut self) -> Handle<'_> {
                    Handle::$engine(self)
                }
            }
        };
    };
}

connections!("postgres", Postgres, sqlx::Postgres, sqlx::PgConnection);
connections!("mysql", MySql, sqlx::MySql, sqlx::MySqlConnection);
connections!("_sqlite", Sqlite, sqlx::Sqlite, sqlx::SqliteConnection);
