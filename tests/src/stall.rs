//! Stops a process in the middle of a write transaction, so that a test can kill it exactly there.

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::HANG_TIMEOUT;
use crate::fixture::{Engine, Fixture};
use crate::process::{Relay, wait_until};

/// SQLite writes this much to the WAL before the commit, because it exceeds the page cache.
const SPILL_BYTES: u64 = 32 << 20;

const SLEEPING_SESSIONS: &str =
    "pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'";

/// A trigger that never returns.
#[must_use = "the trigger stays until the process is killed"]
pub struct Stall {
    table: &'static str,
}

impl Stall {
    /// Stalls the transaction that updates a row of `table`, if `condition` holds for the rows `OLD` and `NEW`.
    pub async fn on_update(fixture: &mut Fixture, table: &'static str, condition: &str) -> Result<Self> {
        let trigger = format!("CREATE TRIGGER stall AFTER UPDATE ON {table} FOR EACH ROW WHEN ({condition})");
        match fixture.engine() {
            Engine::Postgres => {
                let function = "CREATE OR REPLACE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql
                                AS 'BEGIN PERFORM pg_sleep(3600); RETURN NULL; END'";
                fixture.execute(function).await?;
                fixture.execute(&format!("{trigger} EXECUTE FUNCTION stall()")).await?;
            }
            // SQLite cannot show what another process is doing, so the trigger first makes the WAL grow.
            Engine::Sqlite => {
                let script = format!(
                    "CREATE TABLE IF NOT EXISTS spill (filler);
                     {trigger} BEGIN
                       INSERT INTO spill VALUES (zeroblob({SPILL_BYTES}));
                       SELECT (WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n);
                     END;
                     PRAGMA wal_checkpoint(TRUNCATE)"
                );
                fixture.execute(&script).await?;
                ensure!(!has_spilled(fixture), "the WAL was not truncated");
            }
        }
        Ok(Self { table })
    }

    /// Waits until `process` has reached the trigger, and kills it. Its transaction rolls back.
    pub async fn kill(self, fixture: &mut Fixture, process: &mut Relay) -> Result<()> {
        let engine = fixture.engine();
        let stalled = match engine {
            Engine::Postgres => {
                fixture.until(&format!("SELECT count(*) FROM {SLEEPING_SESSIONS}"), 1, HANG_TIMEOUT).await
            }
            Engine::Sqlite => wait_until("the trigger to run", HANG_TIMEOUT, || has_spilled(fixture)),
        };
        stalled.with_context(|| process.log())?;
        process.kill();
        match engine {
            Engine::Postgres => {
                // A sleeping session does not notice that its client is gone.
                fixture
                    .execute(&format!("SELECT pg_terminate_backend(pid) FROM {SLEEPING_SESSIONS}"))
                    .await?;
                fixture.execute(&format!("DROP TRIGGER stall ON {}", self.table)).await
            }
            Engine::Sqlite => fixture.execute("DROP TRIGGER stall").await,
        }
    }
}

/// Runs a command that changes events, and kills it before its second batch commits.
pub async fn kill_in_second_batch(fixture: &mut Fixture, arguments: &[&str]) -> Result<()> {
    let is_second_batch = "OLD.processed > 0 AND NEW.processed > OLD.processed";
    let stall = Stall::on_update(fixture, "outbox_actions", is_second_batch).await?;
    let mut process = fixture.start(arguments)?;
    stall.kill(fixture, &mut process).await
}

fn has_spilled(fixture: &Fixture) -> bool {
    fs::metadata(fixture.path("outbox.db-wal")).is_ok_and(|wal| wal.len() > SPILL_BYTES / 2)
}
