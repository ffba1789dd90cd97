//! The kinds of sources, and an application's access to each of them.

use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use outbox_sinks::scripted::Delivery;
use outbox_tests::fixture::Engine;
use outbox_tests::mysql::{self, MySql};
use outbox_tests::{is_long_run, postgres};
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, PgConnection, SqliteConnection};

use super::servers::Server;
use super::setup::header;

/// The columns of a row, each with a SQL expression.
pub(crate) type Columns<'a> = &'a [(&'a str, &'a str)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One database on a MySQL server.
    MySql,
    /// A pattern that matches databases on a MySQL server.
    MySqlDatabases,
    /// A pattern that matches SQLite files.
    Files,
    /// One schema on a PostgreSQL server.
    Postgres,
    /// A pattern that matches databases on a PostgreSQL server.
    PostgresDatabases,
    /// A pattern that matches schemas in one PostgreSQL database.
    PostgresSchemas,
}

impl Kind {
    /// Selects the SQL for this kind's engine.
    pub(crate) fn dialect<T>(self, mysql: T, sqlite: T, postgres: T) -> T {
        match self {
            Self::MySql | Self::MySqlDatabases => mysql,
            Self::Files => sqlite,
            Self::Postgres | Self::PostgresDatabases | Self::PostgresSchemas => postgres,
        }
    }

    pub(crate) fn is_postgres(self) -> bool {
        self.dialect(false, false, true)
    }

    pub(crate) fn is_pattern(self) -> bool {
        !matches!(self, Self::MySql | Self::Postgres)
    }

    pub(crate) fn shared_server(self) -> &'static dyn Server {
        if self.is_postgres() { postgres::shared() } else { mysql::shared() }
    }

    pub(crate) fn start_server(self) -> Result<Box<dyn Server>> {
        Ok(if self.is_postgres() {
            Box::new(postgres::start_installed())
        } else {
            Box::new(MySql::start(&[])?)
        })
    }

    /// Returns the column that delays an event by an hour.
    pub(crate) fn in_an_hour(self) -> (&'static str, &'static str) {
        self.dialect(
            ("delay_seconds", "3600"),
            ("available_at", "(unixepoch() + 3600) * 1000"),
            ("available_at", "now() + interval '1 hour'"),
        )
    }

    /// Returns an expression for `count` repetitions of `bytes`.
    pub(crate) fn bytes(self, bytes: &[u8], count: usize) -> String {
        let hex = hex::encode(bytes);
        self.dialect(
            format!("UNHEX(REPEAT('{hex}', {count}))"),
            format!("unhex(replace(hex(zeroblob({count})), '00', '{hex}'))"),
            format!("decode(repeat('{hex}', {count}), 'hex')"),
        )
    }

    /// Returns the name of the column that accepts any payload.
    pub(crate) fn payload_column(self) -> &'static str {
        self.dialect("payload", "payload", "payload_bytes")
    }

    /// Returns the clause with which an `INSERT` can set `seq`.
    pub(crate) fn overriding_seq(self) -> &'static str {
        self.dialect("", "", "OVERRIDING SYSTEM VALUE")
    }

    /// Returns the statement for a row with the key `Order/1` and the payload `{}`, unless `columns` replaces them.
    ///
    /// The name `payload` stands for [`Self::payload_column`], and `json` for the column `payload` on every engine.
    pub(crate) fn insert(self, columns: Columns<'_>) -> String {
        let has = |column| columns.iter().any(|&(name, _)| name == column);
        let payload = if has("json") { "NULL" } else { "'{}'" };
        let defaults = [("aggregate_type", "'Order'"), ("aggregate_id", "'1'"), ("payload", payload)];
        let unset = defaults.iter().filter(|(default, _)| !has(default));
        let resolve = |&(name, value)| match name {
            "payload" => (self.payload_column(), value),
            "json" => ("payload", value),
            _ => (name, value),
        };
        let (names, values): (Vec<&str>, Vec<&str>) = columns.iter().chain(unset).map(resolve).unzip();
        format!("INSERT INTO outbox_tasks ({}) VALUES ({})", names.join(", "), values.join(", "))
    }
}

