//! Tests PostgreSQL-specific behaviour: schemas, row locations (`ctid`), locks, server settings and query
//! plans.

use std::sync::Arc;
use std::time::Duration;

use outbox_postgres::{
    PostgresOptions, PostgresStore, migrations_sql, migrations_sql_after, migrations_sql_in_transaction,
};
use outbox_store::{
    Claim, Claimed, Published, QueuePolicy, SchemaState, Settled, Store, StoreError, Verdict,
};
use outbox_tests::contract::{Harness, NewRow, StoreExt, insert, row};
use outbox_tests::fixture::Engine;
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::{shared, until_true};
use outbox_tests::proxy::{Condition, Proxy};
use outbox_tests::released::{RELEASES, restore};
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};
use uuid::Uuid;

use super::pages::vacuum;

fn published(claim: &Claim) -> Vec<Verdict> {
    vec![Verdict::Published { receipt: None }; claim.events.len()]
}

async fn claim(store: &PostgresStore, policy: &Arc<QueuePolicy>) -> Claim {
    match store.batch_claimer(Arc::clone(policy)).claim().await.expect("claim") {
        Claimed::Rows(claim) => claim,
        other => panic!("expected rows, got {other:?}"),
    }
}

async fn open(h: &PostgresHarness, timeout: Duration) -> PostgresStore {
    let mut options = PostgresOptions::from_url(h.url()).expect("url");
    options.statement_timeout = timeout;
    PostgresStore::connect(options).await.expect("connect")
}

async fn run(db: &mut PgConnection, sql: impl Into<String>) {
    raw_sql(AssertSqlSafe(sql.into())).execute(db).await.expect("sql");
}

/// Running the script from `migrate sql` is equivalent to `migrate`, even if the schema name needs quoting.
/// The resulting schema works for an insert-only producer and for a relay configured for a transaction
/// pooler.
#[tokio::test]
async fn the_migration_script_supports_schema_names_that_need_quoting() {
    const SCHEMA: &str = "we\"ird 'x' 5%s";
    let url = shared().create_database().await.expect("database");
    let mut db = PgConnection::connect(&url).await.expect("connect");
    let mut options = PostgresOptions::from_url(&url).expect("url");
    SCHEMA.clone_into(&mut options.schema);
    options.behind_pooler = true;
    let store = PostgresStore::connect(options).await.expect("connect");
    assert_eq!(store.schema_state().await.expect("state"), SchemaState::Missing);
    run(&mut db, migrations_sql(SCHEMA).expect("script")).await;
    assert!(matches!(store.schema_state().await.expect("state"), SchemaState::Current { .. }));
    assert_eq!(store.migrate().await.expect("migrate"), [0; 0]);

    let role = format!("producer_{}", rand::random::<u32>());
    let insert = "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload) \
                  VALUES (gen_random_uuid(), 'Order', '101', '{\"event\": \"OrderCreated\"}'::jsonb);";
    let late = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, available_at) VALUES ('Order', '102', now());";
    let quoted = "\"we\"\"ird 'x' 5%s\"";
    run(
        &mut db,
        format!(
            "create role {role}; grant usage on schema {quoted} to {role}; \
             grant insert on {quoted}.outbox_tasks to {role}; set role {role}; set search_path = {quoted}; {insert} {late} \
             reset role; reset search_path; drop owned by {role}; drop role {role};"
        ),
    )
    .await;
    let policy = Arc::new(QueuePolicy::named("default"));
    let claim = claim(&store, &policy).await;
    assert_eq!(claim.events.len(), 2);
    assert_eq!(store.settle(&policy, &claim, &published(&claim), 0).await.expect("settle"), Settled::Done);
    assert!(matches!(store.batch_claimer(policy).claim().await.expect("claim"), Claimed::Empty { .. }));
}

/// Another session deletes one claimed row and updates another, which changes that row's `ctid`. The
/// remaining rows must still be settled.
#[tokio::test]
async fn rows_whose_ctid_changed_are_settled() {
    let h = PostgresHarness::new(shared()).await;
    insert(&h, &[row("A", "A1"), row("B", "B1"), row("C", "C1")]).await;
    let store = open(&h, Duration::from_secs(10)).await;
    let policy = Arc::new(QueuePolicy::named("default"));
    let claim = claim(&store, &policy).await;
    h.edit("UPDATE outbox_tasks SET destination = 'elsewhere' WHERE aggregate_id = 'A'").await;
    h.edit("DELETE FROM outbox_tasks WHERE aggregate_id = 'B'").await;
    assert_eq!(store.settle(&policy, &claim, &published(&claim), 0).await.expect("settle"), Settled::Done);
    let rows = h.rows().await;
    assert_eq!(rows.len(), 2);
    assert!(rows.iter().all(|row| row.status == "PUBLISHED"), "{rows:?}");
    assert_eq!(h.claims().await, [0; 0]);
}

