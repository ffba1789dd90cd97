//! A fixture that runs relays and commands with custom `[store]` settings, and helpers for PostgreSQL tests.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tempfile::TempDir;
use uuid::Uuid;

use crate::HANG_TIMEOUT;
use crate::http::{free_address, get};
use crate::postgres::until_true;
use crate::process::Relay;

pub struct Cli {
    pub directory: TempDir,
    address: String,
    config: PathBuf,
}

impl Cli {
    /// Writes a configuration with a null sink. `store` is the contents of the `[store]` table.
    pub fn new(store: &str) -> Result<Self> {
        let (directory, address) = (TempDir::new()?, free_address()?);
        let config = directory.path().join("outbox.toml");
        let text = format!(
            "[queues.default]\nsink = \"out\"\n[sinks.out]\ntype = \"null\"\n[http]\nlisten = \"{address}\"\n[store]\n{store}\n"
        );
        fs::write(&config, text)?;
        Ok(Self { directory, address, config })
    }

    /// Runs a command, and returns its exit code and output.
    pub fn command(&self, arguments: &[&str]) -> Result<(Option<i32>, String)> {
        let log = self.directory.path().join(format!("{}.log", Uuid::now_v7()));
        let mut command = Relay::start(&self.config, arguments, &log)?;
        let status = command.wait(HANG_TIMEOUT)?;
        Ok((status.code(), command.log()))
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn succeeds(&self, arguments: &[&str]) -> Result<String> {
        let (code, output) = self.command(arguments)?;
        ensure!(code == Some(0), "{arguments:?}: {code:?} {output}");
        Ok(output)
    }

    /// Runs a command that must exit with code 1 and print all of `fragments`. Returns its output.
    pub fn fails(&self, arguments: &[&str], fragments: &[&str]) -> Result<String> {
        let (code, output) = self.command(arguments)?;
        ensure!(code == Some(1), "{arguments:?}: {code:?} {output}");
        ensure!(
            fragments.iter().all(|word| output.contains(word)),
            "{arguments:?}: expected {fragments:?} in {output}"
        );
        Ok(output)
    }

    pub fn relay(&self) -> Result<Relay> {
        Relay::start(&self.config, &["run"], &self.directory.path().join("relay.log"))
    }

    /// Returns the relay's `/readyz` response, including the status line.
    pub fn readyz(&self) -> Result<String> {
        get(&self.address, "/readyz")
    }

    /// Waits until the `/readyz` response contains all of `fragments`.
    pub async fn wait_for_readyz(&self, fragments: &[&str]) -> Result<()> {
        let end = tokio::time::Instant::now() + HANG_TIMEOUT;
        loop {
            let output = self.readyz().unwrap_or_default();
            if fragments.iter().all(|word| output.contains(word)) {
                return Ok(());
            }
            ensure!(tokio::time::Instant::now() < end, "no {fragments:?} in {output}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Inserts an event through `db`, and waits until the relay has delivered it.
pub async fn delivers(db: &mut PgConnection, relay: &Relay) -> Result<()> {
    let insert =
        "insert into outbox_tasks (aggregate_type, aggregate_id) values ('Order', '1') returning seq";
    let seq: i64 = sqlx::query_scalar(insert).fetch_one(&mut *db).await?;
    let end = tokio::time::Instant::now() + HANG_TIMEOUT;
    let left = "select count(*) from outbox_tasks where seq = $1 and status <> 'PUBLISHED'";
    while sqlx::query_scalar::<_, i64>(left).bind(seq).fetch_one(&mut *db).await? > 0 {
        ensure!(tokio::time::Instant::now() < end, "not delivered: {}", relay.log());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

pub async fn sql(db: &mut PgConnection, text: &str) -> Result<()> {
    sqlx::raw_sql(AssertSqlSafe(text.to_owned())).execute(db).await.with_context(|| text.to_owned())?;
    Ok(())
}

pub async fn connect(url: &str) -> Result<PgConnection> {
    Ok(PgConnection::connect(url).await?)
}

/// Enqueues a job, and checks that `outbox work` runs and acks it without a warning.
pub async fn runs_a_job(db: &mut PgConnection, cli: &Cli) -> Result<()> {
    cli.succeeds(&["enqueue", "--queue", "mail", "--type", "welcome"])?;
    let output = cli.succeeds(&["work", "mail", "--once", "--", "echo", "sent"])?;
    // The saved databases of earlier releases have an old backlog, which a worker reports if it runs for long enough.
    let mut warnings = output.lines().filter(|line| line.contains("WARN"));
    ensure!(warnings.all(|line| line.contains("work has stalled")), "{output}");
    until_true(db, "exists (select from outbox_tasks where receipt = 'sent')").await
}
