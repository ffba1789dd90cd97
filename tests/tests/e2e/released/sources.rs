//! Checks the saved SQLite sources after an upgrade. The integrations check those on MySQL.

use anyhow::Result;
use outbox_tests::fixture::{Database, Engine, on_both_engines};
use outbox_tests::released::sources::SavedSource;
use tempfile::TempDir;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenants_rows_arrive_once_in_order_and_under_their_ids() -> Result<()> {
    on_both_engines(async |store| {
        let saved = SavedSource { release: "477eae71", name: "sqlite", store };
        let directory = TempDir::new()?;
        let file = directory.path().join("acme.db");
        rusqlite::Connection::open(&file)?.execute_batch(&saved.script()?)?;
        let mut source = Database::connect(Engine::Sqlite, &format!("sqlite://{}", file.display())).await?;
        let pattern = format!("sqlite://{}/*.db", directory.path().display());
        saved.check_upgrade(&pattern, async |query| source.number(query).await).await
    })
    .await
}