/// Returns `usual`, or in a long run each of its kinds and `more` with both stores.
fn cases(usual: &[(Kind, Engine)], more: &[Kind]) -> Vec<(Kind, Engine)> {
    if !is_long_run() {
        return usual.to_vec();
    }
    let kinds = usual.iter().map(|(kind, _)| kind).chain(more);
    kinds.flat_map(|&kind| [(kind, Engine::Postgres), (kind, Engine::Sqlite)]).collect()
}

const USUAL_PATTERNS: &[(Kind, Engine)] = &[
    (Kind::MySqlDatabases, Engine::Postgres),
    (Kind::Files, Engine::Sqlite),
    (Kind::PostgresSchemas, Engine::Sqlite),
];

/// Returns a pattern on each engine with one store. A long run has all patterns with both stores.
pub(crate) fn patterns() -> Vec<(Kind, Engine)> {
    cases(USUAL_PATTERNS, &[Kind::PostgresDatabases])
}

/// Works like [`patterns`], but always has both of PostgreSQL's.
pub(crate) fn all_patterns() -> Vec<(Kind, Engine)> {
    cases(&[USUAL_PATTERNS, &[(Kind::PostgresDatabases, Engine::Sqlite)]].concat(), &[])
}

/// Returns the single sources and the [`patterns`].
pub(crate) fn all_kinds() -> Vec<(Kind, Engine)> {
    let mysql = vec![(Kind::MySql, Engine::Postgres), (Kind::MySql, Engine::Sqlite)];
    [mysql, cases(&[(Kind::Postgres, Engine::Postgres)], &[]), patterns()].concat()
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
    Postgres(PgConnection),
}

impl Session {
    pub(crate) async fn open(url: &str) -> Result<Self> {
        if url.starts_with("mysql:") {
            return Ok(Self::MySql(MySqlConnection::connect(&format!("{url}?ssl-mode=disabled")).await?));
        }
        if url.starts_with("postgres:") {
            return Ok(Self::Postgres(PgConnection::connect(url).await?));
        }
        let mut session = Self::Sqlite(SqliteConnection::connect(url).await?);
        session.execute("PRAGMA busy_timeout = 120000; PRAGMA synchronous = OFF").await?;
        Ok(session)
    }

    pub(crate) fn mysql(&mut self) -> &mut MySqlConnection {
        let Self::MySql(connection) = self else { panic!("the source is not on MySQL") };
        connection
    }

    /// Runs any number of statements.
    pub(crate) async fn execute(&mut self, sql: &str) -> Result<()> {
        let statements = sqlx::raw_sql(AssertSqlSafe(sql.to_owned()));
        let outcome = match self {
            // MySQL rejects an empty query.
            _ if sql.is_empty() => Ok(()),
            Self::MySql(connection) => statements.execute(connection).await.map(drop),
            Self::Sqlite(connection) => statements.execute(connection).await.map(drop),
            Self::Postgres(connection) => statements.execute(connection).await.map(drop),
        };
        outcome.with_context(|| format!("{sql:.300}"))
    }

    pub(crate) async fn number(&mut self, sql: &str) -> Result<i64> {
        let query = AssertSqlSafe(sql.to_owned());
        let number = match self {
            Self::MySql(connection) => sqlx::query_scalar(query).fetch_one(connection).await,
            Self::Sqlite(connection) => sqlx::query_scalar(query).fetch_one(connection).await,
            Self::Postgres(connection) => sqlx::query_scalar(query).fetch_one(connection).await,
        };
        number.with_context(|| sql.to_owned())
    }

    /// Closes the connection, and with it a SQLite file.
    pub(crate) async fn close(self) -> Result<()> {
        match self {
            Self::MySql(connection) => Ok(connection.close().await?),
            Self::Sqlite(connection) => Ok(connection.close().await?),
            Self::Postgres(connection) => Ok(connection.close().await?),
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
        if !matches!(self.session, Session::Sqlite(_)) {
            return Ok(false);
        }
        let probe = self.session.execute("PRAGMA busy_timeout = 200; BEGIN EXCLUSIVE; ROLLBACK").await;
        self.session.execute("PRAGMA busy_timeout = 120000").await?;
        Ok(probe.is_err())
    }
}
