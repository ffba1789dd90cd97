//! PostgreSQL as applications and people treat it: what they write, empty, copy and forbid.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::contract::{Harness, Relay, insert, row};
use outbox_store::{Claimed, Claimer, QueuePolicy, Selection, Store, StoreError, Verdict};
use outbox_sweeper::{Sweeper, SweeperSettings};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::shared;
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tokio_util::sync::CancellationToken;

async fn refused(h: &PostgresHarness, sql: &str) -> String {
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    match sqlx::query(AssertSqlSafe(sql.to_owned())).execute(&mut db).await {
        Err(error) => error.to_string(),
        Ok(_) => panic!("it is taken: {sql}"),
    }
}

/// An SQL expression for text that does not compress.
const NOISE: &str = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 110) i)";

/// What no index could hold once the event has failed is refused where it is written; what compresses is not.
#[tokio::test]
async fn keys_that_no_index_holds_are_refused_at_the_insert() {
    for server in shared() {
        let h = PostgresHarness::new(server).await;
        let key = |key: &str| {
            format!(
                "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type) VALUES ('Page', {key}, 'P')"
            )
        };
        let error = refused(&h, &key(NOISE)).await;
        assert!(error.contains("aggregate_id: 3520 bytes"), "{error}");
        h.edit(&key("repeat('https://example.org/', 200)")).await;
        // It can wait in every index.
        let mut relay = Relay::with(&h, |policy| policy.on_failed = outbox_store::OnFailed::Block).await;
        let claim = relay.rows().await;
        relay.settle_all(&claim, Verdict::Failed { error: "no".into() }).await;
        assert_eq!(relay.store.retry_failed(&Selection::All).await.expect("retry"), 1);
        assert_eq!(relay.drain().await, ["P"]);
        assert_eq!(h.blocks().await, []);
    }
}

/// What some libraries write for a field that was not set.
#[tokio::test]
async fn an_empty_queue_is_the_default_and_the_nil_id_is_none() {
    for server in shared() {
        let h = PostgresHarness::new(server).await;
        let columns = "INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type)";
        h.edit(&format!("{columns} VALUES (gen_random_uuid(), '', 'Order', '1', 'A1')")).await;
        assert_eq!(Relay::new(&h, 10).await.drain().await, ["A1"]);
        let nil = format!(
            "{columns} VALUES ('00000000-0000-0000-0000-000000000000', 'default', 'Order', '1', 'A2')"
        );
        let error = refused(&h, &nil).await;
        assert!(error.contains("nil UUID"), "{error}");
    }
}

/// Copied from a column of the application, a payload arrives as it lay there: compressed. A batch is bounded by what it
/// will be in the relay's memory.
#[tokio::test]
async fn copied_payloads_count_with_their_full_size() {
    for server in shared() {
        let h = PostgresHarness::new(server).await;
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
}

/// Test suites empty tables between tests while a relay runs.
#[tokio::test]
async fn emptied_tables_stop_nothing() {
    for server in shared() {
        let h = PostgresHarness::new(server).await;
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
                // More than there were before.
                insert(&h, &["1", "2", "3", "4", "5", "6"].map(|key| row(key, key))).await;
                assert_eq!(relay.drain().await.len(), 6, "{ordering:?} after {truncate}");
            }
        }
    }
}

/// A trigger of the application refuses what the sweep wants to do to one claim: the others are recovered all the same.
#[tokio::test]
async fn a_claim_that_cannot_be_recovered_keeps_no_other_waiting() {
    for server in shared() {
        let h = PostgresHarness::new(server).await;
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
                Ok(None) => panic!("the claim that cannot be recovered is forgotten"),
                Err(error) => break error,
            }
        };
        assert_eq!(recovered, 8);
        assert!(
            matches!(&error, StoreError::Failed(_)) && error.to_string().contains("our own rule"),
            "{error}"
        );
    }
}

