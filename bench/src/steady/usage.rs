//! Reads the CPU times, transactions, WAL and delays of a run from the kernel and the database.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use sqlx::{AssertSqlSafe, Connection, PgConnection, SqliteConnection};

use super::application::SESSION_NAME;
use crate::cost::CpuTimes;
use crate::engine::{Engine, open_sqlite};
use crate::producers::Writer;
use crate::program::Program;
use crate::source::Source;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The position of `iChange`, which counts commits, in SQLite's `-shm` file.
const COMMIT_COUNTER_OFFSET: u64 = 8;

const POSTGRES_COUNTERS: &str = "
SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint, (pg_current_wal_insert_lsn() - '0/0')::bigint,
  coalesce(array_agg(pid) FILTER (WHERE application_name <> $1), '{}'),
  coalesce(array_agg(pid) FILTER (WHERE application_name = $1), '{}')
FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()";

/// Observes a run through a connection of its own, whose work is not counted.
pub(super) struct Probe {
    database: Observed,
    pub(super) source: Option<Source>,
    table: &'static str,
    processes: Vec<u32>,
}

enum Observed {
    Postgres(PgConnection),
    /// The `-shm` file stays open for the whole run, because closing it releases this process's SQLite locks.
    Sqlite(SqliteConnection, File),
}

/// The totals at one moment.
pub(super) struct Counters {
    at: Instant,
    processes: CpuTimes,
    backends: CpuTimes,
    application_backends: CpuTimes,
    source: Option<CpuTimes>,
    transactions: i64,
    wal_bytes: i64,
}

/// The difference between two [`Counters`]. Times are in seconds.
pub(super) struct Usage {
    pub(super) elapsed: f64,
    pub(super) process_cpu: Option<f64>,
    /// The CPU time of the processes' PostgreSQL backends.
    pub(super) database_cpu: Option<f64>,
    /// The CPU time of the application's PostgreSQL backends or MySQL threads.
    pub(super) insert_cpu: Option<f64>,
    /// The CPU time of all other threads or processes of the source's server.
    pub(super) source_cpu: Option<f64>,
    /// Write transactions, including the application's.
    pub(super) transactions: f64,
    /// Includes the application's WAL, and on SQLite also the checkpoints.
    pub(super) wal_bytes: f64,
}

impl Probe {
    pub(super) async fn connect(
        engine: Engine,
        url: &str,
        source: Option<Source>,
        program: Program<'_>,
        processes: Vec<u32>,
    ) -> Result<Self> {
        let database = match engine {
            Engine::Postgres => Observed::Postgres(PgConnection::connect(url).await?),
            Engine::Sqlite => {
                let path = url.trim_start_matches("sqlite://");
                let mut db = open_sqlite(url).await?;
                // A source's baselines leave the store empty, and only a read creates the `-shm` file.
                sqlx::raw_sql("SELECT 1 FROM sqlite_schema").execute(&mut db).await?;
                Observed::Sqlite(db, File::open(format!("{path}-shm"))?)
            }
        };
        Ok(Self { database, source, table: table_and_settled_at(program).0, processes })
    }

    pub(super) async fn counters(&mut self) -> Result<Counters> {
        let (transactions, wal_bytes, backends, application): (_, _, Vec<i32>, Vec<i32>) =
            match &mut self.database {
                Observed::Postgres(db) => {
                    sqlx::query_as(POSTGRES_COUNTERS).bind(SESSION_NAME).fetch_one(db).await?
                }
                Observed::Sqlite(_, shared_memory) => {
                    let mut commits = [0; 4];
                    shared_memory.read_exact_at(&mut commits, COMMIT_COUNTER_OFFSET)?;
                    let writers = self.processes.iter().copied().chain([std::process::id()]);
                    let written = writers.map(written_bytes).sum::<Result<i64>>()?;
                    (i64::from(u32::from_ne_bytes(commits)), written, Vec::new(), Vec::new())
                }
            };
        Ok(Counters {
            at: Instant::now(),
            processes: CpuTimes::read(&self.processes),
            backends: CpuTimes::read(&backends),
            application_backends: self
                .source
                .as_ref()
                .map_or_else(|| CpuTimes::read(&application), Source::application_cpu),
            source: self.source.as_ref().map(Source::server_cpu).transpose()?,
            transactions,
            wal_bytes,
        })
    }

    pub(super) async fn wait_until_settled(&mut self) -> Result<()> {
        let sql = format!("SELECT 1 FROM {} WHERE status <> 'PUBLISHED' LIMIT 1", self.table);
        let start = Instant::now();
        let check_timeout = || {
            ensure!(start.elapsed() < HANG_TIMEOUT, "events were not delivered within {HANG_TIMEOUT:?}");
            Ok(())
        };
        if let Some(source) = &mut self.source {
            return source.wait_until_finished(check_timeout).await;
        }
        while match &mut self.database {
            Observed::Postgres(db) => sqlx::query(AssertSqlSafe(&*sql)).fetch_optional(db).await?.is_some(),
            Observed::Sqlite(db, _) => sqlx::query(AssertSqlSafe(&*sql)).fetch_optional(db).await?.is_some(),
        } {
            check_timeout()?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

fn table_and_settled_at(program: Program<'_>) -> (&'static str, &'static str) {
    if matches!(program, Program::Textbook) {
        ("textbook", "updated_at")
    } else {
        ("outbox_tasks", "settled_at")
    }
}

/// Returns the time from the insert to the settle for every delivered event, starting with the newest.
pub(super) async fn delays_ms(engine: Engine, url: &str, program: Program<'_>) -> Result<Vec<f64>> {
    let (table, settled_at) = table_and_settled_at(program);
    let delay = match engine {
        Engine::Postgres => format!("extract(epoch FROM {settled_at} - created_at) * 1000"),
        Engine::Sqlite => format!("{settled_at} - created_at"),
    };
    let query = AssertSqlSafe(format!(
        "SELECT CAST({delay} AS float) FROM {table} WHERE status = 'PUBLISHED' ORDER BY created_at DESC"
    ));
    Ok(match &mut Writer::connect(engine, url).await? {
        Writer::Postgres(db) => sqlx::query_scalar(query).fetch_all(db).await?,
        Writer::Sqlite(db) => sqlx::query_scalar(query).fetch_all(db).await?,
    })
}

impl Counters {
    pub(super) fn since(&self, before: &Self) -> Usage {
        Usage {
            elapsed: (self.at - before.at).as_secs_f64(),
            process_cpu: self.processes.seconds_since(&before.processes),
            database_cpu: self.backends.seconds_since(&before.backends),
            insert_cpu: self.application_backends.seconds_since(&before.application_backends),
            source_cpu: self
                .source
                .as_ref()
                .zip(before.source.as_ref())
                .and_then(|(now, before)| now.seconds_since(before)),
            transactions: (self.transactions - before.transactions) as f64,
            wal_bytes: (self.wal_bytes - before.wal_bytes) as f64,
        }
    }
}

fn written_bytes(pid: u32) -> Result<i64> {
    let counters = fs::read_to_string(format!("/proc/{pid}/io"))?;
    let bytes = counters.lines().find_map(|line| line.strip_prefix("wchar: "));
    Ok(bytes.context("cannot parse /proc/PID/io")?.parse()?)
}
