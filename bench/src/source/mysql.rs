//! The server, the baseline and the backlog of a source on MySQL or MariaDB.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use outbox_tests::mysql::{Flavor, MySql, execute};
use sqlx::MySqlConnection;

use crate::workload::Workload;

const FILL_BATCH_SIZE: usize = 1_000;

/// The table of `mysql-poller`. It has the same name as the relay's, so that both get the same statements.
const TEXTBOOK_TABLE: &str = "
CREATE TABLE outbox_tasks (
  seq BIGINT AUTO_INCREMENT PRIMARY KEY, id CHAR(36) NOT NULL DEFAULT (UUID()) UNIQUE, queue VARCHAR(128),
  aggregate_type VARCHAR(255) NOT NULL, aggregate_id VARCHAR(255) NOT NULL, payload LONGBLOB,
  status VARCHAR(16) NOT NULL DEFAULT 'PENDING', created_at DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
  KEY (status, seq))";

/// Starts a server, and restores the defaults that the tests change to save memory and disk space.
pub(super) fn start_server() -> Result<MySql> {
    MySql::start(match Flavor::selected() {
        Flavor::MariaDb => &["--innodb-log-file-size=96M"],
        Flavor::MySql(_) => &["--innodb-redo-log-capacity=100M", "--performance-schema=ON"],
    })
}

pub(super) async fn version(server: &MySql) -> Result<String> {
    let sql = "SELECT substring_index(version(), '-', 1)";
    let version: String = sqlx::query_scalar(sql).fetch_one(&mut server.connect("mysql").await?).await?;
    let name = if *server.flavor() == Flavor::MariaDb { "MariaDB" } else { "MySQL" };
    Ok(format!("{name} {version}"))
}

/// Returns the query for the operating system's id of a connection's thread.
pub(super) fn thread_query(server: &MySql) -> &'static str {
    match server.flavor() {
        Flavor::MariaDb => "SELECT tid FROM information_schema.processlist WHERE id = connection_id()",
        Flavor::MySql(_) => {
            "SELECT CAST(thread_os_id AS SIGNED) FROM performance_schema.threads \
             WHERE processlist_id = connection_id()"
        }
    }
}

/// Creates the table of `mysql-poller`, and returns that program's path.
pub(super) async fn prepare_poller(db: &mut MySqlConnection) -> Result<PathBuf> {
    execute(db, TEXTBOOK_TABLE).await?;
    let path = std::env::current_exe()?.with_file_name("mysql-poller");
    ensure!(path.exists(), "build the textbook loop first: cargo build --release -p outbox-bench");
    Ok(path)
}

pub(super) async fn fill(db: &mut MySqlConnection, work: &Workload) -> Result<()> {
    let numbers: Vec<_> = (1..=u64::from(work.rows)).collect();
    let pad = "x".repeat(work.pad() as usize);
    for batch in numbers.chunks(FILL_BATCH_SIZE) {
        let row =
            |n| format!(r#"('Order', {}, '{{"n":{n},"pad":"{pad}"}}')"#, n * 7919 % u64::from(work.keys));
        let rows = batch.iter().copied().map(row).collect::<Vec<_>>().join(",");
        let sql = format!("INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) VALUES {rows}");
        execute(db, &sql).await?;
    }
    execute(db, "ANALYZE TABLE outbox_tasks").await
}
