//! Finds the databases that a MySQL URL names.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::connection::{ErrorKind, fill};
use super::pool::Pool;
use super::url::MySqlUrl;
use super::{MySqlSource, schema};
use crate::connections::CurrentUrl;
use crate::database::{Catalog, Location, SourceDatabase};
use crate::names::Pattern;
use crate::row::Row;
use crate::settings::UrlReader;
use crate::source::SourceError;

const MAX_CONNECTIONS: usize = 4;

/// The test causes an error, which a server may log.
const VISIBILITY_TEST_INTERVAL: Duration = Duration::from_mins(1);

pub(crate) struct MySqlCatalog {
    pool: Arc<Pool>,
    /// The time and the result of the last call of `sees_all_matches`.
    visibility: Mutex<Option<(Instant, bool)>>,
}

impl MySqlCatalog {
    pub(crate) fn new(url: &str, read_again: Option<UrlReader>) -> Result<Self, SourceError> {
        Ok(Self::with_url(CurrentUrl::new(MySqlUrl::parse(url)?, read_again)))
    }

    fn with_url(url: Arc<CurrentUrl<MySqlUrl>>) -> Self {
        Self { pool: Arc::new(Pool::new(url)), visibility: Mutex::default() }
    }

    /// Returns whether the user has `SHOW DATABASES`, a global privilege, or a grant whose wildcard covers the pattern.
    async fn sees_all_matches(&self, pattern: &Pattern) -> Result<bool, SourceError> {
        let mut connection = self.pool.acquire(None).await?;
        let sql = "SELECT 1 FROM information_schema.schemata WHERE schema_name = 'mysql'";
        if !connection.query(sql).await?.is_empty() {
            return Ok(true);
        }
        // The server reports that a database does not exist only to a user who would have a privilege on it.
        match connection.select(Some(&pattern.with(&format!("{:06x}", rand::random::<u32>() >> 8)))).await {
            Err(error) if error.kind == ErrorKind::DeniedDatabase => Ok(false),
            Err(error) if error.kind != ErrorKind::UnknownDatabase => Err(error.into()),
            _ => Ok(true),
        }
    }
}

#[async_trait]
impl Catalog for MySqlCatalog {
    fn is_pattern(&self) -> bool {
        self.pool.url.get().pattern.is_some()
    }

    fn warnings(&self) -> Vec<String> {
        self.pool.url.get().warnings.clone()
    }

    fn max_connections(&self) -> usize {
        MAX_CONNECTIONS
    }

    fn migrations_sql(&self) -> String {
        ["-- SQL dialect: mysql", schema::SCRIPT, include_str!("sql/grants.sql")].join("\n")
    }

    async fn names(&self) -> Result<Vec<String>, SourceError> {
        let Some(pattern) = self.pool.url.get().pattern.clone() else { return Ok(vec![String::new()]) };
        let rows = self.pool.acquire(None).await?.query(fill(include_str!("sql/databases.sql"), &[])).await?;
        Ok(pattern.select(rows.iter().map(|row| row.text("name")).collect::<Result<_, _>>()?))
    }

    async fn require_all_visible(&self) -> Result<(), SourceError> {
        let url = self.pool.url.get();
        let Some(pattern) = &url.pattern else { return Ok(()) };
        let recent = self.visibility.lock().filter(|(at, _)| at.elapsed() < VISIBILITY_TEST_INTERVAL);
        let (at, sees_all) = match recent {
            Some(recent) => recent,
            None => (Instant::now(), self.sees_all_matches(pattern).await?),
        };
        *self.visibility.lock() = Some((at, sees_all));
        if sees_all {
            return Ok(());
        }
        let rows = self.pool.acquire(None).await?.query(include_str!("sql/account.sql")).await?;
        let user = rows.first().ok_or("the server does not report the user")?.text("account")?;
        Err(format!("the relay cannot see databases on which it has no privilege: run `GRANT SHOW DATABASES ON *.* TO {user}`").into())
    }

    async fn includes(&self, location: &Location) -> Result<bool, SourceError> {
        let Location::Server { database, .. } = location else { return Ok(false) };
        if self.pool.url.get().pattern.as_ref().is_some_and(|pattern| !pattern.matches(database)) {
            return Ok(false);
        }
        match self.source(database).locate().await {
            Err(SourceError::Absent(_)) => Ok(false),
            own => Ok(own? == *location),
        }
    }

    fn allows_idle_writes(&self) -> bool {
        true
    }

    fn source(&self, name: &str) -> Box<dyn SourceDatabase> {
        let tenant = self.is_pattern().then(|| name.to_owned());
        Box::new(MySqlSource { pool: Arc::clone(&self.pool), tenant, is_usable: false })
    }

    fn for_one_caller(&self) -> Box<dyn Catalog> {
        Box::new(Self::with_url(Arc::clone(&self.pool.url)))
    }

    async fn close(&self) {
        self.pool.close_if(|_| true).await;
    }
}
