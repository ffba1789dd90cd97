//! The connections that the sources on one server share. The callers limit how many are in use.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::connection::Connection;
use super::server;
use super::url::SourceUrl;
use crate::database::UrlReader;
use crate::source::SourceError;

pub(super) struct Pool {
    url: Mutex<Arc<SourceUrl>>,
    read_again: Option<UrlReader>,
    has_connected: AtomicBool,
    /// They are used in turn, so that none reaches the server's idle timeout. Some may be waiting to be closed.
    idle: Mutex<VecDeque<Connection>>,
}

impl Pool {
    pub(super) fn new(url: SourceUrl, read_again: Option<UrlReader>) -> Self {
        Self {
            url: Mutex::new(Arc::new(url)),
            read_again,
            has_connected: false.into(),
            idle: Mutex::default(),
        }
    }

    pub(super) fn url(&self) -> Arc<SourceUrl> {
        Arc::clone(&self.url.lock())
    }

    /// Returns a connection to a supported server. It prefers one whose default database is that of `tenant`.
    pub(super) async fn acquire(&self, tenant: Option<&str>) -> Result<PooledConnection<'_>, SourceError> {
        self.close_if(|connection| !connection.is_reusable()).await;
        let reused = {
            let mut idle = self.idle.lock();
            let preferred =
                idle.iter().position(|connection| tenant.is_some() && connection.tenant() == tenant);
            idle.remove(preferred.unwrap_or(0))
        };
        let connection = match reused {
            Some(connection) => connection,
            None => Box::pin(self.connect()).await?,
        };
        Ok(PooledConnection { pool: self, connection: Some(connection) })
    }

    /// Closes idle connections until none is left that meets the condition.
    pub(super) async fn close_if(&self, condition: impl Fn(&Connection) -> bool) {
        let next = || {
            let mut idle = self.idle.lock();
            idle.iter().position(&condition).and_then(|index| idle.remove(index))
        };
        while let Some(connection) = next() {
            Box::pin(connection.close()).await;
        }
    }

    async fn connect(&self) -> Result<Connection, SourceError> {
        // The previous URL remains in use while its file is unreadable, for example during a rotation.
        if self.has_connected.swap(true, Ordering::Relaxed)
            && let Some(Ok(url)) = self.read_again.as_ref().map(|read| read())
        {
            let url = SourceUrl::parse(&url).map_err(|error| format!("source.url_file: {error}"))?;
            if url.pattern.is_some() != self.url().pattern.is_some() {
                return Err("source.url_file has gained or lost its *: restart this process".into());
            }
            *self.url.lock() = Arc::new(url);
        }
        let mut connection = Connection::open(&self.url()).await?;
        match server::prepare(&mut connection).await {
            Ok(server) => connection.server = server,
            Err(error) => {
                connection.close().await;
                return Err(error);
            }
        }
        Ok(connection)
    }
}

/// Returns its connection to the pool.
pub(super) struct PooledConnection<'p> {
    pool: &'p Pool,
    connection: Option<Connection>,
}

impl Deref for PooledConnection<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        self.connection.as_ref().expect("only `drop` takes the connection")
    }
}

impl DerefMut for PooledConnection<'_> {
    fn deref_mut(&mut self) -> &mut Connection {
        self.connection.as_mut().expect("only `drop` takes the connection")
    }
}

impl Drop for PooledConnection<'_> {
    fn drop(&mut self) {
        self.pool.idle.lock().extend(self.connection.take());
    }
}
