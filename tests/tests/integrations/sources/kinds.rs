//! The kinds of sources, and an application's access to each of them.

use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use outbox_sinks::scripted::Delivery;
use outbox_tests::fixture::Engine;
use outbox_tests::{is_long_run, mysql};
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, SqliteConnection};

use super::setup::header;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One database on a MySQL server.
    Single,
    /// A pattern that matches databases on a MySQL server.
    Databases,
    /// A pattern that matches SQLite files.
    Files,
}

impl Kind {
    /// Selects the SQL for this kind's engine.
    pub(crate) fn dialect<T>(self, mysql: T, sqlite: T) -> T {
        if self == Self::Files { sqlite } else { mysql }
    }

    /// Returns the column that delays an event by an hour.
    pub(crate) fn in_an_hour(self) -> (&'static str, &'static str) {
        self.dialect(("delay_seconds", "3600"), ("available_at", "(unixepoch() + 3600) * 1000"))
    }

    /// Returns an expression that repeats a string literal.
    pub(crate) fn repeat(self, literal: &str, count: usize) -> String {
        self.dialect(
            format!("REPEAT({literal}, {count})"),
            format!("replace(hex(zeroblob({count})), '00', {literal})"),
        )
    }
}

/// Returns each kind of pattern with one store. A long run adds the other store.
pub(crate) fn patterns() -> Vec<(Kind, Engine)> {
    let mut cases = vec![(Kind::Databases, Engine::Postgres), (Kind::Files, Engine::Sqlite)];
    if is_long_run() {
        cases.extend([(Kind::Databases, Engine::Sqlite), (Kind::Files, Engine::Postgres)]);
    }
    cases
}

/// Returns a single source with both stores, and the [`patterns`].
pub(crate) fn all_kinds() -> Vec<(Kind, Engine)> {
    [vec![(Kind::Single, Engine::Postgres), (Kind::Single, Engine::Sqlite)], patterns()].concat()
}

/// Runs a test on all of `cases` at once.
pub(crate) async fn on_each(
    cases: impl IntoIterator<Item = (Kind, Engine)>,
    test: impl AsyncFn(Kind, Engine) -> Result<()>,
) -> Result<()> {
    let run = async |(kind, engine)| {
        Box::pin(test(kind, engine)).await.with_context(|| format!("{kind:?} with a store on {engine:?}"))
    };
    try_join_all(cases.into_iter().map(run)).await.map(drop)
}

/// An application's connection to a source.
pub(crate) enum Session {
    MySql(MySqlConnection),
    Sqlite(SqliteConnection),
}

impl Session {
    pub(crate) async fn open(url: &str) -> Result<Self> {
        if url.starts_with("mysql:") {
            return Ok(Self::MySql(MySqlConnection::connect(&format!("{url}?ssl-mode=disabled")).await?));
        }
        let mut session = Self::Sqlite(SqliteConnection::connect(url).await?);
        session.execute("PRAGMA busy_timeout = 120000; PRAGMA synchronous = OFF").await?;
        Ok(session)
    }

    /// Runs any number of statements.
    pub(crate) async fn execute(&mut self, sql: &str) -> Result<()> {
        match self {
            // MySQL rejects an empty query.
            _ if sql.is_empty() => Ok(()),
            Self::MySql(connection) => mysql::execute(connection, sql).await,
            Self::Sqlite(connection) => {
                let statements = sqlx::raw_sql(AssertSqlSafe(sql.to_owned()));
                statements.execute(connection).await.map(drop).with_context(|| format!("{sql:.300}"))
            }
        }
    }

    pub(crate) async fn number(&mut self, sql: &str) -> Result<i64> {
        match self {
            Self::MySql(connection) => mysql::number(connection, sql).await,
            Self::Sqlite(connection) => {
                Ok(sqlx::query_scalar(AssertSqlSafe(sql.to_owned())).fetch_one(connection).await?)
            }
        }
    }

    /// Closes the connection, and with it a SQLite file.
    pub(crate) async fn close(self) -> Result<()> {
        match self {
            Self::MySql(connection) => Ok(connection.close().await?),
            Self::Sqlite(connection) => Ok(connection.close().await?),
        }
    }
}

/// A single source or one tenant.
pub(crate) struct Source {
    /// The tenant's name. A single source has none.
    pub(crate) tenant: Option<String>,
    pub(crate) url: String,
    pub(crate) session: Session,
}

impl Source {
    pub(crate) fn name(&self) -> &str {
        self.tenant.as_deref().unwrap_or_default()
    }

    /// Returns the `aggregate_id` of the event for a row that has this one.
    pub(crate) fn key(&self, aggregate_id: &str) -> String {
        self.tenant.as_ref().map_or_else(|| aggregate_id.to_owned(), |name| format!("{name}/{aggregate_id}"))
    }

    /// Returns a condition for the events in the store that came from this source.
    pub(crate) fn in_store(&self) -> String {
        format!("aggregate_id LIKE '{}'", self.key("%"))
    }

    pub(crate) fn has_sent(&self, delivery: &Delivery) -> bool {
        header(delivery, "x-outbox-source") == self.tenant.as_deref()
    }

    /// Counts the rows that match `condition`.
    pub(crate) async fn rows(&mut self, condition: &str) -> Result<i64> {
        self.session.number(&format!("SELECT count(*) FROM outbox_tasks WHERE {condition}")).await
    }

    /// Returns whether this relay was the last to take the lease.
    pub(crate) async fn is_leased_by(&mut self, relay: &str) -> Result<bool> {
        let count = format!("SELECT count(*) FROM outbox_reader WHERE holder LIKE '%{relay}%'");
        Ok(self.session.number(&count).await? == 1)
    }

    /// Ends the lease, so that the next reader waits neither for a dead one nor for another store.
    pub(crate) async fn expire_lease(&mut self) -> Result<()> {
        self.session.execute("UPDATE outbox_reader SET holder = NULL").await
    }

    /// Returns whether another process keeps the application from writing to a SQLite file.
    pub(crate) async fn is_file_locked(&mut self) -> Result<bool> {
        if matches!(self.session, Session::MySql(_)) {
            return Ok(false);
        }
        let probe = self.session.execute("PRAGMA busy_timeout = 200; BEGIN EXCLUSIVE; ROLLBACK").await;
        self.session.execute("PRAGMA busy_timeout = 120000").await?;
        Ok(probe.is_err())
    }
}
