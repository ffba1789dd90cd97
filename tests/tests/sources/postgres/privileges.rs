//! Tests the privileges that the relay and a producer need, and those that other roles must not get.

use anyhow::{Result, ensure};
use outbox_tests::fixture::Engine;
use outbox_tests::postgres;
use uuid::Uuid;

use crate::kinds::{Kind, Session};
use crate::setup::{Setup, stop};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_least_privileges_suffice_and_check_reports_each_missing_one() -> Result<()> {
    let mut setup = Setup::of(Kind::Postgres, Engine::Sqlite, "").await?;
    setup.use_least_privileges().await?;
    let user = setup.database.clone();
    setup.exits(&["migrate", "up"], 0, &["source: nothing to do"]).await?;
    // These rows need every statement: a separate fetch, a mark, a sweep and a delete.
    setup.insert(&[("payload", &Kind::Postgres.bytes(b"x", 100_000))]).await?;
    setup.insert(&[("queue", "'unknown'")]).await?;
    setup.succeeds(&["run", "--once"]).await?;
    // The reset for a new store needs no other privilege.
    setup.store = setup.empty_store().await?;
    setup.expire_lease().await?;
    let relay = setup.store.relay("relay")?;
    setup.until_stored("queue = 'unknown'", 1, &relay).await?;
    setup.succeeds(&["cancel", "--queue", "unknown", "--yes"]).await?;
    setup.until_empty(&relay).await?;
    assert_eq!(setup.payloads().len(), 1);
    let log = stop(relay).await?;
    ensure!(!log.contains("permission denied"), log);

    for (privilege, table) in [
        ("DELETE", "outbox_tasks"),
        ("UPDATE (held)", "outbox_tasks"),
        ("UPDATE (xid)", "outbox_tasks"),
        ("UPDATE", "outbox_reader"),
    ] {
        setup.execute(&format!("REVOKE {privilege} ON {table} FROM {user}")).await?;
        setup.exits(&["check"], 1, &["permission denied", table]).await?;
        setup.execute(&format!("GRANT {privilege} ON {table} TO {user}")).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_gets_the_id_that_the_relay_derives_from_the_same_key() -> Result<()> {
    const KEY: &str = "'invoice:123:é'";
    let mut ids = Vec::new();
    // The last two offsets overflow the 48 bits to which they are added.
    for offset in ["DEFAULT", "DEFAULT", "(1::bigint << 48) - 1", "(1::bigint << 48) - 2"] {
        let mut setup = Setup::of(Kind::Postgres, Engine::Sqlite, "").await?;
        let user = setup.database.clone();
        setup
            .execute(&format!(
                "UPDATE outbox_reader SET id_offset = {offset}; CREATE USER {user};
                 GRANT INSERT ON outbox_tasks TO {user}; GRANT SELECT (id_offset) ON outbox_reader TO {user}"
            ))
            .await?;
        let by_column = Kind::Postgres.insert(&[
            ("idempotency_key", KEY),
            ("aggregate_id", &format!("outbox_id_for_key(NULL, {KEY})")),
        ]);
        let by_function = Kind::Postgres.insert(&[("id", &format!("outbox_id_for_key('default', {KEY})"))]);
        let mut producer = Session::open(&setup.server.url_as(&user, &user)).await?;
        producer.execute(&format!("{by_column}; {by_function} ON CONFLICT DO NOTHING")).await?;
        setup.succeeds(&["run", "--once"]).await?;
        let delivered = setup.sink.delivered();
        ensure!(
            delivered.len() == 1 && delivered[0].aggregate_id.parse::<Uuid>()? == delivered[0].id,
            "{delivered:?}"
        );
        ensure!(!ids.contains(&delivered[0].id), "two sources have the same id");
        ids.push(delivered[0].id);
    }
    Ok(())
}

/// The roles and default privileges of an older Supabase project.
const DATA_API: &str = "CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE service_role;
    ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO anon, authenticated, service_role;
    ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON SEQUENCES TO anon, authenticated, service_role;
    ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON FUNCTIONS TO anon, authenticated, service_role";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_apis_roles_get_only_the_privileges_that_are_granted_explicitly() -> Result<()> {
    // Roles belong to the whole server.
    let server = postgres::start_installed();
    let mut setup = Setup::empty(Kind::Postgres, &server, Engine::Sqlite, "").await?;
    setup.execute(DATA_API).await?;
    setup.succeeds(&["migrate", "up"]).await?;
    let insert = Kind::Postgres.insert(&[]);
    let as_role = |role, statement: &str| format!("SET LOCAL ROLE {role}; {statement}");
    for role in ["anon", "authenticated"] {
        for statement in [
            &insert,
            "SELECT FROM outbox_tasks",
            "DELETE FROM outbox_tasks",
            "SELECT FROM outbox_reader",
            "UPDATE outbox_reader SET token = 1",
            "SELECT setval('outbox_tasks_seq_seq', 1)",
            "SELECT outbox_id_for_key('default', 'key')",
        ] {
            let outcome = setup.execute(&as_role(role, statement)).await;
            ensure!(format!("{outcome:?}").contains("permission denied"), "{role}: {statement}: {outcome:?}");
        }
    }
    setup.execute(&as_role("service_role", &insert)).await?;

    setup.execute("GRANT INSERT ON outbox_tasks TO authenticated").await?;
    postgres::psql(&setup.sources[0].url, &setup.succeeds(&["migrate", "sql", "--source"]).await?)?;
    setup.execute(&as_role("authenticated", &insert)).await?;
    setup.succeeds(&["run", "--once"]).await?;
    assert_eq!(setup.payloads(), ["{}", "{}"]);
    Ok(())
}
