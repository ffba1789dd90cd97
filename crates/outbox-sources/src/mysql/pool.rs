//! The connections that the sources on one server share. The callers limit how many are in use.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use parking_lot::Mutex;

use super::connection::Connection;
use super::server;
use super::url::MySqlUrl;
use crate::connections::CurrentUrl;
use crate::source::SourceError;

pub(super) struct Pool {
    pub(super) url: Arc<CurrentUrl<MySqlUrl>>,
    /// They are used in turn, so that none reaches the server's idle timeout. Some may be waiting to be closed.
    idle: Mutex<VecDeque<Connection>>,
}

impl Pool {
    pub(super) fn new(url: Arc<CurrentUrl<MySqlUrl>>) -> Self {
        Self { url, idle: Mutex::default() }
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
        let mut connection = Connection::open(&*self.url.for_new_connection()?).await?;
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
