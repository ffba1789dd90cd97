//! The connections that the sources on one server share. The callers limit how many are in use.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use parking_lot::Mutex;
use sqlx::postgres::{PgConnectOptions, PgRow};
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::error::{TOO_MANY_CONNECTIONS, code, timed_out};
use super::statement::{PREAMBLE, Statement};
use super::url::PostgresUrl;
use crate::connections::{CLOSE_TIMEOUT, CONNECT_TIMEOUT, CurrentUrl, MAX_CONNECTION_AGE, STATEMENT_TIMEOUT};
use crate::source::SourceError;

/// Limits the server's memory for a connection that many busy tenants share.
const MAX_PREPARED: usize = 256;

pub(super) struct Pool {
    pub(super) url: Arc<CurrentUrl<PostgresUrl>>,
    /// Whether tenants share each connection, which is so for a pattern of schemas.
    pub(super) is_shared: bool,
    /// Whether a prepared statement has turned out to be missing or to exist already, which means that a pooler is in between.
    is_behind_pooler: AtomicBool,
    /// Each open connection has a permit.
    permits: Arc<Semaphore>,
    idle: Mutex<VecDeque<Connection>>,
}

/// The database for a request.
#[derive(Clone, Copy)]
pub(super) struct Target<'t> {
    /// `None` stands for the one in the URL.
    pub(super) database: Option<&'t str>,
    /// A full pool closes the connection whose source has gone longest without a row.
    pub(super) had_row_at: Option<Instant>,
}

struct Connection {
    driver: PgConnection,
    database: Option<String>,
    had_row_at: Option<Instant>,
    opened_at: Instant,
    prepared: HashSet<String>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Connection {
    fn reaches(&self, target: Target<'_>) -> bool {
        self.database.as_deref() == target.database
    }

    async fn close(self) -> Option<OwnedSemaphorePermit> {
        // The socket is closed in any case.
        let _ = timeout(CLOSE_TIMEOUT, self.driver.close()).await;
        self.permit
    }
}

impl Pool {
    pub(super) fn new(url: Arc<CurrentUrl<PostgresUrl>>, is_shared: bool, size: usize) -> Self {
        let permits = Arc::new(Semaphore::new(size));
        Self { url, is_shared, is_behind_pooler: false.into(), permits, idle: Mutex::default() }
    }

    /// Runs the statement in a transaction of its own. It is prepared if the connection is likely to run it again.
    pub(super) async fn query(
        &self,
        target: Target<'_>,
        statement: &Statement<'_>,
    ) -> Result<Vec<PgRow>, SourceError> {
        let is_busy = target.had_row_at.is_some_and(|at| at.elapsed() < MAX_CONNECTION_AGE);
        self.request(target, |prepared| {
            if (is_busy || !self.is_shared) && !self.is_behind_pooler.load(Ordering::Relaxed) {
                let (name, text) = statement.with_parameters();
                if prepared.len() < MAX_PREPARED || prepared.contains(&name) {
                    let prepare = prepared.insert(name.clone()).then(|| format!("PREPARE {name} AS {text};"));
                    let (prepare, arguments) = (prepare.unwrap_or_default(), statement.arguments());
                    return (format!("{}{prepare} EXECUTE {name}{arguments}", *PREAMBLE), true);
                }
            }
            (format!("{}{}", *PREAMBLE, statement.with_values()), false)
        })
        .await
    }

    /// Sends the text as it is. Several statements in it form one transaction.
    pub(super) async fn run(&self, target: Target<'_>, sql: &str) -> Result<Vec<PgRow>, SourceError> {
        self.request(target, |_| (sql.to_owned(), false)).await
    }

    /// `text` gets the names of the connection's prepared statements, and returns the request and whether it uses one. Only a request
    /// that has not been executed is repeated.
    async fn request(
        &self,
        target: Target<'_>,
        text: impl Fn(&mut HashSet<String>) -> (String, bool),
    ) -> Result<Vec<PgRow>, SourceError> {
        let started = Instant::now();
        loop {
            let mut connection = self.acquire(target).await?;
            let (was_idle, (sql, is_prepared)) =
                (connection.opened_at < started, text(&mut connection.prepared));
            let rows = sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(&mut connection.driver);
            let rows = timeout(STATEMENT_TIMEOUT, rows)
                .await
                .map_err(|_| timed_out("a statement", STATEMENT_TIMEOUT))?;
            let code = rows.as_ref().err().map(code).unwrap_or_default();
            // A new connection can cure an error, for example after a failover. A broken tenant must not cost the others theirs.
            let is_tenants_error =
                self.is_shared && matches!(&*code, "3F000" | "42P01" | "42501" | "42703" | "55P03");
            if (rows.is_ok() || is_tenants_error && !is_prepared) && connection.permit.is_some() {
                self.idle.lock().push_back(connection);
            } else {
                Box::pin(connection.close()).await;
            }
            match &*code {
                "26000" | "42P05" if is_prepared => self.is_behind_pooler.store(true, Ordering::Relaxed),
                // The server's idle_session_timeout has ended the session.
                "57P05" if was_idle => {}
                _ => return Ok(rows?),
            }
        }
    }

    async fn acquire(&self, target: Target<'_>) -> Result<Connection, SourceError> {
        let (permit, idle) = {
            let mut idle = self.idle.lock();
            let own = idle.iter().position(|connection| connection.reaches(target));
            let permit = own.is_none().then(|| Arc::clone(&self.permits).try_acquire_owned().ok()).flatten();
            let least_busy = (0..idle.len()).min_by_key(|index| idle[*index].had_row_at);
            let index = own.or(least_busy.filter(|_| permit.is_none()));
            (permit, index.and_then(|index| idle.remove(index)))
        };
        let permit = match idle {
            Some(own) if own.reaches(target) && own.opened_at.elapsed() < MAX_CONNECTION_AGE => {
                return Ok(Connection { had_row_at: target.had_row_at, ..own });
            }
            Some(replaced) => Box::pin(replaced.close()).await,
            None => permit,
        };
        let url = self.url.for_new_connection()?;
        let options = target.database.into_iter().fold(url.options.clone(), PgConnectOptions::database);
        let driver = timeout(CONNECT_TIMEOUT, (url.login.connect)(options)).await;
        let driver = driver.map_err(|_| timed_out("connecting", CONNECT_TIMEOUT))?;
        // Under a limit of connections, the first tenants must not keep theirs while the others get none.
        if driver.as_ref().is_err_and(|error| code(error) == TOO_MANY_CONNECTIONS) {
            self.close().await;
        }
        Ok(Connection {
            driver: driver?,
            database: target.database.map(str::to_owned),
            had_row_at: target.had_row_at,
            opened_at: Instant::now(),
            prepared: HashSet::new(),
            permit,
        })
    }

    pub(super) fn is_connected(&self, target: Target<'_>) -> bool {
        self.idle.lock().iter().any(|connection| connection.reaches(target))
    }

    /// Closes the idle connections.
    pub(super) async fn close(&self) {
        let idle = std::mem::take(&mut *self.idle.lock());
        join_all(idle.into_iter().map(Connection::close)).await;
    }

    /// Drops the idle connections to one database.
    pub(super) fn disconnect(&self, target: Target<'_>) {
        self.idle.lock().retain(|connection| !connection.reaches(target));
    }
}
