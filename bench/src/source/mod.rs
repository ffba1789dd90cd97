//! Creates and observes the application's database for the `--source` option.

mod mysql;
mod postgres;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::ValueEnum;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::mysql::{MySql, number};
use outbox_tests::postgres::Postgres;
use sqlx::{Connection, MySqlConnection, PgConnection};
use tempfile::NamedTempFile;
use tokio::time::sleep;

pub(crate) use self::postgres::LOG_READER_STARTED_MESSAGE;
use crate::backlog::NEWEST_UNSETTLED;
use crate::cost::CpuTimes;
use crate::engine::Engine;
use crate::program::Program;
use crate::workload::Workload;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// InnoDB starts its background work once a second, so a shorter interval could miss it.
const IDLE_INTERVAL: Duration = Duration::from_millis(1_100);
const MAX_IDLE_CPU_SECONDS: f64 = 0.03;

/// The newest row is deleted last, so this reads one index entry and does not slow the drain.
const NEWEST_ROW: &str = "SELECT seq FROM outbox_tasks ORDER BY seq DESC LIMIT 1";

/// The engine of the application's database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// MariaDB, or MySQL if `OUTBOX_TEST_MYSQL_BIN` is set.
    Mysql,
    /// PostgreSQL, on another server than the store's.
    Postgres,
}

/// The servers of the application's databases.
pub(crate) enum Servers {
    MySql(Box<MySql>),
    /// Only the log reader pays for `wal_level = logical`.
    Postgres {
        replica: Box<Postgres>,
        logical: Box<Postgres>,
    },
}

impl Servers {
    /// `fsync` applies only to PostgreSQL.
    pub(crate) fn start(kind: Kind, fsync: bool) -> Result<Self> {
        Ok(match kind {
            Kind::Mysql => Self::MySql(Box::new(mysql::start_server()?)),
            Kind::Postgres => Self::Postgres {
                replica: postgres::start_server("replica", fsync)?,
                logical: postgres::start_server("logical", fsync)?,
            },
        })
    }
}

/// Names the databases of a benchmark, for the title of its report.
pub(crate) async fn title(servers: Option<&Servers>, engine: Engine) -> Result<String> {
    let source = match servers {
        None => return Ok(format!("{engine:?}")),
        Some(Servers::MySql(server)) => mysql::version(server).await?,
        Some(Servers::Postgres { replica, .. }) => postgres::version(replica).await?,
    };
    Ok(format!("{source} with a {engine:?} store"))
}

/// A connection to the application's database.
pub(crate) enum Session {
    MySql(MySqlConnection),
    Postgres(PgConnection),
}

impl Session {
    /// Runs a query that returns an integer.
    async fn number(&mut self, sql: &'static str) -> Result<i64> {
        match self {
            Self::MySql(db) => number(db, sql).await,
            Self::Postgres(db) => Ok(sqlx::query_scalar(sql).fetch_one(db).await?),
        }
    }

    async fn has_row(&mut self, sql: &'static str) -> Result<bool> {
        Ok(match self {
            Self::MySql(db) => sqlx::query(sql).fetch_optional(db).await?.is_some(),
            Self::Postgres(db) => sqlx::query(sql).fetch_optional(db).await?.is_some(),
        })
    }
}

/// The database of one run, with a connection whose work is not counted.
pub(crate) struct Source {
    pub(crate) url: String,
    db: Session,
    /// The query for the operating system's id of a connection's thread.
    thread_query: &'static str,
    /// A query that returns a row until the program has finished all events.
    unfinished_query: &'static str,
    server_pid: i32,
    own_thread: i64,
    application_threads: Vec<i64>,
    log_reader_output: Option<NamedTempFile>,
}

