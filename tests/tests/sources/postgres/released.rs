//! Checks the PostgreSQL sources in `tests/released/` after an upgrade.

use anyhow::{Context, Result};
use outbox_tests::fixture::{Database, Engine, on_both_engines};
use outbox_tests::postgres::{psql, shared};
use outbox_tests::released::releases_since;
use outbox_tests::released::sources::{POSTGRES_TENANT, SavedSource};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_the_released_grants_rows_arrive_once_in_order_and_under_their_ids() -> Result<()> {
    for release in releases_since("df1cebfa") {
        on_both_engines(async |store| upgrade(SavedSource { release, name: "postgres", store }).await)
            .await
            .context(release)?;
    }
    Ok(())
}

async fn upgrade(saved: SavedSource) -> Result<()> {
    let url = shared().create_database().await?;
    let role = format!("relay_{}", rand::random::<u32>());
    // These are the grants in the manuals of those releases. An upgrade must not need more.
    let grants = format!(
        "CREATE ROLE {role} LOGIN;
         GRANT USAGE ON SCHEMA {POSTGRES_TENANT} TO {role};
         GRANT SELECT, UPDATE (held, xid), DELETE ON outbox_tasks TO {role};
         GRANT SELECT, INSERT, UPDATE ON outbox_reader TO {role};
         GRANT SELECT ON outbox_tasks_seq_seq TO {role}"
    );
    psql(&url, &format!("{}; {grants}", saved.script()?))?;
    let mut source = Database::connect(Engine::Postgres, &url).await?;
    source.execute(&format!("SET search_path = {POSTGRES_TENANT}")).await?;
    let relay_url = url.replace("postgres@", &format!("{role}@"));
    saved.check_upgrade(&relay_url, async |query| source.number(query).await).await
}
