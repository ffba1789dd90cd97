//! What the relay passes to open a source.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use sqlx::PgConnection;
use sqlx::postgres::PgConnectOptions;

/// Reads a source's URL from its file again.
pub type UrlReader = Arc<dyn Fn() -> Result<String, String> + Send + Sync>;

type OptionsAndWarnings = (PgConnectOptions, Vec<String>);

/// The store's functions that parse a URL and log in. The relay passes them, because a dependency on that crate would keep this
/// one from being packaged.
#[derive(Clone, Copy)]
pub struct PostgresLogin {
    pub parse: fn(&str) -> Result<OptionsAndWarnings, String>,
    pub connect: fn(PgConnectOptions) -> BoxFuture<'static, sqlx::Result<PgConnection>>,
}

/// What names a source's databases.
#[derive(Default)]
pub struct Settings<'s> {
    pub url: &'s str,
    /// Gives each new connection to a server its URL.
    pub read_again: Option<UrlReader>,
    /// Only PostgreSQL has these two.
    pub schema: Option<&'s str>,
    pub discovery_database: Option<&'s str>,
    pub postgres_login: Option<PostgresLogin>,
    /// The store is never a source.
    pub store_url: &'s str,
    pub store_schema: &'s str,
}

pub fn is_postgres_url(url: &str) -> bool {
    matches!(url.split_once(':'), Some(("postgres" | "postgresql", _)))
}

/// Returns whether the URL's scheme is that of MySQL or MariaDB.
pub fn is_mysql_url(url: &str) -> bool {
    url.split_once("://").is_some_and(|(scheme, _)| {
        ["mysql", "mariadb"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
    })
}

pub fn is_sqlite_url(url: &str) -> bool {
    url.starts_with("sqlite:")
}
