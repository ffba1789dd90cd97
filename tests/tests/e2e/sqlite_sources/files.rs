//! Deletes, replaces and locks a source's file while a relay runs.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Engine;
use outbox_tests::process::{Relay, wait_until};
use outbox_tests::sqlite_shell::shell;

use super::{Setup, insert, stop};

const FILE: &str = "data/shop.db";
const PATTERN: &str = "data/*.db";
const MISSING: &str = "shop.db does not exist";

/// Returns the names of a directory's entries.
fn file_names(directory: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    Ok(names)
}

/// Suspends the relay at a moment when it has no descriptor of `file`, its WAL or its journal. SQLite finds those two by
/// their names, so replacing the file at any other moment could corrupt it.
fn pause_while_closed(relay: &Relay, file: &Path) -> Result<()> {
    let prefix = fs::canonicalize(file)?.display().to_string();
    let is_of_file = |descriptor: fs::DirEntry| {
        fs::read_link(descriptor.path()).is_ok_and(|target| target.to_string_lossy().starts_with(&prefix))
    };
    wait_until("the relay to close the file", HANG_TIMEOUT, || {
        relay.pause();
        let descriptors = fs::read_dir(format!("/proc/{}/fd", relay.pid())).expect("list the descriptors");
        let is_open = descriptors.flatten().any(is_of_file);
        if is_open {
            relay.resume();
        }
        !is_open
    })?;
    // Two connections that close at the same time can both leave the WAL. This one is the last, and removes it.
    shell(file, "SELECT count(*) FROM sqlite_master").map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_applications_data_and_settings_are_unchanged_and_an_idle_relay_holds_no_lock() -> Result<()> {
    for mode in ["wal", "delete"] {
        let setup = Setup::new(Engine::Sqlite, FILE).await?;
        let file = setup.store.path(FILE);
        let application = "PRAGMA user_version = 7; PRAGMA application_id = 8;
                           CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO orders VALUES (9)";
        shell(&file, &format!("PRAGMA journal_mode = {mode}; {application}"))?;
        let describe =
            "PRAGMA journal_mode; PRAGMA user_version; PRAGMA application_id; PRAGMA integrity_check;
                        SELECT * FROM orders; SELECT * FROM sqlite_master WHERE name NOT LIKE '%outbox%'";
        let expected = shell(&file, describe)?;

        setup.store.outbox(&["migrate", "up"])?;
        let relay = setup.store.relay("relay")?;
        setup.delivers(&file, "first", &relay)?;
        pause_while_closed(&relay, &file)?;
        // In WAL mode, any other open connection would prevent this lock.
        let connection = rusqlite::Connection::open(&file)?;
        connection.busy_timeout(Duration::ZERO)?;
        connection.execute_batch("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; COMMIT")?;
        drop(connection);
        relay.resume();
        setup.delivers(&file, "second", &relay)?;
        stop(relay)?;

        assert_eq!(shell(&file, describe)?, expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_events_arrive_once_after_the_file_is_replaced_restored_or_recreated() -> Result<()> {
    for (source, prefix, mode) in [(FILE, "", "delete"), (PATTERN, "shop/", "wal")] {
        let setup = Setup::new(Engine::Sqlite, source).await?;
        let (file, backup) = (setup.create(FILE, mode)?, setup.store.path("backup"));
        // Each restore brings this row back, and makes the next row reuse a `seq`.
        insert(&file, "in the backup")?;
        fs::copy(&file, &backup)?;
        let relay = setup.store.relay("relay")?;
        setup.delivers(&file, "before", &relay)?;

        // Unlike a change to the file itself, this is safe while the relay has the file open.
        shell(&file, &format!(".restore '{}'", backup.display()))?;
        setup.delivers(&file, "restored", &relay)?;
        // The backup lacks the relay's lease, which the relay must take again instead of failing until it is due.
        ensure!(!relay.log().contains("keeps changing"), relay.log());
        let replacements: [(&str, &dyn Fn() -> Result<()>); 3] = [
            ("overwritten", &|| Ok(fs::copy(&backup, &file).map(drop)?)),
            ("renamed", &|| Ok(fs::rename(&backup, &file)?)),
            ("recreated", &|| {
                fs::remove_file(&file)?;
                setup.create(FILE, mode).map(drop)
            }),
        ];
        for (key, replace) in replacements {
            pause_while_closed(&relay, &file)?;
            replace()?;
            relay.resume();
            setup.delivers(&file, key, &relay)?;
            assert_eq!(shell(&file, "PRAGMA integrity_check")?, "ok", "{source}: {key}");
        }
        let mut keys = setup.keys();
        keys[..2].sort();
        let expected = ["before", "in the backup", "restored", "overwritten", "renamed", "recreated"];
        assert_eq!(keys, expected.map(|key| format!("{prefix}{key}")));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_file_is_never_created_and_is_read_once_it_exists() -> Result<()> {
    let setup = Setup::new(Engine::Sqlite, FILE).await?;
    let data = setup.store.path("data");
    for command in [&["migrate", "up"][..], &["migrate", "status"], &["check"]] {
        let output = setup.store.outbox_fails(command)?;
        ensure!(output.contains(MISSING), "{command:?}: {output}");
    }
    let relay = setup.store.relay("relay")?;
    relay.wait_for_log(MISSING, HANG_TIMEOUT).await?;
    ensure!(file_names(&data)?.is_empty());

    let file = setup.store.path(FILE);
    fs::rename(setup.create("new", "wal")?, &file)?;
    setup.delivers(&file, "first", &relay)?;
    pause_while_closed(&relay, &file)?;
    fs::remove_file(&file)?;
    let errors = || relay.log().matches(MISSING).count();
    let earlier_errors = errors();
    relay.resume();
    wait_until("another error", HANG_TIMEOUT, || errors() > earlier_errors).with_context(|| relay.log())?;
    stop(relay)?;
    ensure!(file_names(&data)?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_tenant_leaves_no_file_behind() -> Result<()> {
    let setup = Setup::new(Engine::Sqlite, PATTERN).await?;
    let (deleted, kept) = (setup.create("data/deleted.db", "wal")?, setup.create("data/kept.db", "delete")?);
    let relay = setup.store.relay("relay")?;
    setup.delivers(&deleted, "first", &relay)?;
    pause_while_closed(&relay, &deleted)?;
    fs::remove_file(&deleted)?;
    relay.resume();
    setup.delivers(&kept, "second", &relay)?;
    stop(relay)?;
    let names = file_names(&setup.store.path("data"))?;
    ensure!(names.iter().all(|name| name.starts_with("kept.db")), "{names:?}");
    Ok(())
}
