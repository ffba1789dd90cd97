//! Puts files that are not tenants among the matches of a pattern.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Engine;
use outbox_tests::sqlite_shell::shell;

use super::{Setup, insert, stop};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_that_cannot_be_sources_are_named_and_stay_unchanged() -> Result<()> {
    let mut setup = Setup::new(Engine::Sqlite, "data/*.db").await?;
    let data = setup.store.path("data");
    let path = |name: &str| data.join(format!("{name}.db"));
    setup.store.execute(&format!("VACUUM INTO '{}'", path("other_store").display())).await?;
    shell(&path("other_store"), "PRAGMA journal_mode = WAL")?;
    shell(&path("foreign_table"), "CREATE TABLE outbox_tasks (aggregate_type, aggregate_id)")?;
    setup.create("data/invalid name.db", "delete")?;
    let names = ["foreign_table", "invalid name", "other_store", "not_a_database"];
    for name in &names[..3] {
        insert(&path(name), "refused")?;
    }
    fs::write(path("not_a_database"), "These are notes.\n".repeat(100))?;
    let contents = || names.map(|name| fs::read(path(name)).ok());
    let valid = setup.create("data/valid.db", "delete")?;
    let expected = contents();

    for command in [&["migrate", "up"][..], &["check"]] {
        let output = setup.store.outbox_fails(command)?;
        ensure!(names.iter().all(|name| output.contains(name)), "{command:?}: {output}");
    }
    let relay = setup.store.relay("relay")?;
    for name in names {
        relay.wait_for_log(&format!("\"tenant\":\"{name}\""), HANG_TIMEOUT).await?;
    }
    setup.delivers(&valid, "1", &relay)?;
    stop(relay)?;
    assert_eq!(setup.keys(), ["valid/1"]);
    ensure!(contents() == expected, "a file was changed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pattern_skips_the_store_and_hidden_files_and_directories() -> Result<()> {
    let setup = Setup::new(Engine::Sqlite, "*.db").await?;
    symlink("outbox.db", setup.store.path("link_to_store.db"))?;
    fs::create_dir(setup.store.path("directory.db"))?;
    for name in ["shop.db", ".hidden.db", "upper.DB", "directory.db/nested.db"] {
        insert(&setup.create(name, "delete")?, "1")?;
    }
    has_one_tenant(&setup, "shop/1")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_link_nor_the_wal_of_a_tenant_is_another_tenant() -> Result<()> {
    let setup = Setup::new(Engine::Sqlite, "data/*").await?;
    let file = setup.create("data/shop", "wal")?;
    // A link must not rename the tenant, whichever name sorts first, because its events would get new ids.
    for link in ["data/alias", "data/zone"] {
        symlink("shop", setup.store.path(link))?;
    }
    let application = rusqlite::Connection::open(&file)?;
    outbox_schema::rusqlite::enqueue(&application, outbox_schema::NewEvent::new("Order", "1"))?;
    ensure!(setup.store.path("data/shop-wal").exists());
    has_one_tenant(&setup, "shop/1")
}

/// Checks that the pattern has no broken tenant, and only one with an event.
fn has_one_tenant(setup: &Setup, key: &str) -> Result<()> {
    let output = setup.store.outbox(&["migrate", "up"])?;
    ensure!(output.contains("source: 1 tenant"), output);
    setup.store.outbox(&["run", "--once"])?;
    assert_eq!(setup.keys(), [key]);
    Ok(())
}
