//! Checks the saved SQLite sources after an upgrade. The suite `sources` checks those on MySQL and PostgreSQL.

use anyhow::{Context, Result};
use outbox_tests::fixture::{Database, Engine, on_both_engines};
use outbox_tests::released::releases_since;
use outbox_tests::released::sources::SavedSource;
use tempfile::TempDir;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenants_rows_arrive_once_in_order_and_under_their_ids() -> Result<()> {
    for release in releases_since("477eae71") {
        on_both_engines(async |store| upgrade(SavedSource { release, name: "sqlite", store }).await)
            .await
            .context(release)?;
    }
    Ok(())
}

async fn upgrade(saved: SavedSource) -> Result<()> {
    let directory = TempDir::new()?;
    let file = directory.path().join("acme.db");
    rusqlite::Connection::open(&file)?.execute_batch(&saved.script()?)?;
    let mut source = Database::connect(Engine::Sqlite, &format!("sqlite://{}", file.display())).await?;
    let pattern = format!("sqlite://{}/*.db", directory.path().display());
    saved.check_upgrade(&pattern, async |query| source.number(query).await).await
}
