//! Lets both releases enqueue the same idempotency keys into a store that the previous one has used.

use anyhow::{Result, ensure};
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::postgres;
use outbox_tests::process::outbox_bin;
use tempfile::TempDir;

use crate::previous_bin;

fn enqueue(store: &Fixture, key: &str) -> Result<String> {
    store.outbox(&[
        "enqueue",
        "--aggregate-type=Order",
        "--aggregate-id=1",
        "--payload=1",
        "--idempotency-key",
        key,
    ])
}

#[tokio::test]
async fn each_release_recognizes_the_keys_of_the_other() -> Result<()> {
    on_both_engines(async |engine| {
        let directory = TempDir::new()?;
        let url = match engine {
            Engine::Postgres => postgres::shared().create_database().await?,
            Engine::Sqlite => {
                let file = directory.path().join("outbox.db");
                std::fs::File::create(&file)?;
                format!("sqlite://{}", file.display())
            }
        };
        let mut store = Fixture::open(engine, directory, url, String::new()).await?;
        for (program, repeated, new) in [(previous_bin()?, "old", "old"), (outbox_bin()?, "old", "new")] {
            store = store.with_program(program, String::new());
            store.outbox(&["migrate", "up"])?;
            enqueue(&store, new)?;
            ensure!(enqueue(&store, repeated)?.contains("already enqueued"));
        }
        store = store.with_program(previous_bin()?, String::new());
        ensure!(enqueue(&store, "new")?.contains("already enqueued"));
        ensure!(store.number("SELECT count(*) FROM outbox_tasks").await? == 2);
        Ok(())
    })
    .await
}
