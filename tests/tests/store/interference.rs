//! Tests the PostgreSQL store under interference from applications and operators: unusual values, truncated
//! tables, custom triggers, table locks and bulk retries.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use outbox_admin::actions::bulk::{BulkOptions, plan_retry_all};
use outbox_admin::actions::runner::Runner;
use outbox_store::{Claimed, EventFilter, QueuePolicy, Selection, Store, StoreError, Verdict};
use outbox_sweeper::{Sweeper, SweeperSettings};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::contract::{BatchClaimer, Harness, Relay, StoreExt, insert, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use outbox_tests::postgres::shared;
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tokio_util::sync::CancellationToken;

async fn statement_error(h: &PostgresHarness, sql: &str) -> String {
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    match sqlx::query(AssertSqlSafe(sql.to_owned())).execute(&mut db).await {
        Err(error) => error.to_string(),
        Ok(_) => panic!("expected the statement to fail: {sql}"),
    }
}

/// A SQL expression that produces 3,520 bytes of text that PostgreSQL cannot compress.
const INCOMPRESSIBLE_TEXT: &str = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 110) i)";

/// The insert must reject an ordering key that is too large to index. Keys are indexed only after a failed
/// delivery, so the error would otherwise appear much later. A long key is accepted if it compresses enough.
#[tokio::test]
async fn keys_too_large_to_index_are_rejected_on_insert() {
    let h = PostgresHarness::new(shared()).await;
    let key = |key: &str| {
        format!(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type) VALUES ('Page', {key}, 'P')"
        )
    };
    let error = statement_error(&h, &key(INCOMPRESSIBLE_TEXT)).await;
    assert!(error.contains("aggregate_id: 3520 bytes"), "{error}");
    h.edit(&key("repeat('https://example.org/', 200)")).await;
    // Fail and retry the event to check that its key fits in every index.
    let mut relay = Relay::with(&h, |policy| policy.on_failed = outbox_store::OnFailed::Block).await;
    let claim = relay.rows().await;
    relay.settle_all(&claim, Verdict::Failed { error: "no".into() }).await;
    assert_eq!(relay.store.retry_failed(&Selection::All).await.expect("retry"), 1);
    assert_eq!(relay.drain().await, ["P"]);
    assert_eq!(h.blocks().await, []);
}

/// Some libraries write an empty string or the nil UUID for a field that was not set.
#[tokio::test]
async fn an_empty_queue_name_means_default_and_a_nil_id_is_rejected() {
    let h = PostgresHarness::new(shared()).await;
    let columns = "INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type)";
    h.edit(&format!("{columns} VALUES (gen_random_uuid(), '', 'Order', '1', 'A1')")).await;
    assert_eq!(Relay::new(&h, 10).await.drain().await, ["A1"]);
    let nil =
        format!("{columns} VALUES ('00000000-0000-0000-0000-000000000000', 'default', 'Order', '1', 'A2')");
    let error = statement_error(&h, &nil).await;
    assert!(error.contains("nil UUID"), "{error}");
}

/// A payload copied from an application's table may arrive already compressed. `batch_bytes` must apply to
/// the uncompressed size, which determines the relay's memory use.
#[tokio::test]
async fn batch_bytes_uses_the_uncompressed_payload_size() {
    let h = PostgresHarness::new(shared()).await;
    h.edit("CREATE TABLE documents (body json, bytes bytea)").await;
    h.edit("INSERT INTO documents SELECT json_build_object('a', repeat('x', 1000000)), NULL FROM generate_series(1, 4)")
        .await;
    h.edit("INSERT INTO documents SELECT NULL, convert_to(repeat('x', 1000000), 'UTF8') FROM generate_series(1, 4)")
        .await;
    h.edit(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload, payload_bytes)
         SELECT 'Document', row_number() OVER ()::text, body, bytes FROM documents",
    )
    .await;
    for ordering in [outbox_store::Ordering::Key, outbox_store::Ordering::None] {
        let mut relay =
            Relay::with(&h, |policy| (policy.batch_bytes, policy.ordering) = (2_500_000, ordering)).await;
        for _ in 0..2 {
            let claim = relay.rows().await;
            assert_eq!(claim.events.len(), 2, "{ordering:?}");
            relay.publish(&claim).await;
        }
    }
}