impl Source {
    /// Creates a database without tables.
    pub(crate) async fn create(servers: &Servers, program: Program<'_>) -> Result<Self> {
        let (url, mut db, thread_query, server_pid) = match servers {
            Servers::MySql(server) => {
                // Only MySQL offers TLS by default, which would make the two servers' figures incomparable.
                let url = format!("{}?ssl-mode=disabled", server.url(&server.create_database().await?));
                let db = MySqlConnection::connect(&url).await?;
                (url, Session::MySql(db), mysql::thread_query(server), server.pid()?.as_raw_pid())
            }
            Servers::Postgres { replica, logical } => {
                let server = if matches!(program, Program::LogReader) { logical } else { replica };
                let url = server.create_database().await?;
                let mut db = PgConnection::connect(&url).await?;
                let server_pid = postgres::postmaster_pid(&mut db).await?;
                (url, Session::Postgres(db), "SELECT pg_backend_pid()::bigint", server_pid)
            }
        };
        Ok(Self {
            url,
            own_thread: db.number(thread_query).await?,
            db,
            thread_query,
            unfinished_query: match program {
                Program::Outbox(_) | Program::Textbook => NEWEST_ROW,
                Program::Store(_) => NEWEST_UNSETTLED,
                Program::LogReader => postgres::UNSENT_WAL,
            },
            server_pid,
            application_threads: Vec::new(),
            log_reader_output: None,
        })
    }

    /// Returns the table to append to the relay's configuration.
    pub(crate) fn config_text(&self) -> String {
        format!("[source]\nurl = \"{}\"\n", self.url)
    }

    /// Creates the table of the textbook loop on MySQL, or of the log reader on PostgreSQL. Returns that
    /// program's path and arguments.
    pub(crate) async fn prepare_baseline(&mut self) -> Result<(PathBuf, Vec<String>)> {
        match &mut self.db {
            Session::MySql(db) => Ok((mysql::prepare_poller(db).await?, vec![self.url.clone()])),
            Session::Postgres(db) => {
                let output = self.log_reader_output.insert(NamedTempFile::new()?);
                postgres::prepare_log_reader(db, &self.url, output.path()).await
            }
        }
    }

    /// Opens a connection whose CPU time counts as the application's.
    pub(crate) async fn connect_application(&mut self) -> Result<Session> {
        let mut db = match self.db {
            Session::MySql(_) => Session::MySql(MySqlConnection::connect(&self.url).await?),
            Session::Postgres(_) => Session::Postgres(PgConnection::connect(&self.url).await?),
        };
        self.application_threads.push(db.number(self.thread_query).await?);
        Ok(db)
    }

    /// Inserts the workload's events, and waits until the server is idle.
    pub(crate) async fn fill(&mut self, work: &Workload) -> Result<()> {
        match &mut self.db {
            Session::MySql(db) => mysql::fill(db, work).await?,
            Session::Postgres(db) => postgres::fill(db, work).await?,
        }
        self.wait_until_idle().await
    }

    /// Waits until the program has finished all events. Calls `check` between polls, and stops if it fails.
    pub(crate) async fn wait_until_finished(&mut self, mut check: impl FnMut() -> Result<()>) -> Result<()> {
        while self.db.has_row(self.unfinished_query).await? {
            check()?;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// If the run has a log reader, waits until that has received exactly `count` events.
    pub(crate) fn wait_for_logged_events(&self, count: u32) -> Result<()> {
        let Some(output) = &self.log_reader_output else { return Ok(()) };
        postgres::wait_for_logged_events(output.path(), count)
    }

    /// Returns once the server has removed the deleted rows.
    pub(crate) async fn purge(&self) -> Result<()> {
        match self.db {
            Session::MySql(_) => self.wait_until_idle().await,
            Session::Postgres(_) => postgres::vacuum(&self.url).await,
        }
    }

    async fn wait_until_idle(&self) -> Result<()> {
        let start = Instant::now();
        loop {
            let before = self.server_cpu()?;
            sleep(IDLE_INTERVAL).await;
            if self.server_cpu()?.seconds_since(&before).is_none_or(|used| used < MAX_IDLE_CPU_SECONDS) {
                return Ok(());
            }
            ensure!(start.elapsed() < HANG_TIMEOUT, "the source was still busy after {HANG_TIMEOUT:?}");
        }
    }

    /// Returns the CPU times of the application's connections.
    pub(crate) fn application_cpu(&self) -> CpuTimes {
        // Linux also accepts a thread's id in place of its process's.
        CpuTimes::read(&self.application_threads).filter(|thread| self.application_threads.contains(&thread))
    }

    /// Returns the CPU times of the server's other threads or processes, including those in the background.
    pub(crate) fn server_cpu(&self) -> Result<CpuTimes> {
        let is_counted = |thread| thread != self.own_thread && !self.application_threads.contains(&thread);
        match self.db {
            Session::MySql(_) => Ok(CpuTimes::read(&[self.server_pid]).filter(is_counted)),
            Session::Postgres(_) => CpuTimes::total_with_children(self.server_pid, is_counted),
        }
    }
}
