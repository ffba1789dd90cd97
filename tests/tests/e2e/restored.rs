//! Replaces the SQLite file with a backup while a relay is running. The relay must exit with an explanation,
//! and deliver from the restored file after a restart.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::process::wait_until;
use outbox_tests::sqlite_shell::shell;
use tempfile::TempDir;
use uuid::Uuid;

use crate::shells::start;

/// Replaces the database (second path) with the backup (first path).
type Restore = fn(&Path, &Path) -> std::io::Result<()>;

fn insert(database: &Path) -> Result<String> {
    let id = Uuid::now_v7().to_string();
    let row = format!(
        "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload) VALUES ('{id}', 'Order', '1', '{{}}')"
    );
    shell(database, &row)?;
    Ok(id)
}

fn restored(restore: Restore) -> Result<()> {
    let directory = TempDir::new()?;
    let file = |name: &str| directory.path().join(name);
    let (database, backup, events) = (file("app.db"), file("backup.db"), file("events.jsonl"));
    let mut migrate = start(directory.path(), &["migrate", "up"])?;
    ensure!(migrate.wait(HANG_TIMEOUT)?.success(), "migrate up: {}", migrate.log());
    let delivered = |id: &str| fs::read_to_string(&events).is_ok_and(|text| text.contains(id));

    let mut relay = start(directory.path(), &["run"])?;
    let before = insert(&database)?;
    wait_until("the first event is delivered", HANG_TIMEOUT, || delivered(&before))
        .with_context(|| relay.log())?;
    let settled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NOT NULL";
    wait_until("the first event is settled", HANG_TIMEOUT, || {
        shell(&database, settled).is_ok_and(|count| count == "1")
    })?;
    shell(&database, &format!(".backup '{}'", backup.display()))?;
    for name in ["app.db-wal", "app.db-shm"] {
        fs::remove_file(file(name)).context(name)?;
    }
    restore(&backup, &database)?;
    let after = insert(&database)?;

    let ended = relay.wait(HANG_TIMEOUT)?;
    let log = relay.log();
    ensure!(ended.code() == Some(1), "{ended}: {log}");
    let last = log.lines().last().unwrap_or_default();
    ensure!(last.contains("app.db") && last.contains("restart the relay"), "{log}");
    ensure!(!delivered(&after), "the old relay must not deliver from the restored file");

    let relay = start(directory.path(), &["run"])?;
    wait_until("the event in the restored file is delivered", HANG_TIMEOUT, || delivered(&after))
        .with_context(|| relay.log())?;
    let integrity = shell(&database, "PRAGMA integrity_check")?;
    ensure!(integrity == "ok", "{integrity}");
    ensure!(shell(&database, "SELECT count(*) FROM outbox_tasks")? == "2");
    Ok(())
}

#[test]
fn a_backup_is_moved_over_the_file() -> Result<()> {
    restored(|backup, database| fs::rename(backup, database))
}

#[test]
fn a_backup_is_copied_into_the_file() -> Result<()> {
    restored(|backup, database| fs::copy(backup, database).map(drop))
}