/// `CLUSTER` reorders the table, so claimed rows can swap their `ctid` values. Settling must still record
/// each outcome on the correct row.
#[tokio::test]
async fn rows_that_swap_ctids_keep_their_verdicts() {
    const SELECT_CTIDS: &str = "SELECT ctid::text FROM outbox_tasks ORDER BY seq";
    // Settling uses a different statement for each of these cases.
    let cases = [
        (Published::Keep, ["second", "fifth", "sixth"]),
        (Published::Keep, ["200"; 3]),
        (Published::Delete, ["200"; 3]),
    ];
    for (published, [second, fifth, sixth]) in cases {
        let h = PostgresHarness::new(shared()).await;
        let mut db = PgConnection::connect(h.url()).await.expect("connect");
        // Leave free slots at the start of the page, as in a busy table. The row versions that the claim
        // writes fill these slots in seq order.
        run(
            &mut db,
            "ALTER TABLE outbox_tasks SET (autovacuum_enabled = false);
             INSERT INTO outbox_tasks (aggregate_type, aggregate_id) SELECT 'Old', n::text FROM generate_series(1, 6) n",
        )
        .await;
        let rows = (1..=6).map(|n: u8| {
            let name = format!("A{n}");
            NewRow { id: Uuid::from_u128(u128::from(100 - n)), ..row(&name, &name) }
        });
        insert(&h, &rows.collect::<Vec<_>>()).await;
        run(&mut db, "DELETE FROM outbox_tasks WHERE aggregate_type = 'Old'").await;
        vacuum(&mut db).await;
        let store = open(&h, Duration::from_secs(10)).await;
        let policy = Arc::new(QueuePolicy { published, ..QueuePolicy::named("default") });
        let claim = claim(&store, &policy).await;
        let before: Vec<String> =
            sqlx::query_scalar(SELECT_CTIDS).fetch_all(&mut db).await.expect("read ctids");
        let swapped = async {
            loop {
                run(&mut db, "CLUSTER outbox_tasks USING outbox_tasks_pkey").await;
                let after: Vec<String> =
                    sqlx::query_scalar(SELECT_CTIDS).fetch_all(&mut db).await.expect("read ctids");
                // Rows with a higher `seq` have lower IDs, so clustering by ID reverses the rows. An exact
                // reversal may take several attempts, because `CLUSTER` also copies old row versions that are
                // still visible to a snapshot.
                if after.iter().rev().eq(&before) {
                    return;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(60), swapped)
            .await
            .expect("CLUSTER did not reverse the rows");

        let receipt = |text: &str| Verdict::Published { receipt: Some(text.to_owned()) };
        let error = || "refused".to_owned();
        let verdicts = [
            Verdict::Failed { error: error() },
            receipt(second),
            Verdict::Retry { after: Duration::ZERO, error: error() },
            Verdict::Requeue,
            receipt(fifth),
            receipt(sixth),
        ];
        assert_eq!(store.settle(&policy, &claim, &verdicts, 0).await.expect("settle"), Settled::Done);
        let rows = h.rows().await;
        let found: Vec<_> = rows
            .iter()
            .map(|row| (row.label.as_str(), row.status.as_str(), row.retry_count, row.receipt.as_deref()))
            .collect();
        let expected = [
            ("A1", "FAILED", 1, None),
            ("A2", "PUBLISHED", 0, Some(second)),
            ("A3", "PENDING", 1, None),
            ("A4", "PENDING", 0, None),
            ("A5", "PUBLISHED", 0, Some(fifth)),
            ("A6", "PUBLISHED", 0, Some(sixth)),
        ];
        let is_retained =
            |row: &&(&str, &str, i64, Option<&str>)| published == Published::Keep || row.3.is_none();
        assert_eq!(found, expected.iter().filter(is_retained).copied().collect::<Vec<_>>(), "{published:?}");
    }
}

/// Applies only the newer migrations, as an external migration tool would. New functions must get the owner
/// and `EXECUTE` grants of the existing functions, regardless of the default privileges.
#[tokio::test]
async fn an_upgrade_by_an_external_tool_preserves_owners_and_grants() {
    let url = restore(RELEASES[0], Engine::Postgres, &std::env::temp_dir()).await.expect("restore");
    let mut db = PgConnection::connect(&url).await.expect("connect");
    let number = rand::random::<u32>();
    let (owner, relay) = (format!("owner_{number}"), format!("relay_{number}"));
    let privileges = format!(
        "create role {owner}; create role {relay}; grant create on schema public to {owner}; \
         alter function outbox_claim_v1 owner to {owner}; grant execute on function outbox_claim_v1 to {relay}; \
         alter default privileges revoke execute on functions from public"
    );
    run(&mut db, privileges).await;

    let store = PostgresStore::connect(PostgresOptions::from_url(&url).expect("url")).await.expect("connect");
    let SchemaState::Behind { applied: 8, needed } = store.schema_state().await.expect("state") else {
        panic!("expected an outdated schema at version 8");
    };
    outbox_tests::postgres::psql(&url, &migrations_sql_after("public", 8).expect("script")).expect("upgrade");
    assert_eq!(store.schema_state().await.expect("state"), SchemaState::Current { applied: needed });
    let script = migrations_sql_after("public", needed).expect("script");
    assert!(script.starts_with("-- Nothing to do") && script.lines().count() == 1, "{script}");
    let select_privileges = "select proowner::regrole::text, has_function_privilege($1, oid, 'execute'), \
               has_function_privilege('public', oid, 'execute') from pg_proc where proname = 'outbox_settle_v2'";
    let privileges: (String, bool, bool) =
        sqlx::query_as(select_privileges).bind(&relay).fetch_one(&mut db).await.expect("read privileges");
    assert_eq!(privileges, (owner.clone(), true, false));
    run(&mut db, format!("drop owned by {owner}, {relay} cascade; drop role {owner}, {relay}")).await;
}

/// The migration script must not commit, because the external tool that runs the script controls the
/// transaction.
#[tokio::test]
async fn the_migration_script_runs_inside_an_external_transaction() {
    let url = shared().create_database().await.expect("database");
    let mut db = PgConnection::connect(&url).await.expect("connect");
    let store = PostgresStore::connect(PostgresOptions::from_url(&url).expect("url")).await.expect("connect");
    let script = migrations_sql_in_transaction("public", 0).expect("script");
    let mut transaction = db.begin().await.expect("begin");
    run(&mut transaction, script.clone()).await;
    transaction.rollback().await.expect("rollback");
    assert_eq!(store.schema_state().await.expect("state"), SchemaState::Missing);
    let mut transaction = db.begin().await.expect("begin");
    run(&mut transaction, script).await;
    transaction.commit().await.expect("commit");
    assert!(matches!(store.schema_state().await.expect("state"), SchemaState::Current { .. }));
}

/// If settling a claim waits too long for a row lock, the server cancels the statement. Nothing is changed,
/// so the relay can retry.
#[tokio::test]
async fn waiting_for_a_row_lock_times_out() {
    let h = PostgresHarness::new(shared()).await;
    let seqs = insert(&h, &[row("A", "A1")]).await;
    let store = open(&h, Duration::from_millis(300)).await;
    let policy = Arc::new(QueuePolicy::named("default"));
    let claim = claim(&store, &policy).await;
    let mut other_session = h.begin().await;
    other_session.lock_row(seqs[0]).await;
    let result = store.settle(&policy, &claim, &published(&claim), 0).await;
    assert!(matches!(result, Err(StoreError::Unavailable(_))), "{result:?}");
    assert_eq!(h.claims().await, [claim.token]);
    other_session.rollback().await;
    assert_eq!(store.settle(&policy, &claim, &published(&claim), 0).await.expect("settle"), Settled::Done);
}

/// A claim must fail quickly if the table is locked, even with a long statement timeout. A waiting claim
/// would keep the queue lock and block other relays.
#[tokio::test]
async fn a_claim_fails_quickly_on_a_locked_table() {
    let h = PostgresHarness::new(shared()).await;
    insert(&h, &[row("A", "A1")]).await;
    let store = open(&h, Duration::from_secs(120)).await;
    let policy = Arc::new(QueuePolicy::named("default"));
    let mut index_build = PgConnection::connect(h.url()).await.expect("connect");
    run(&mut index_build, "begin; lock table outbox_tasks in share mode").await;
    let mut claimer = store.batch_claimer(Arc::clone(&policy));
    let waited = tokio::time::timeout(Duration::from_secs(60), claimer.claim()).await;
    assert!(matches!(waited, Ok(Err(StoreError::Conflict(_)))), "{waited:?}");
    run(&mut index_build, "rollback").await;
    assert_eq!(claim(&store, &policy).await.events.len(), 1);
}

/// If settling a claim has to wait for a locked row, the relay must release the queue lock, so that other
/// keys can be claimed.
#[tokio::test]
async fn a_row_locked_by_another_session_does_not_stop_its_queue() {
    let h = PostgresHarness::new(shared()).await;
    let seqs = insert(&h, &[row("A", "A1")]).await;
    let store = open(&h, Duration::from_secs(120)).await;
    let policy = Arc::new(QueuePolicy::named("default"));
    let held = claim(&store, &policy).await;
    let mut other_session = h.begin().await;
    other_session.lock_row(seqs[0]).await;
    insert(&h, &[row("B", "B1")]).await;
    let verdicts = [Verdict::Retry { after: Duration::ZERO, error: "nack".to_owned() }];
    let settle =
        async { while !matches!(store.settle(&policy, &held, &verdicts, 0).await, Ok(Settled::Done)) {} };
    let mut observer = PgConnection::connect(h.url()).await.expect("connect");
    let claims = async {
        let waiting = "select exists (select from pg_stat_activity \
                       where datname = current_database() and wait_event_type = 'Lock')";
        while !sqlx::query_scalar::<_, bool>(waiting).fetch_one(&mut observer).await.expect("waiting") {}
        let mut claimer = store.batch_claimer(Arc::clone(&policy));
        while !matches!(claimer.claim().await.expect("claim"), Claimed::Rows(_)) {}
        other_session.rollback().await;
    };
    let both = async { tokio::join!(settle, claims) };
    tokio::time::timeout(Duration::from_secs(60), both)
        .await
        .expect("the settle and the claim should both finish");
}

/// If an idle connection becomes half-open, the next operation replaces the connection and succeeds, instead of
/// waiting for its own timeout and failing.
#[tokio::test]
async fn slow_operations_detect_half_open_connections() {
    let server = shared();
    let h = PostgresHarness::new(server).await;
    let proxy = Proxy::to(server.port()).await.expect("start proxy");
    let url = h.url().replace(&format!(":{}/", server.port()), &format!(":{}/", proxy.port()));
    let store = PostgresStore::connect(PostgresOptions::from_url(&url).expect("url")).await.expect("connect");
    store.stats().await.expect("stats");
    proxy.set_condition(Condition::Blackhole);
    assert!(
        tokio::time::timeout(Duration::from_millis(100), store.ping()).await.is_err(),
        "the proxy should drop the ping"
    );
    proxy.set_condition(Condition::Healthy);
    store.stats().await.expect("stats should succeed on a new connection");
}

/// When a call is cancelled, its connection must not be reused while the statement is still running.
#[tokio::test]
async fn connections_of_cancelled_calls_are_not_reused() {
    let h = PostgresHarness::new(shared()).await;
    let seqs = insert(&h, &[row("A", "A1")]).await;
    let store = open(&h, Duration::from_secs(10)).await;
    let policy = Arc::new(QueuePolicy::named("default"));
    let claim = claim(&store, &policy).await;
    let mut other_session = h.begin().await;
    other_session.lock_row(seqs[0]).await;
    for _ in 0..20 {
        let verdicts = published(&claim);
        let settle = store.settle(&policy, &claim, &verdicts, 0);
        assert!(
            tokio::time::timeout(Duration::from_millis(20), settle).await.is_err(),
            "the settle should block on the row lock"
        );
        store.ping().await.expect("ping");
    }
    other_session.rollback().await;
    // One of the cancelled statements may still acquire the row lock. Either way, the claim is settled
    // once.
    store.settle(&policy, &claim, &published(&claim), 0).await.expect("settle");
    assert_eq!(h.rows().await[0].status, "PUBLISHED");
}

/// At isolation levels above READ COMMITTED, a claim would not see the changes made by the previous holder of
/// the queue lock.
#[tokio::test]
async fn isolation_above_read_committed_is_rejected() {
    let h = PostgresHarness::new(shared()).await;
    let url = h.url();
    let mut db = PgConnection::connect(url).await.expect("connect");
    run(
        &mut db,
        "do $$ begin execute format('alter database %I set default_transaction_isolation = %L', current_database(), \
         'repeatable read'); end $$",
    )
    .await;
    let result = PostgresStore::connect(PostgresOptions::from_url(url).expect("url")).await.err();
    assert!(
        matches!(&result, Some(StoreError::Unfit(text)) if text.contains("READ COMMITTED")),
        "{result:?}"
    );
}

/// A claim changes no indexed column, so all its updates are heap-only tuple (HOT) updates. An index on
/// `status` would prevent HOT updates.
#[tokio::test]
async fn claims_are_hot_updates() {
    let h = PostgresHarness::new(shared()).await;
    let rows: Vec<_> = (0..200).map(|_| row("A", "A")).collect();
    insert(&h, &rows).await;
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    let mut transaction = db.begin().await.expect("begin");
    run(
        &mut transaction,
        "select outcome from outbox_claim_v4('default', true, false, false, 1, 'r', 60000, 'ready', 100, 100, 100, 1 << 24, \
         false, null, 0, '-infinity', 0, '{}', '{}', '{}', '{}', 0)",
    )
    .await;
    let updates: (i64, i64) = sqlx::query_as(
        "select pg_stat_get_xact_tuples_updated('outbox_tasks'::regclass), \
         pg_stat_get_xact_tuples_hot_updated('outbox_tasks'::regclass)",
    )
    .fetch_one(&mut *transaction)
    .await
    .expect("counts");
    assert_eq!(updates, (100, 100));
}

/// A safety scan claims rows on both sides of the scan cursor. Only the rows that the cursor has already
/// passed count as missed events.
#[tokio::test]
async fn a_safety_scan_counts_only_missed_rows() {
    let h = PostgresHarness::new(shared()).await;
    insert(&h, &[row("A", "A1"), row("B", "B1"), row("C", "C1")]).await;
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    for is_ordered in [true, false] {
        let missed = |full: bool| {
            AssertSqlSafe(format!(
                "select outcome, missed from outbox_claim_v4('default', {is_ordered}, false, false, {}, 'r', 60000, 'ready', 100, \
                 100, 100, 1 << 24, {full}, outbox_cursor_epoch_v1(), 3, '-infinity', 0, '{{}}', '{{}}', '{{}}', '{{}}', 0)",
                rand::random::<i32>(),
            ))
        };
        let mut transaction = db.begin().await.expect("begin");
        let regular: (String, i64) =
            sqlx::query_as(missed(false)).fetch_one(&mut *transaction).await.expect("claim");
        transaction.rollback().await.expect("rollback");
        let mut transaction = db.begin().await.expect("begin");
        let full: (String, i64) =
            sqlx::query_as(missed(true)).fetch_one(&mut *transaction).await.expect("claim");
        transaction.rollback().await.expect("rollback");
        assert_eq!((regular, full), (("Rows".into(), 0), ("Rows".into(), 2)), "{is_ordered}");
    }
}

/// Statistics count at most 10,000 ready rows and 10,000 delayed rows. Further ready rows are estimated from
/// their `seq` range, and further delayed rows are omitted.
#[tokio::test]
async fn big_backlogs_are_estimated() {
    let h = PostgresHarness::new(shared()).await;
    let store = open(&h, Duration::from_secs(10)).await;
    h.edit(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, available_at)
         SELECT 'Order', '1', CASE WHEN i > 30000 THEN now() + '1h'::interval END FROM generate_series(1, 45000) i",
    )
    .await;
    let stats = store.stats().await.expect("stats");
    // Counting stops at 10,000 ready rows and 10,000 delayed rows. The estimate adds the `seq` range of the
    // other 20,000 ready rows, and not the values that the delayed rows have used since.
    assert_eq!(stats[0].pending, 10_000 + 20_000 + 10_000, "{stats:?}");
    h.edit("DELETE FROM outbox_tasks WHERE seq > 9000").await;
    assert_eq!(store.stats().await.expect("stats")[0].pending, 9000);
}

/// Statistics include unregistered queues, whether their names sort before, between or after registered ones.
#[tokio::test]
async fn statistics_include_unregistered_queues() {
    let h = PostgresHarness::new(shared()).await;
    h.edit("INSERT INTO outbox_queues (queue) VALUES ('m')").await;
    h.edit(
        "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, available_at, status, settled_at, failed_at)
         VALUES ('a', 'Order', '1', NULL, 'PENDING', NULL, NULL), ('b', 'Order', '1', now() + '1h', 'PENDING', NULL, NULL),
           ('f', 'Order', '1', NULL, 'FAILED', now(), now()), ('m', 'Order', '1', NULL, 'PENDING', NULL, NULL),
           ('n', 'Order', '1', NULL, 'PENDING', NULL, NULL), ('z', 'Order', '1', now() + '1h', 'PENDING', NULL, NULL)",
    )
    .await;
    let store = open(&h, Duration::from_secs(10)).await;
    let stats = store.stats().await.expect("stats");
    let found: Vec<_> =
        stats.iter().map(|queue| (queue.queue.as_str(), queue.pending + queue.failed)).collect();
    assert_eq!(found, [("a", 1), ("b", 1), ("default", 0), ("f", 1), ("m", 1), ("n", 1), ("z", 1)]);
}

/// Applying retention to one queue must not scan the rows that other queues keep.
#[tokio::test]
async fn retention_does_not_scan_other_queues() {
    let h = PostgresHarness::new(shared()).await;
    h.edit(
        "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, status, settled_at)
         SELECT CASE WHEN i > 10 THEN 'other' ELSE 'default' END, 'Order', '1', 'PUBLISHED', now() - '2d'::interval
         FROM generate_series(1, 20000) i",
    )
    .await;
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    let mut transaction = db.begin().await.expect("begin");
    let number = async |transaction: &mut PgConnection, sql| {
        sqlx::query_scalar::<_, i64>(sql).fetch_one(transaction).await.expect("number")
    };
    let purge = "select outbox_purge_v1('default', 86400000, null, 1000)";
    assert_eq!(number(&mut transaction, purge).await, 10);
    let read = "select pg_stat_get_xact_tuples_fetched('outbox_settled'::regclass)";
    let read = number(&mut transaction, read).await;
    assert!((10..100).contains(&read), "{read} rows read");
}

/// After a connection fails, the pool discards its other idle connections too, so only one call fails.
#[tokio::test]
async fn terminated_sessions_cause_only_one_error() {
    let h = PostgresHarness::new(shared()).await;
    let store = open(&h, Duration::from_secs(10)).await;
    let (one, other) = tokio::join!(store.ping(), store.ping());
    one.and(other).expect("open two connections");
    let sessions = "pg_stat_activity WHERE datname = current_database() AND application_name = 'outbox'";
    h.edit(&format!("SELECT pg_terminate_backend(pid) FROM {sessions}")).await;
    let mut observer = PgConnection::connect(h.url()).await.expect("connect");
    until_true(&mut observer, &format!("NOT EXISTS (SELECT FROM {sessions})"))
        .await
        .expect("the sessions end");
    assert!(matches!(store.ping().await, Err(StoreError::Unavailable(_))));
    let (one, other) = tokio::join!(store.ping(), store.ping());
    one.and(other).expect("the pool should reconnect after one error");
}

#[tokio::test]
async fn the_search_for_unregistered_queues_is_not_planned_for_each_registered_one() {
    let h = PostgresHarness::new(shared()).await;
    h.edit("insert into outbox_queues (queue) select 'q' || n from generate_series(10, 59) n").await;
    h.edit(
        "insert into outbox_tasks (queue, aggregate_type, aggregate_id, available_at)
         values ('q20a', 'A', '1', null), ('q30a', 'A', '1', now() + interval '1 day'), ('q40a', 'A', '1', null)",
    )
    .await;
    h.edit("update outbox_tasks set status = 'FAILED', settled_at = now(), failed_at = now() where queue = 'q40a'").await;
    let search =
        "set debug_print_plan = on; set client_min_messages = log; select outbox_strange_queues_v1()";
    let output = std::process::Command::new("psql").args(["-XqAtc", search, h.url()]).output().expect("psql");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "q20a\nq30a\nq40a\n");
    let plans = String::from_utf8_lossy(&output.stderr).matches("{PLANNEDSTMT").count();
    assert!((1..25).contains(&plans), "{plans} plans");
}
