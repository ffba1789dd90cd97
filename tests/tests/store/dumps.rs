//! Tests databases that were copied with `pg_dump`. A copy of only the schema loses its migration history.

use std::process::Command;
use std::sync::Arc;

use outbox_store::{Claimed, QueuePolicy, SchemaState, Store, StoreError};
use outbox_tests::contract::StoreExt;
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use outbox_tests::postgres::{Options, shared};
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};

use crate::commit_order::{Outbox, event};
use crate::copies::store;
use crate::id_offset::{id_of_key, identities, installed, upgraded};

async fn run(url: &str, sql: &str) {
    let mut db = PgConnection::connect(url).await.expect("connect");
    raw_sql(AssertSqlSafe(sql.to_owned())).execute(&mut db).await.expect("sql");
}

fn dump_and_restore(from: &str, options: &str, to: &str) {
    let bin = Options::installed().expect("PostgreSQL").bin;
    let copy =
        format!("'{0}/pg_dump' {options} '{from}' | '{0}/psql' -q1 -v ON_ERROR_STOP=1 '{to}'", bin.display());
    let output = Command::new("sh").args(["-c", &copy]).output().expect("sh");
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Copies a database's schema, without rows, into a new database and returns the new URL.
async fn schema_only(from: &str) -> String {
    let to = shared().create_database().await.expect("database");
    dump_and_restore(from, "--schema-only", &to);
    to
}

#[tokio::test]
async fn a_restore_keeps_every_id_and_seq() -> anyhow::Result<()> {
    const DATA: &str = "--data-only -t outbox_tasks -t outbox_identity";
    for is_upgraded in [false, true] {
        let older = installed(shared()).await?.url;
        let mut original = if is_upgraded { upgraded("").await? } else { installed(shared()).await? };
        for _ in 0..3 {
            original.overtake(&event("?"), "commit").await?;
        }
        for (options, url) in [
            (DATA.to_owned(), older),
            (format!("{DATA} --rows-per-insert=3"), installed(shared()).await?.url),
            (format!("{DATA} --disable-triggers"), installed(shared()).await?.url),
            (String::new(), shared().create_database().await?),
        ] {
            dump_and_restore(&original.url, &options, &url);
            let mut copy = Outbox::open(url).await?;
            assert_eq!(identities(&mut copy).await?, identities(&mut original).await?, "{options}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_backup_role_of_the_last_release_can_still_dump_the_database() -> anyhow::Result<()> {
    let role = format!("backup_{}", rand::random::<u32>());
    let grants = format!(
        "create role {role}; grant select on all tables in schema public to {role};
         grant select on all sequences in schema public to {role};"
    );
    let mut original = upgraded(&grants).await?;
    let url = shared().create_database().await?;
    dump_and_restore(&original.url, &format!("--role={role}"), &url);
    assert_eq!(identities(&mut Outbox::open(url).await?).await?, identities(&mut original).await?);
    Ok(())
}

#[tokio::test]
async fn a_copy_of_the_schema_gets_ids_of_its_own() -> anyhow::Result<()> {
    let mut original = Outbox::new().await?;
    let mut copy = Outbox::open(schema_only(&original.url).await).await?;
    let plain_hash = id_of_key(&mut copy).await?;
    store(&copy.url).await.migrate().await?;
    assert!(![plain_hash, id_of_key(&mut original).await?].contains(&id_of_key(&mut copy).await?));
    Ok(())
}

#[tokio::test]
async fn a_copy_of_the_schema_is_migrated_and_delivers() {
    let h = PostgresHarness::new(shared()).await;
    let url = schema_only(h.url()).await;
    let store = store(&url).await;
    let state = store.schema_state().await.expect("state");
    assert!(matches!(state, SchemaState::Behind { applied: 0, .. }), "{state:?}");
    let versions = store.migrate().await.expect("migrate");
    assert!(versions.iter().copied().eq(1..=versions.len() as i64), "{versions:?}");
    assert!(matches!(store.schema_state().await.expect("state"), SchemaState::Current { .. }));
    assert_eq!(store.setup_problems().await.expect("check schema"), [""; 0]);

    store.register_queues(&["default"]).await.expect("register");
    run(&url, "insert into outbox_tasks (aggregate_type, aggregate_id) values ('Order', '1')").await;
    let claimed = store.batch_claimer(Arc::new(QueuePolicy::named("default"))).claim().await.expect("claim");
    assert!(matches!(&claimed, Claimed::Rows(claim) if claim.events.len() == 1), "{claimed:?}");
}

/// If a copied database lacked the functions and triggers, the relay would silently lose its ordering
/// guarantee and its wake-up notifications.
#[tokio::test]
async fn a_copy_without_functions_is_rejected() {
    let h = PostgresHarness::new(shared()).await;
    let url = schema_only(h.url()).await;
    run(&url, "drop function outbox_xid_first cascade").await;
    let error =
        store(&url).await.migrate().await.expect_err("migrating without a required function should fail");
    assert!(matches!(&error, StoreError::Unfit(text) if text.contains("outbox_xid_first")), "{error}");
    assert!(!error.to_string().contains("drop"), "{error}");
}

#[tokio::test]
async fn migrate_recreates_missing_triggers() {
    let h = PostgresHarness::new(shared()).await;
    let url = schema_only(h.url()).await;
    for trigger in ["on_insert", "xid_first", "put_back", "moved"] {
        run(&url, &format!("drop trigger outbox_{trigger} on outbox_tasks")).await;
    }
    let store = store(&url).await;
    store.migrate().await.expect("migrate");
    let triggers = "select pg_get_triggerdef(oid) from pg_trigger where not tgisinternal order by 1";
    let mut copy = PgConnection::connect(&url).await.expect("connect");
    let recreated: Vec<String> = sqlx::query_scalar(triggers).fetch_all(&mut copy).await.expect("triggers");
    assert_eq!(recreated, h.texts(triggers).await);
    assert_eq!(store.setup_problems().await.expect("check schema"), [""; 0]);
}
