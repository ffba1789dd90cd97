//! Tests that events can be written with a plain `INSERT` from `psql`, the `sqlite3` shell and Python.

use std::path::Path;
use std::process::{Command, Stdio};

use outbox_store::Payload;
use outbox_tests::contract::{Harness, Relay};
use outbox_tests::harness::{PostgresHarness, SqliteHarness};
use outbox_tests::postgres::shared;

const POSTGRES_INSERT: &str = "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload) \
    VALUES (gen_random_uuid(), 'Order', '101', '{\"event\": \"OrderCreated\"}'::jsonb);";
const SQLITE_INSERT: &str = "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload) \
    VALUES ('01980a3c-5f5e-7c3b-9c57-0c5b1f1e7a01', 'Order', '101', '{\"event\": \"OrderCreated\"}');";

/// Runs a program and asserts that it succeeds.
fn run(program: &str, args: &[&str]) {
    let output = Command::new(program).args(args).stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|error| panic!("cannot run {program}: {error}; install it"));
    assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
}

async fn assert_delivered(h: &dyn Harness) {
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.rows().await;
    let event = &claim.events[0];
    assert_eq!(
        (claim.events.len(), event.aggregate_type.as_str(), event.aggregate_id.as_str()),
        (1, "Order", "101")
    );
    assert_eq!(event.payload, Payload::Json("{\"event\": \"OrderCreated\"}".into()));
    relay.publish(&claim).await;
}

#[tokio::test]
async fn an_insert_only_role_can_enqueue_with_psql() {
    let h = PostgresHarness::new(shared()).await;
    let role = format!("plain_{}", rand::random::<u32>());
    h.edit(&format!("CREATE ROLE {role} LOGIN")).await;
    h.edit(&format!("GRANT INSERT ON outbox_tasks TO {role}")).await;
    let url = h.url().replace("//postgres@", &format!("//{role}@"));
    run("psql", &["-X", "-v", "ON_ERROR_STOP=1", "-d", &url, "-c", POSTGRES_INSERT]);
    assert_delivered(&h).await;
}

fn path_str(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

#[tokio::test]
async fn the_sqlite_shell_can_enqueue() {
    let h = SqliteHarness::new().await;
    run("sqlite3", &[path_str(&h.path()), SQLITE_INSERT]);
    assert_delivered(&h).await;
}

/// An embedded relay shares its process with an application connection. Meanwhile, short-lived `sqlite3`
/// processes open and close the same file.
#[tokio::test]
async fn sqlite_shells_can_enqueue_while_an_embedded_relay_runs() {
    let h = SqliteHarness::new().await;
    let mut relay = Relay::new(&h, 10).await;
    for n in 1..=30 {
        let insert =
            format!("INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '{n}')");
        run("sqlite3", &["-cmd", ".timeout 30000", path_str(&h.path()), &insert]);
        let claim = relay.rows().await;
        assert_eq!((claim.events.len(), claim.events[0].seq), (1, n));
        relay.publish(&claim).await;
        relay.store.checkpoint().await.expect("checkpoint");
    }
    run("sqlite3", &[path_str(&h.path()), "PRAGMA wal_checkpoint"]);
    let rows = h.rows().await;
    assert_eq!(rows.iter().filter(|row| row.status == "PUBLISHED").count(), 30);
}

#[tokio::test]
async fn python_can_enqueue_on_sqlite() {
    let h = SqliteHarness::new().await;
    let script = "import sqlite3, sys\nwith sqlite3.connect(sys.argv[1]) as db: db.execute(sys.argv[2])";
    run("python3", &["-c", script, path_str(&h.path()), SQLITE_INSERT]);
    assert_delivered(&h).await;
}

/// Default IDs are time-ordered (UUIDv7). With random IDs, each insert and delete would touch a different
/// index page.
#[tokio::test]
async fn sqlite_generates_time_ordered_ids() {
    let h = SqliteHarness::new().await;
    h.edit(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '101'), ('Order', '102')",
    )
    .await;
    let claim = Relay::new(&h, 10).await.rows().await;
    assert_eq!(claim.events.len(), 2);
    for event in &claim.events {
        let created_ms = event.created_at.unix_timestamp_nanos() / 1_000_000;
        let id_ms = i128::try_from(event.id.as_u128() >> 80).expect("the timestamp has 48 bits");
        assert_eq!((event.id.get_version_num(), id_ms), (7, created_ms), "{}", event.id);
    }
}

#[tokio::test]
async fn postgres_generates_time_ordered_ids_for_a_role_that_may_only_insert() {
    let h = PostgresHarness::new(shared()).await;
    for sql in [
        "CREATE ROLE default_id_writer",
        "REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC",
        "GRANT INSERT ON outbox_tasks TO default_id_writer",
        "DO $$ BEGIN SET LOCAL ROLE default_id_writer;
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '1'), ('Order', '2'); END $$",
    ] {
        h.edit(sql).await;
    }
    let claim = Relay::new(&h, 10).await.rows().await;
    assert_eq!(claim.events.len(), 2);
    for event in &claim.events {
        let [created_ms, claimed_ms] =
            [event.created_at, claim.claimed_at].map(|time| time.unix_timestamp_nanos() / 1_000_000);
        let id_ms = i128::try_from(event.id.as_u128() >> 80).expect("the timestamp has 48 bits");
        assert_eq!((event.id.get_version_num(), event.id.get_variant()), (7, uuid::Variant::RFC4122));
        assert!((created_ms..=claimed_ms + 1).contains(&id_ms), "{}", event.id);
    }
}
