//! Abstracts over sqlx's connection and transaction types.

use crate::table::Table;
use crate::{ProcessedError, autocommit};

/// A sqlx transaction, connection or pooled connection that can mark events as processed.
///
/// Pass the transaction that applies the event. If you pass a connection with no open transaction, the event
/// is marked as processed immediately. If the consumer then crashes before applying the event, the event is
/// lost. The first such call in a process logs a warning.
///
/// This trait is sealed. It is implemented for each database whose Cargo feature is enabled.
pub trait Connection: sealed::Sealed {}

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

    pub(crate) async fn warn_if_autocommit(self, function: &str) -> Result<(), sqlx::Error> {
        match self {
            #[cfg(feature = "postgres")]
            Self::Postgres(connection) => autocommit::check_postgres(connection, function).await,
            #[cfg(feature = "mysql")]
            Self::MySql(connection) => autocommit::check_mysql(connection, function).await,
            #[cfg(feature = "_sqlite")]
            Self::Sqlite(connection) => autocommit::check_sqlite(connection, function).await,
        }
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
