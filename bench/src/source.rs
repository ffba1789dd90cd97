//! Creates and observes the application's MySQL or MariaDB database for the `--mysql` option.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::mysql::{Flavor, MySql, execute, number};
use sqlx::{Connection, MySqlConnection};
use tokio::time::sleep;

use crate::cost::CpuTimes;
use crate::engine::Engine;
use crate::workload::Workload;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// InnoDB starts its background work once a second, so a shorter interval could miss it.
const IDLE_INTERVAL: Duration = Duration::from_millis(1_100);
const MAX_IDLE_CPU_SECONDS: f64 = 0.03;

const FILL_BATCH_SIZE: usize = 1_000;

/// The table of `mysql-poller`. It has the same name as the relay's, so that both get the same statements.
const TEXTBOOK_TABLE: &str = "
CREATE TABLE outbox_tasks (
  seq BIGINT AUTO_INCREMENT PRIMARY KEY, id CHAR(36) NOT NULL DEFAULT (UUID()) UNIQUE, queue VARCHAR(128),
  aggregate_type VARCHAR(255) NOT NULL, aggregate_id VARCHAR(255) NOT NULL, payload LONGBLOB,
  status VARCHAR(16) NOT NULL DEFAULT 'PENDING', created_at DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
  KEY (status, seq))";

/// Starts a server, and restores the defaults that the tests change to save memory and disk space.
pub(crate) fn start_server() -> Result<MySql> {
    MySql::start(match Flavor::selected() {
        Flavor::MariaDb => &["--innodb-log-file-size=96M"],
        Flavor::MySql(_) => &["--innodb-redo-log-capacity=100M", "--performance-schema=ON"],
    })
}

/// Names the databases of a benchmark, for the title of its report.
pub(crate) async fn title(server: Option<&MySql>, engine: Engine) -> Result<String> {
    let Some(server) = server else { return Ok(format!("{engine:?}")) };
    let sql = "SELECT substring_index(version(), '-', 1)";
    let version: String = sqlx::query_scalar(sql).fetch_one(&mut server.connect("mysql").await?).await?;
    let name = if *server.flavor() == Flavor::MariaDb { "MariaDB" } else { "MySQL" };
    Ok(format!("{name} {version} with a {engine:?} store"))
}

/// Returns the path of `mysql-poller`, which must be in the same directory as this executable.
pub(crate) fn poller() -> Result<PathBuf> {
    let path = std::env::current_exe()?.with_file_name("mysql-poller");
    ensure!(path.exists(), "build the textbook loop first: cargo build --release -p outbox-bench");
    Ok(path)
}

/// The database of one run, with a connection whose work is not counted.
pub(crate) struct Source {
    pub(crate) url: String,
    db: MySqlConnection,
    /// The query for the operating system's id of a connection's thread.
    thread_query: &'static str,
    server_pid: i32,
    own_thread: i64,
    application_threads: Vec<i64>,
}

impl Source {
    /// Creates a database without tables.
    pub(crate) async fn create(server: &MySql) -> Result<Self> {
        let name = server.create_database().await?;
        let mut db = server.connect(&name).await?;
        let thread_query = match server.flavor() {
            Flavor::MariaDb => "SELECT tid FROM information_schema.processlist WHERE id = connection_id()",
            Flavor::MySql(_) => {
                "SELECT CAST(thread_os_id AS SIGNED) FROM performance_schema.threads \
                 WHERE processlist_id = connection_id()"
            }
        };
        Ok(Self {
            // Only MySQL offers TLS by default, which would make the two servers' figures incomparable.
            url: format!("{}?ssl-mode=disabled", server.url(&name)),
            own_thread: number(&mut db, thread_query).await?,
            db,
            thread_query,
            server_pid: server.pid()?.as_raw_pid(),
            application_threads: Vec::new(),
        })
    }

    /// Returns the table to append to the relay's configuration.
    pub(crate) fn config_text(&self) -> String {
        format!("[source]\nurl = \"{}\"\n", self.url)
    }

    pub(crate) async fn create_textbook_table(&mut self) -> Result<()> {
        execute(&mut self.db, TEXTBOOK_TABLE).await
    }

    /// Opens a connection whose CPU time counts as the application's.
    pub(crate) async fn connect_application(&mut self) -> Result<MySqlConnection> {
        let mut db = MySqlConnection::connect(&self.url).await?;
        self.application_threads.push(number(&mut db, self.thread_query).await?);
        Ok(db)
    }

    /// Inserts the workload's events, and waits until the server has written them.
    pub(crate) async fn fill(&mut self, work: &Workload) -> Result<()> {
        let numbers: Vec<_> = (1..=u64::from(work.rows)).collect();
        let pad = "x".repeat(work.pad() as usize);
        for batch in numbers.chunks(FILL_BATCH_SIZE) {
            let row =
                |n| format!(r#"('Order', {}, '{{"n":{n},"pad":"{pad}"}}')"#, n * 7919 % u64::from(work.keys));
            let rows = batch.iter().copied().map(row).collect::<Vec<_>>().join(",");
            let sql =
                format!("INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) VALUES {rows}");
            execute(&mut self.db, &sql).await?;
        }
        execute(&mut self.db, "ANALYZE TABLE outbox_tasks").await?;
        self.wait_until_idle().await
    }

    /// Waits until every row is deleted. Calls `check` between polls, and stops if it fails.
    pub(crate) async fn wait_until_empty(&mut self, mut check: impl FnMut() -> Result<()>) -> Result<()> {
        // The newest row is deleted last, so this reads one index entry and does not slow the drain.
        let sql = "SELECT seq FROM outbox_tasks ORDER BY seq DESC LIMIT 1";
        while sqlx::query(sql).fetch_optional(&mut self.db).await?.is_some() {
            check()?;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until InnoDB has purged the deleted rows and written the changed pages.
    pub(crate) async fn wait_until_idle(&self) -> Result<()> {
        let start = Instant::now();
        loop {
            let before = self.server_cpu();
            sleep(IDLE_INTERVAL).await;
            if self.server_cpu().seconds_since(&before).is_none_or(|used| used < MAX_IDLE_CPU_SECONDS) {
                return Ok(());
            }
            ensure!(start.elapsed() < HANG_TIMEOUT, "MySQL was still busy after {HANG_TIMEOUT:?}");
        }
    }

    /// Returns the CPU times of the application's connections.
    pub(crate) fn application_cpu(&self) -> CpuTimes {
        CpuTimes::read(&[self.server_pid]).filter(|thread| self.application_threads.contains(&thread))
    }

    /// Returns the CPU times of the server's other threads, including those in the background.
    pub(crate) fn server_cpu(&self) -> CpuTimes {
        let is_counted = |thread| thread != self.own_thread && !self.application_threads.contains(&thread);
        CpuTimes::read(&[self.server_pid]).filter(is_counted)
    }
}
