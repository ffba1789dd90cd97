//! Reads the CPU times, transactions, WAL and delays of a run from the kernel and the database.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use sqlx::{AssertSqlSafe, Connection, PgConnection, SqliteConnection};

use super::application::SESSION_NAME;
use super::processes::Program;
use crate::cost::CpuTimes;
use crate::engine::{Engine, open_sqlite};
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
    source: Option<Source>,
    table: &'static str,
    settled_at: &'static str,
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
    mysql: Option<CpuTimes>,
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
    /// The CPU time of MySQL's other threads.
    pub(super) mysql_cpu: Option<f64>,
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
                // `mysql-poller` leaves the store empty, and only a read creates the `-shm` file.
                sqlx::raw_sql("SELECT 1 FROM sqlite_schema").execute(&mut db).await?;
                Observed::Sqlite(db, File::open(format!("{path}-shm"))?)
            }
        };
        let (table, settled_at) = match program {
            Program::Outbox(_) => ("outbox_tasks", "settled_at"),
            Program::Textbook => ("textbook", "updated_at"),
        };
        Ok(Self { database, source, table, settled_at, processes })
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
            mysql: self.source.as_ref().map(Source::server_cpu),
            transactions,
            wal_bytes,
        })
    }

    pub(super) async fn wait_until_settled(&mut self) -> Result<()> {
        let sql = format!("SELECT CAST(1 AS float) FROM {} WHERE status <> 'PUBLISHED' LIMIT 1", self.table);
        let start = Instant::now();
        let check_timeout = || {
            ensure!(start.elapsed() < HANG_TIMEOUT, "events were not delivered within {HANG_TIMEOUT:?}");
            Ok(())
        };
        if let Some(source) = &mut self.source {
            return source.wait_until_empty(check_timeout).await;
        }
        while !self.select(&sql).await?.is_empty() {
            check_timeout()?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the sorted times from the insert to the settle, for the newest `count` events.
    pub(super) async fn latest_delays_ms(&mut self, count: u32) -> Result<Vec<f64>> {
        let Self { table, settled_at, .. } = *self;
        let delay = match self.database {
            Observed::Postgres(_) => format!("extract(epoch FROM {settled_at} - created_at) * 1000"),
            Observed::Sqlite(..) => format!("{settled_at} - created_at"),
        };
        let sql =
            format!("SELECT CAST({delay} AS float) FROM {table} ORDER BY created_at DESC LIMIT {count}");
        let mut delays = self.select(&sql).await?;
        ensure!(
            delays.len() == count as usize,
            "cannot read the delays of deleted events: remove the setting that deletes them"
        );
        delays.sort_by(f64::total_cmp);
        Ok(delays)
    }

    async fn select(&mut self, sql: &str) -> Result<Vec<f64>> {
        Ok(match &mut self.database {
            Observed::Postgres(db) => sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(db).await?,
            Observed::Sqlite(db, _) => sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(db).await?,
        })
    }
}

impl Counters {
    pub(super) fn since(&self, before: &Self) -> Usage {
        Usage {
            elapsed: (self.at - before.at).as_secs_f64(),
            process_cpu: self.processes.seconds_since(&before.processes),
            database_cpu: self.backends.seconds_since(&before.backends),
            insert_cpu: self.application_backends.seconds_since(&before.application_backends),
            mysql_cpu: self
                .mysql
                .as_ref()
                .zip(before.mysql.as_ref())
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
