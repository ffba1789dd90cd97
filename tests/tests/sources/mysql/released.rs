//! Checks the MySQL sources in `tests/released/` after an upgrade.

use anyhow::{Context, Result};
use outbox_tests::fixture::on_both_engines;
use outbox_tests::mysql;
use outbox_tests::released::releases_since;
use outbox_tests::released::sources::SavedSource;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_the_released_grants_rows_arrive_once_in_order_and_under_their_ids() -> Result<()> {
    for release in releases_since("477eae71") {
        on_both_engines(async |store| upgrade(SavedSource { release, name: "mysql", store }).await)
            .await
            .context(release)?;
    }
    Ok(())
}

async fn upgrade(saved: SavedSource) -> Result<()> {
    let server = mysql::shared();
    let name = server.create_database().await?;
    let mut source = server.connect(&name).await?;
    mysql::execute(&mut source, &saved.script()?).await?;
    // These are the grants in the manuals of those releases. An upgrade must not need more.
    let user = format!(
        "CREATE USER {name} IDENTIFIED BY 'secret';
             GRANT SELECT, UPDATE (held), DELETE ON outbox_tasks TO {name};
             GRANT SELECT, UPDATE ON outbox_reader TO {name}"
    );
    mysql::execute(&mut source, &user).await?;
    let url = server.url_as(&format!("{name}:secret"), &name);
    saved.check_upgrade(&url, async |query| mysql::number(&mut source, query).await).await
}