/// Application test suites often truncate tables between tests while a relay is running.
#[tokio::test]
async fn delivery_continues_after_truncate() {
    let h = PostgresHarness::new(shared()).await;
    for ordering in [outbox_store::Ordering::Key, outbox_store::Ordering::None] {
        let mut relay = Relay::with(&h, |policy| policy.ordering = ordering).await;
        for truncate in [
            "TRUNCATE outbox_tasks RESTART IDENTITY",
            "TRUNCATE outbox_tasks, outbox_queues, outbox_claims, outbox_blocked_keys RESTART IDENTITY",
        ] {
            for key in ["A", "B", "C"] {
                insert(&h, &[row(key, key)]).await;
                assert_eq!(relay.drain().await, [key]);
            }
            h.edit(truncate).await;
            insert(&h, &[row("A", "first")]).await;
            assert_eq!(relay.drain().await, ["first"], "{ordering:?} after {truncate}");
            h.edit(truncate).await;
            // Insert more rows than before, so that the restarted sequence passes the old cursor
            // position.
            insert(&h, &["1", "2", "3", "4", "5", "6"].map(|key| row(key, key))).await;
            assert_eq!(relay.drain().await.len(), 6, "{ordering:?} after {truncate}");
        }
    }
}

/// If an application's trigger makes the sweep fail for one claim, the other claims are still recovered.
#[tokio::test]
async fn an_unrecoverable_claim_does_not_block_other_recoveries() {
    let h = PostgresHarness::new(shared()).await;
    h.edit(
        "CREATE FUNCTION guard_it() RETURNS trigger LANGUAGE plpgsql AS
         $$BEGIN RAISE EXCEPTION 'our own rule'; END$$",
    )
    .await;
    h.edit(
        "CREATE TRIGGER guard_it BEFORE UPDATE ON outbox_tasks FOR EACH ROW
         WHEN (old.status = 'PROCESSING' AND new.event_type = 'bad') EXECUTE FUNCTION guard_it()",
    )
    .await;
    let rows: Vec<_> = (0..9).map(|n| row(&n.to_string(), if n == 4 { "bad" } else { "good" })).collect();
    insert(&h, &rows).await;
    let mut relay = Relay::new(&h, 1).await;
    for _ in 0..9 {
        relay.rows().await;
    }
    h.expire_claims().await;
    let mut recovered = 0;
    let error = loop {
        match relay.store.sweep(&relay.policy).await {
            Ok(Some(swept)) => recovered += swept.recovered,
            Ok(None) => panic!("the sweep did not report the unrecoverable claim"),
            Err(error) => break error,
        }
    };
    assert_eq!(recovered, 8);
    assert!(matches!(&error, StoreError::Failed(_)) && error.to_string().contains("our own rule"), "{error}");
}

/// A sweep that is waiting for a database lock does not delay shutdown.
#[tokio::test]
async fn shutdown_does_not_wait_for_a_sweep() {
    /// The time allowed for shutdown, which is much shorter than the sweep's statement timeout.
    const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
    let h = PostgresHarness::new(shared()).await;
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    let mut other_session = db.begin().await.expect("begin");
    let lock = "LOCK TABLE outbox_claims IN ACCESS EXCLUSIVE MODE";
    sqlx::query(lock).execute(&mut *other_session).await.expect("lock");
    let policy = Arc::new(QueuePolicy::named("default"));
    let sweeper = Sweeper::new(h.store().await, vec![policy], SweeperSettings::default());
    let stop = CancellationToken::new();
    let sweeping = tokio::spawn(sweeper.run(stop.clone(), || {}));
    let waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'outbox_claims'::regclass \
                   AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    while sqlx::query_scalar::<_, i64>(waiting).fetch_one(&mut *other_session).await.expect("locks") == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    stop.cancel();
    tokio::time::timeout(SHUTDOWN_TIMEOUT, sweeping)
        .await
        .expect("it waits for the sweep")
        .expect("shutdown waited for the blocked sweep");
}

