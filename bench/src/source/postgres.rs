//! The server, the baseline and the backlog of a source on PostgreSQL.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::postgres::{Options, Postgres, until_true};
use outbox_tests::process::wait_until;
use sqlx::{AssertSqlSafe, Connection, PgConnection};

use crate::workload::Workload;

/// The line that `pg_recvlogical` prints once it is ready.
pub(crate) const LOG_READER_STARTED_MESSAGE: &str = "streaming initiated";

/// Returns a row until the server has sent its whole WAL to the log reader.
pub(super) const UNSENT_WAL: &str =
    "SELECT WHERE NOT EXISTS (SELECT FROM pg_stat_replication WHERE sent_lsn >= pg_current_wal_flush_lsn())";

/// The log reader's table has the same name as the relay's, so that both get the same statements.
const LOG_READER_TABLE: &str = "
CREATE TABLE outbox_tasks (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(), queue text, aggregate_type text NOT NULL,
  aggregate_id text NOT NULL, payload json);
CREATE PUBLICATION events FOR TABLE outbox_tasks;
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots";

const CREATE_SLOT: &str = "SELECT pg_create_logical_replication_slot('events', 'pgoutput')";

const LOG_READER_OPTIONS: &str = "--start --slot=events --no-loop --verbose --fsync-interval=0 \
                                  --option=proto_version=1 --option=publication_names=events";

/// Every payload contains this text once.
const PAYLOAD_MARKER: &str = r#""pad":"#;

pub(super) fn start_server(wal_level: &str, fsync: bool) -> Result<Box<Postgres>> {
    // Autovacuum would add the work for an earlier run's database to the current run.
    let settings = vec![format!("wal_level={wal_level}"), format!("fsync={fsync}"), "autovacuum=off".into()];
    Ok(Box::new(Postgres::start(Options { settings, ..Options::installed()? })?))
}

pub(super) async fn version(server: &Postgres) -> Result<String> {
    let sql =
        "SELECT 'PostgreSQL ' || split_part(current_setting('server_version'), ' ', 1) || ' as a source'";
    Ok(sqlx::query_scalar(sql).fetch_one(&mut PgConnection::connect(&server.url("postgres")).await?).await?)
}

pub(super) async fn postmaster_pid(db: &mut PgConnection) -> Result<i32> {
    let sql = r"SELECT split_part(pg_read_file('postmaster.pid'), E'\n', 1)::int";
    Ok(sqlx::query_scalar(sql).fetch_one(db).await?)
}

/// Creates the log reader's table and slot, and returns its program and arguments.
pub(super) async fn prepare_log_reader(
    db: &mut PgConnection,
    url: &str,
    output: &Path,
) -> Result<(PathBuf, Vec<String>)> {
    until_true(db, "NOT EXISTS (SELECT FROM pg_replication_slots WHERE active)").await?;
    sqlx::raw_sql(LOG_READER_TABLE).execute(&mut *db).await?;
    sqlx::raw_sql(CREATE_SLOT).execute(db).await?;
    let mut arguments = vec![format!("--dbname={url}"), format!("--file={}", output.display())];
    arguments.extend(LOG_READER_OPTIONS.split(' ').map(str::to_owned));
    Ok((Options::installed()?.bin.join("pg_recvlogical"), arguments))
}

/// Waits until the log reader has written exactly `count` events to `output`.
pub(super) fn wait_for_logged_events(output: &Path, count: u32) -> Result<()> {
    let logged =
        || String::from_utf8_lossy(&fs::read(output).unwrap_or_default()).matches(PAYLOAD_MARKER).count();
    wait_until("the log reader", HANG_TIMEOUT, || logged() == count as usize)
        .with_context(|| format!("the log reader has {} of {count} events", logged()))
}

/// Commits each event by itself, because a log reader's cost depends on the number of transactions.
pub(super) async fn fill(db: &mut PgConnection, work: &Workload) -> Result<()> {
    let (rows, keys, pad) = (work.rows, work.keys, work.pad());
    let sql = format!(
        r#"DO $$ BEGIN FOR n IN 1..{rows} LOOP
          INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload)
          VALUES ('Order', n::bigint * 7919 % {keys}, format('{{"n":%s,"pad":"%s"}}', n, repeat('x', {pad}))::json);
          IF n < {rows} THEN SET LOCAL synchronous_commit = off; COMMIT; END IF;
        END LOOP; END $$"#
    );
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(db).await?;
    Ok(())
}

/// Uses a new connection, so that the work counts as the server's.
pub(super) async fn vacuum(url: &str) -> Result<()> {
    sqlx::raw_sql("VACUUM outbox_tasks").execute(&mut PgConnection::connect(url).await?).await?;
    Ok(())
}