/// A sweep that waits for the database does not keep a relay from stopping.
#[tokio::test]
async fn a_stop_does_not_wait_for_a_sweep() {
    /// Far less than the sweep's statement may take.
    const SOON: Duration = Duration::from_secs(20);
    for server in shared() {
        let h = PostgresHarness::new(server).await;
        let mut db = PgConnection::connect(h.url()).await.expect("connect");
        let mut stranger = db.begin().await.expect("begin");
        let lock = "LOCK TABLE outbox_claims IN ACCESS EXCLUSIVE MODE";
        sqlx::query(lock).execute(&mut *stranger).await.expect("lock");
        let policy = Arc::new(QueuePolicy::named("default"));
        let sweeper = Sweeper::new(h.store().await, vec![policy], SweeperSettings::default());
        let stop = CancellationToken::new();
        let sweeping = tokio::spawn(sweeper.run(stop.clone(), || {}));
        let waiting =
            "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'outbox_claims'::regclass";
        while sqlx::query_scalar::<_, i64>(waiting).fetch_one(&mut *stranger).await.expect("locks") == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        stop.cancel();
        tokio::time::timeout(SOON, sweeping).await.expect("it waits for the sweep").expect("join");
    }
}

/// An application's trigger works in its own sessions, but not where no schema is searched: the relay names it.
#[tokio::test]
async fn a_trigger_that_does_not_find_its_table_is_named() {
    for server in shared() {
        let h = PostgresHarness::new(server).await;
        h.edit("CREATE TABLE audit_log (what text)").await;
        h.edit(
            "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS
             $$BEGIN INSERT INTO audit_log VALUES (tg_op); RETURN NULL; END$$",
        )
        .await;
        h.edit("CREATE TRIGGER audit AFTER INSERT OR UPDATE ON outbox_tasks FOR EACH ROW EXECUTE FUNCTION audit()").await;
        insert(&h, &[row("A", "A1")]).await;
        let mut relay = Relay::new(&h, 10).await;
        let error = relay.try_claim().await.expect_err("the trigger works").to_string();
        assert!(error.contains("public.audit of a trigger") && !error.contains("migrate up"), "{error}");
        h.edit("ALTER FUNCTION audit() SET search_path = public").await;
        assert_eq!(relay.drain().await, ["A1"]);
    }
}

/// Thousands of FAILED rows are tried again in parts: a new event of their queue does not wait for the last of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_events_go_out_while_thousands_are_retried() {
    for server in shared() {
        let h = PostgresHarness::new(server).await;
        h.edit(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, status, failed_at, settled_at, event_type)
             SELECT 'Order', i::text, 'FAILED', now(), now(), 'old' FROM generate_series(1, 30000) i",
        )
        .await;
        let store = h.store().await;
        let policy = Arc::new(QueuePolicy::named("default"));
        let mut claimer = store.claimer(Arc::clone(&policy));
        let retry = tokio::spawn({
            let store = h.store().await;
            async move { store.retry_failed(&Selection::All).await }
        });
        let mut new = 0;
        while new < 3 && !retry.is_finished() {
            insert(&h, &[row("new", "new")]).await;
            new += delivered_new(store.as_ref(), &policy, claimer.as_mut()).await;
        }
        assert!(!retry.is_finished(), "new events waited for the last retry");
        assert_eq!(retry.await.expect("join").expect("retry"), 30_000);
    }
}

/// Claims until a new event comes.
async fn delivered_new(store: &dyn Store, policy: &Arc<QueuePolicy>, claimer: &mut dyn Claimer) -> usize {
    loop {
        match claimer.claim().await {
            Ok(Claimed::Rows(claim)) => {
                let new =
                    claim.events.iter().filter(|event| event.event_type.as_deref() == Some("new")).count();
                let verdicts = vec![Verdict::Published { receipt: None }; claim.events.len()];
                while store.settle(policy, &claim, &verdicts).await.is_err() {}
                if new > 0 {
                    return new;
                }
            }
            _ => tokio::time::sleep(Duration::from_millis(2)).await,
        }
    }
}