/// A trigger that relies on the application's `search_path` fails in the relay's statements. The error must
/// name the trigger function.
#[tokio::test]
async fn a_search_path_error_names_the_trigger_function() {
    let h = PostgresHarness::new(shared()).await;
    h.edit("CREATE TABLE audit_log (what text)").await;
    h.edit(
        "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS
         $$BEGIN INSERT INTO audit_log VALUES (tg_op); RETURN NULL; END$$",
    )
    .await;
    h.edit(
        "CREATE TRIGGER audit AFTER INSERT OR UPDATE ON outbox_tasks FOR EACH ROW EXECUTE FUNCTION audit()",
    )
    .await;
    insert(&h, &[row("A", "A1")]).await;
    let mut relay = Relay::new(&h, 10).await;
    let error = relay.try_claim().await.expect_err("the trigger should fail").to_string();
    assert!(error.contains("public.audit of a trigger") && !error.contains("migrate up"), "{error}");
    h.edit("ALTER FUNCTION audit() SET search_path = public").await;
    assert_eq!(relay.drain().await, ["A1"]);
}

/// A bulk retry runs in batches, so new events in the same queue are delivered before it finishes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_events_are_delivered_during_a_bulk_retry() {
    const DEAD_LETTERS: u64 = 6_000;
    let h = PostgresHarness::new(shared()).await;
    h.edit(&format!(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, status, failed_at, settled_at, event_type)
         SELECT 'Order', i::text, 'FAILED', now(), now(), 'old' FROM generate_series(1, {DEAD_LETTERS}) i"
    ))
    .await;
    let (operator, store) = (h.store().await, h.store().await);
    let statuses = async || h.texts("SELECT DISTINCT status::text FROM outbox_tasks ORDER BY 1").await;
    let (admin, stop) = (operator.admin(), CancellationToken::new());
    let ids = admin.ids(&EventFilter::default()).await.expect("ids");
    let options = BulkOptions { who: "test", filter: "--all", command: "retry --all", rate: None };
    let runner = Runner::start(admin, plan_retry_all(ids, Vec::new(), &options)).await.expect("start");
    // The retry sends its next batch only when it is polled, so the test holds it after the first.
    let mut retry = Box::pin(runner.run(admin, &stop, &|_, _| {}));
    while statuses().await == ["FAILED"] {
        assert!((&mut retry).now_or_never().is_none(), "the retry has ended");
    }

    let policy = Arc::new(QueuePolicy::named("default"));
    insert(&h, &[row("new", "new")]).await;
    let mut claimer = store.batch_claimer(Arc::clone(&policy));
    let delivery = deliver_until_new(store.as_ref(), &policy, &mut claimer);
    tokio::time::timeout(HANG_TIMEOUT, delivery).await.expect("the retry holds up new events");
    assert!(statuses().await.contains(&"FAILED".to_owned()), "the retry was a single batch");
    assert_eq!(retry.await.expect("retry").events, DEAD_LETTERS);
}

/// Claims and settles batches until one contains an event labelled `new`.
async fn deliver_until_new(store: &dyn Store, policy: &Arc<QueuePolicy>, claimer: &mut BatchClaimer) {
    loop {
        match claimer.claim().await {
            Ok(Claimed::Rows(claim)) => {
                let verdicts = vec![Verdict::Published { receipt: None }; claim.events.len()];
                while store.settle(policy, &claim, &verdicts, 0).await.is_err() {}
                if claim.events.iter().any(|event| event.event_type.as_deref() == Some("new")) {
                    return;
                }
            }
            _ => tokio::time::sleep(Duration::from_millis(2)).await,
        }
    }
}
