//! Tests locks, privileges and table kinds that only PostgreSQL has.

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::cli::Cli;
use outbox_tests::fixture::Engine;
use outbox_tests::grants::documented_grants;

use super::{ADOPT_EVENTS, App, EVENTS, insert, run};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_transaction_delays_the_adoption_but_not_other_writers() -> Result<()> {
    let mut app = App::new(Engine::Postgres, &format!("{EVENTS}; {}", insert(1, "PROCESSING"))).await?;
    let mut open = app.connect().await?;
    run(
        &mut open,
        &format!(
            "SET application_name = poller; BEGIN; UPDATE events SET status = 'FAILED'; {}",
            insert(2, "PENDING")
        ),
    )
    .await?;
    let mut adopt = app.fixture.start(&ADOPT_EVENTS)?;
    adopt.wait_for_log("'poller'", HANG_TIMEOUT).await?;
    tokio::time::timeout(HANG_TIMEOUT / 2, app.run(&insert(3, "PENDING"))).await??;
    // Commit during an attempt, so that the row becomes a dead letter after the adoption's transaction has begun.
    let waiting = "SELECT count(*) FROM pg_locks WHERE relation = 'events'::regclass AND NOT granted \
                   AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    app.fixture.until(waiting, 1, HANG_TIMEOUT).await?;
    run(&mut open, "COMMIT").await?;
    ensure!(adopt.wait(HANG_TIMEOUT)?.success(), "{}", adopt.log());
    assert_eq!((app.deliver()?, app.fixture.count("FAILED").await?), (vec![2, 3], 1));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_adoption_releases_the_table_and_changes_nothing() -> Result<()> {
    let mut app =
        App::new(Engine::Postgres, &format!("{EVENTS}; {} {}", insert(1, "PENDING"), insert(2, "PENDING")))
            .await?;
    let slow = "event_type=case when n = 2 then pg_sleep(600)::text end";
    let mut adopt = app.fixture.start(&[&ADOPT_EVENTS[..], &["--map", slow]].concat())?;
    let sleeping =
        "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = current_database()";
    app.fixture.until(sleeping, 1, HANG_TIMEOUT).await?;
    adopt.terminate();
    assert_eq!(adopt.wait(HANG_TIMEOUT)?.code(), Some(1));
    tokio::time::timeout(HANG_TIMEOUT, app.assert_untouched(2)).await?
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn serializable_writers_do_not_conflict() -> Result<()> {
    let mut app = App::new(Engine::Postgres, EVENTS).await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    app.run("ANALYZE events").await?;
    let mut writers = [app.connect().await?, app.connect().await?];
    let begin = "BEGIN ISOLATION LEVEL SERIALIZABLE;";
    let steps = [
        format!("{begin} {}", insert(1, "PENDING")),
        format!("{begin} {}", insert(2, "PENDING")),
        insert(3, "PENDING"),
        insert(4, "PENDING"),
    ];
    for (step, sql) in steps.iter().map(String::as_str).chain(["COMMIT"; 2]).enumerate() {
        run(&mut writers[step % 2], sql).await?;
    }
    assert_eq!(app.deliver()?, [1, 3, 2, 4], "rows are forwarded at their commit");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_and_other_triggers_work() -> Result<()> {
    let tables = "CREATE TABLE events (n int, aggregate_type text DEFAULT 'Order', aggregate_id text DEFAULT 'k', payload json, status text,
            PRIMARY KEY (n, status)) PARTITION BY LIST (status);
        CREATE TABLE open_events PARTITION OF events FOR VALUES IN ('PENDING');
        CREATE TABLE other_events PARTITION OF events DEFAULT;
        CREATE TABLE audit (n int);
        CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (new.n); RETURN new; END';
        CREATE TRIGGER audit BEFORE UPDATE ON events FOR EACH ROW EXECUTE FUNCTION audit();";
    let mut app = App::new(Engine::Postgres, &format!("{tables} {}", insert(1, "PUBLISHED"))).await?;
    app.fails(&["adopt", "open_events", "--preset", "textbook"], "adopt its parent")?;
    app.fails(&ADOPT_EVENTS, "SET search_path")?;
    app.run("ALTER FUNCTION audit SET search_path = public").await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    app.run(&insert(2, "PENDING")).await?;
    assert_eq!((app.deliver()?, app.fixture.number("SELECT count(*) FROM open_events").await?), (vec![2], 0));

    // This trigger fires first, and moves the row to another ctid.
    let touch = "CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN UPDATE public.events SET last_error = NULL WHERE n = new.n; RETURN NULL; END';
        CREATE TRIGGER a_touch AFTER INSERT ON events FOR EACH ROW EXECUTE FUNCTION touch()";
    let mut app = App::new(Engine::Postgres, &format!("{EVENTS}; {touch}")).await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    app.run(&insert(1, "PENDING")).await?;
    assert_eq!(app.fixture.texts("SELECT status FROM events").await?, ["PUBLISHED"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_and_relays_need_no_new_privileges() -> Result<()> {
    let mut app = App::new(Engine::Postgres, EVENTS).await?;
    let role = format!("relay_{}", app.fixture.url.rsplit('/').next().unwrap_or_default());
    let relay =
        Cli::new(&format!("url = \"{}\"", app.fixture.url.replace("postgres@", &format!("{role}@"))))?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    app.run(&format!("CREATE ROLE {role} LOGIN; GRANT INSERT ON events TO {role}")).await?;
    app.run(&format!("SET ROLE {role}; {} RESET ROLE", insert(1, "PENDING"))).await?;
    app.run(&documented_grants(&role)?).await?;
    ensure!(relay.succeeds(&["check"])?.contains("pending rows could not be counted"));
    assert_eq!(app.deliver()?, [1]);
    relay.fails(&ADOPT_EVENTS, &["cannot adopt events"])?;

    // A role that may execute the trigger function still cannot use it on a table of its own.
    let attach = format!(
        "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO {role}; SET ROLE {role};
         CREATE TEMPORARY TABLE own AS SELECT 'PENDING' AS status LIMIT 0;
         DO $$ BEGIN EXECUTE (SELECT format('CREATE TRIGGER t AFTER INSERT ON own FOR EACH ROW EXECUTE FUNCTION %s()', function)
           FROM outbox_adoptions); END $$;
         INSERT INTO own VALUES ('PENDING')"
    );
    let error = app.run(&attach).await.err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(error.contains("only for public.events"), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_and_binary_payloads_are_not_parsed() -> Result<()> {
    let table = "CREATE DOMAIN document AS jsonb; CREATE TABLE t (a text, b bytea, c document)";
    let mut app = App::new(Engine::Postgres, table).await?;
    for column in ["a", "b", "c"] {
        let payload = format!("payload={column}");
        app.fixture.outbox(&[
            "adopt",
            "t",
            "--map",
            "aggregate_type='T'",
            "--map",
            "aggregate_id=1",
            "--map",
            &payload,
        ])?;
        app.run(r"INSERT INTO t VALUES ('not \ json', '\x00ff', '[1,2]')").await?;
    }
    let payloads =
        "SELECT coalesce(payload::text, encode(payload_bytes, 'escape')) FROM outbox_tasks ORDER BY seq";
    assert_eq!(app.fixture.texts(payloads).await?, [r"not \\ json", r"\000\377", "[1, 2]"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_serial_column_orders_the_backlog_better_than_its_times() -> Result<()> {
    // `now()` is the start of a transaction, which may then wait for the lock on its aggregate.
    let rows = format!(
        "{} {} UPDATE events SET created_at = now() - n * interval '1s'",
        insert(1, "PENDING"),
        insert(2, "PENDING")
    );
    let mut app = App::new(
        Engine::Postgres,
        &format!("{EVENTS}; ALTER TABLE events ADD created_at timestamptz; {rows}"),
    )
    .await?;
    ensure!(
        app.fixture
            .outbox(&[&ADOPT_EVENTS[..], &["--dry-run"]].concat())?
            .contains("no column records the order")
    );
    app.run("ALTER TABLE events ADD \"Position\" bigserial").await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    assert_eq!(app.deliver()?, [1, 2]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_a_renamed_column() -> Result<()> {
    let mut app = App::new(Engine::Postgres, EVENTS).await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    app.run("ALTER TABLE events RENAME aggregate_id TO order_id").await?;
    app.fails(&["check"], "The mapping no longer fits the table").map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_is_forwarded_as_it_is_at_the_commit() -> Result<()> {
    let mut app = App::new(Engine::Postgres, &EVENTS.replace("PRIMARY KEY", "")).await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    let rows = [insert(1, "FAILED"), insert(2, "PENDING"), insert(3, "PENDING")].concat();
    app.run(&format!(
        "BEGIN; {rows} INSERT INTO events (n, aggregate_id, payload) VALUES (4, NULL, '4');
         UPDATE events SET aggregate_id = 'k' WHERE n = 4; UPDATE events SET status = 'PENDING' WHERE n = 1;
         UPDATE events SET status = 'FAILED' WHERE n = 2; DELETE FROM events WHERE n = 3; COMMIT"
    ))
    .await?;
    assert_eq!(app.deliver()?, [1, 4]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_textbook_preset_uses_only_the_labels_of_a_status_enum() -> Result<()> {
    let table = "CREATE TYPE state AS ENUM ('PENDING', 'PUBLISHED');
        CREATE TABLE events (n int, aggregate_type text DEFAULT 'Order', aggregate_id text DEFAULT 'k', payload json,
            status state, created_at timestamptz);";
    let mut app = App::new(Engine::Postgres, &format!("{table} {}", insert(1, "PENDING"))).await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    app.run(&insert(2, "PENDING")).await?;
    assert_eq!(app.deliver()?, [1, 2]);
    Ok(())
}
