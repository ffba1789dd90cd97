//! Tests the commands that select one tenant, and the end of a tenant's life.

use std::fs;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::endpoints::{add_endpoint, assert_contains};
use outbox_tests::fixture::{Engine, on_both_engines};
use outbox_tests::sqlite_shell::shell;

use super::{Setup, stop};
use crate::bulk_actions::{document, words};

const JOBS: &str = "SELECT count(*) FROM outbox_tasks WHERE queue = 'mail'";

/// Creates a tenant with one event and `jobs` jobs, half of which have no key. The rows' ids are the same in each life.
fn create(setup: &Setup, name: &str, jobs: u32) -> Result<()> {
    let file = setup.create(&format!("data/{name}.db"), "WAL")?;
    let sql = format!(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '1');
         WITH RECURSIVE g(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM g WHERE i < {jobs})
         INSERT INTO outbox_tasks (queue, event_type, aggregate_type, aggregate_id)
         SELECT 'mail', 'send', CASE WHEN i % 2 = 0 THEN '{}' ELSE 'Account' END, i FROM g",
        outbox_schema::KEYLESS_JOB_TYPE
    );
    shell(&file, &sql).map(drop)
}

async fn copy(setup: &mut Setup, jobs: i64, events: i64) -> Result<()> {
    let relay = setup.store.relay("relay")?;
    setup.store.until(JOBS, jobs, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    setup
        .store
        .until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", events, HANG_TIMEOUT)
        .await?;
    stop(relay)
}

/// Creates a role that can use everything but the endpoints, and returns its URL.
async fn as_role_without_endpoints(setup: &mut Setup) -> Result<String> {
    let role = format!("operator_{}", uuid::Uuid::now_v7().simple());
    setup.store.execute(&format!("CREATE ROLE {role} LOGIN")).await?;
    for objects in ["TABLES", "SEQUENCES", "FUNCTIONS"] {
        setup.store.execute(&format!("GRANT ALL ON ALL {objects} IN SCHEMA public TO {role}")).await?;
    }
    setup.store.execute(&format!("REVOKE ALL ON outbox_endpoints FROM {role}")).await?;
    Ok(setup.store.url.replace("postgres@", &format!("{role}@")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_select_one_tenant_and_a_new_one_with_its_name_inherits_nothing() -> Result<()> {
    on_both_engines(async |engine| {
        let mut setup = Setup::new(engine, "data/*.db").await?;
        create(&setup, "acme", 6)?;
        create(&setup, "acme2", 4)?;
        copy(&mut setup, 10, 2).await?;
        let json =
            |command: &str| document(&setup.store.outbox(&words(&format!("{command} --format json")))?);
        let (listed, backlog) = (json("list --tenant acme")?, json("backlog mail")?);
        let listed = listed.as_array().context("not a list")?;
        ensure!(listed.len() == 7 && listed.iter().all(|event| event["tenant"] == "acme"), "{listed:?}");
        ensure!(
            backlog["tenants"][0]["tenant"] == "acme" && backlog["tenants"][1]["waiting"] == 4,
            "{backlog}"
        );
        let refusal = |command: &str| setup.store.outbox_fails(&words(command));
        assert_contains(&refusal("cancel --tenant amce")?, &["no tenant \"amce\"", "acme, acme2"]);
        assert_contains(&refusal("forget --tenant acme")?, &["Drop the database first"]);
        for suffix in ["", "-wal", "-shm"] {
            let _ = fs::remove_file(setup.store.path(&format!("data/acme.db{suffix}")));
        }
        assert_contains(&refusal("forget --tenant acme")?, &["6 events waiting", "cancel --tenant acme"]);
        assert_eq!(json("cancel --tenant acme")?["events"], 6);
        add_endpoint(&mut setup.store, "hook", "acme", "https://acme.test/", None).await?;
        assert_contains(&setup.store.outbox_fails(&words("forget --tenant acme"))?, &["its endpoints"]);
        // Endpoints that cannot be read may exist too.
        setup.store.execute("ALTER TABLE outbox_endpoints RENAME COLUMN tenant TO unreadable").await?;
        assert_contains(&setup.store.outbox_fails(&words("forget --tenant acme"))?, &["has endpoints"]);
        setup.store.execute("ALTER TABLE outbox_endpoints RENAME COLUMN unreadable TO tenant").await?;
        if engine == Engine::Postgres {
            let url = as_role_without_endpoints(&mut setup).await?;
            let refusal =
                setup.store.outbox_fails(&["forget", "--tenant=acme", &format!("--set=store.url={url}")])?;
            assert_contains(&refusal, &["has endpoints", "GRANT SELECT"]);
        }
        setup.store.execute("DELETE FROM outbox_endpoints").await?;
        setup.store.outbox(&words("forget --tenant acme"))?;
        assert_eq!(setup.store.number("SELECT count(*) FROM outbox_tasks").await?, 5);
        assert_eq!(setup.store.texts("SELECT name FROM outbox_sources").await?, ["acme2"]);

        create(&setup, "acme", 1)?;
        copy(&mut setup, 5, 2).await?;
        assert_eq!(setup.keys().iter().filter(|key| *key == "acme/1").count(), 2);
        Ok(())
    })
    .await
}
