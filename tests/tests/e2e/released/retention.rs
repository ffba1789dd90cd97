//! Tests `outbox forget` with the upgraded PostgreSQL databases and the roles of earlier releases.

use anyhow::Result;
use outbox_tests::cli::{Cli, connect, sql};
use outbox_tests::fixture::Engine;
use outbox_tests::grants::documented_grants;
use outbox_tests::released::{RELEASES, restore};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relays_role_forgets_a_queue_after_an_upgrade() -> Result<()> {
    const EVENTS: &str = "
        INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, status, settled_at)
        SELECT 'retired', 'Order', n::text, 'PUBLISHED', now() - interval '1 year' FROM generate_series(1, 1200) n";
    for release in RELEASES {
        let url = restore(release, Engine::Postgres, &std::env::temp_dir()).await?;
        let mut db = connect(&url).await?;
        let role = format!("relay_{}", url.rsplit('/').next().unwrap_or_default());
        // The manuals of earlier releases granted these privileges and more.
        sql(&mut db, &format!("CREATE ROLE {role} LOGIN; {} {EVENTS}", documented_grants(&role)?)).await?;
        let role_url = url.replace("postgres@", &format!("{role}@"));

        Cli::new(&format!("url = \"{url}\""))?.succeeds(&["migrate", "up"])?;
        sql(
            &mut db,
            "BEGIN; SELECT FROM outbox_tasks WHERE queue = 'retired' ORDER BY seq LIMIT 1 FOR UPDATE",
        )
        .await?;
        Cli::new(&format!("url = \"{role_url}\""))?.succeeds(&["forget", "retired"])?;
        let left = "SELECT count(*) FROM outbox_tasks WHERE queue = 'retired'";
        assert_eq!(sqlx::query_scalar::<_, i64>(left).fetch_one(&mut db).await?, 1, "{release}");
    }
    Ok(())
}
