//! Blocks PostgreSQL transactions at a chosen statement, so that a test can kill a process at exactly that
//! point.

use std::time::Duration;

use anyhow::{Result, ensure};
use sqlx::{Connection, PgConnection};
use tokio::time::{Instant, sleep};

/// A database trigger that pauses transactions. They wait for as long as the test keeps the gate closed.
pub(super) struct Gate {
    connection: PgConnection,
}

const FUNCTION: &str = "CREATE FUNCTION gate() RETURNS trigger LANGUAGE plpgsql AS
    $$ BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN coalesce(new, old); END $$";

/// A trigger that pauses the relay as it starts to settle a claim. At that point, the sink has responded but
/// no row has changed.
pub(super) const SETTLE: &str =
    "CREATE TRIGGER gate BEFORE DELETE ON outbox_claims FOR EACH ROW EXECUTE FUNCTION gate()";

/// A trigger that pauses a consumer's transaction after the client has sent COMMIT, but before the commit
/// completes.
pub(super) const COMMIT: &str = "CREATE CONSTRAINT TRIGGER gate AFTER INSERT OR UPDATE ON balances
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION gate()";

impl Gate {
    /// Installs the trigger with the gate open, so that no transaction waits yet. `trigger` is [`SETTLE`] or
    /// [`COMMIT`].
    pub(super) async fn install(url: &str, trigger: &'static str) -> Result<Self> {
        let mut connection = PgConnection::connect(url).await?;
        sqlx::query(FUNCTION).execute(&mut connection).await?;
        sqlx::query(trigger).execute(&mut connection).await?;
        Ok(Self { connection })
    }

    /// Waits until the transactions that already passed the gate have finished, then closes the gate.
    pub(super) async fn close(&mut self) -> Result<()> {
        sqlx::query("SELECT pg_advisory_lock(1)").execute(&mut self.connection).await?;
        Ok(())
    }

    /// Opens the gate. Blocked transactions continue, even if their client has died.
    pub(super) async fn open(&mut self) -> Result<()> {
        sqlx::query("SELECT pg_advisory_unlock(1)").execute(&mut self.connection).await?;
        Ok(())
    }

    /// Waits until a transaction is blocked at the closed gate.
    pub(super) async fn until_blocked(&mut self, timeout: Duration) -> Result<()> {
        self.until(true, timeout).await
    }

    /// Rolls back the blocked transactions by terminating their sessions.
    pub(super) async fn abort_blocked(&mut self) -> Result<()> {
        let waiting = "SELECT count(pg_terminate_backend(pid)) FROM pg_locks
            WHERE locktype = 'advisory' AND NOT granted
                AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
        sqlx::query(waiting).execute(&mut self.connection).await?;
        self.until(false, Duration::from_secs(30)).await
    }

    async fn until(&mut self, blocked: bool, timeout: Duration) -> Result<()> {
        let waiting = "SELECT count(*) FROM pg_locks
            WHERE locktype = 'advisory' AND NOT granted
                AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
        let end = Instant::now() + timeout;
        while (sqlx::query_scalar::<_, i64>(waiting).fetch_one(&mut self.connection).await? > 0) != blocked {
            ensure!(Instant::now() < end, "the gate did not reach blocked = {blocked} within {timeout:?}");
            sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }
}
