//! Tests crashes, switchovers, restores and a frozen relay.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::Engine;
use outbox_tests::postgres::{self, Postgres};

use crate::chaos;
use crate::failover::switch_over_in_each_way;
use crate::kinds::{Kind, Session, on_each};
use crate::setup::{Setup, source_seq, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_cause_no_loss_or_reordering_with_or_without_pgbouncer() -> Result<()> {
    let direct = Box::pin(chaos::run(Kind::Postgres, Engine::Postgres, Duration::ZERO));
    let pooled = Box::pin(chaos::run_behind_pgbouncer(Kind::Postgres, Engine::Sqlite, Duration::ZERO));
    tokio::try_join!(direct, pooled).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_cause_no_loss_or_reordering_among_tenants() -> Result<()> {
    let cases = [(Kind::PostgresDatabases, Engine::Sqlite), (Kind::PostgresSchemas, Engine::Postgres)];
    on_each(cases, async |kind, engine| chaos::run(kind, engine, Duration::ZERO).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delivery_resumes_within_a_minute_of_a_standbys_promotion() -> Result<()> {
    switch_over_in_each_way::<Postgres>().await
}

const MARKED_ROWS: i64 = 250;
const DUMPED_ROWS: i64 = MARKED_ROWS + 50;

/// Returns what `pg_dump` prints for a source that has marked and unmarked rows, and that another store has read.
async fn dump(options: &[&str]) -> Result<String> {
    let mut setup = Setup::of(Kind::Postgres, Engine::Sqlite, "").await?;
    setup.succeeds(&["pause", "default"]).await?;
    setup.insert_many("default", MARKED_ROWS, "n").await?;
    setup.succeeds(&["run", "--once"]).await?;
    assert_eq!(setup.rows("held").await?, MARKED_ROWS);
    setup.insert_many("default", DUMPED_ROWS - MARKED_ROWS, &format!("{MARKED_ROWS} + n")).await?;
    setup.expire_lease().await?;
    // A dump has the rows in their physical order, which updates change.
    setup.execute("CLUSTER outbox_tasks USING outbox_tasks_pkey").await?;
    postgres::dump(&setup.sources[0].url, options)
}

/// Checks that each dumped row has arrived once, in order for its key and with the `seq` that it had.
fn check_restored(setup: &Setup<'_>) -> Result<()> {
    let mut delivered = setup.sink.delivered();
    delivered.retain(|delivery| delivery.aggregate_id != "other");
    delivered.sort_by(|a, b| a.aggregate_id.cmp(&b.aggregate_id));
    ensure!(delivered.is_sorted_by_key(|delivery| (&delivery.aggregate_id, source_seq(delivery))));
    delivered.sort_by_key(source_seq);
    let found: Vec<_> = delivered.iter().map(|delivery| (source_seq(delivery), delivery.body())).collect();
    // The trigger has renumbered the rows of both inserts.
    let seq = |n| n + 1 + if n < MARKED_ROWS { MARKED_ROWS } else { DUMPED_ROWS };
    let expected = (0..DUMPED_ROWS).map(|n| (Some(seq(n)), Some(n.to_string().into_bytes())));
    assert_eq!(found, expected.collect::<Vec<_>>());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_whole_dump_that_is_restored_beside_a_relay_is_delivered_in_order() -> Result<()> {
    let dump = dump(&["--clean", "--if-exists"]).await?;
    let mut setup = Setup::of(Kind::Postgres, Engine::Sqlite, "").await?;
    let relay = setup.store.relay("relay")?;
    setup.insert(&[("aggregate_id", "'other'")]).await?;
    setup.until_empty(&relay).await?;
    postgres::psql(&setup.sources[0].url, &dump)?;
    setup.until_empty(&relay).await?;
    check_restored(&setup)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_are_restored_in_chunks_into_a_live_table_are_delivered_in_order() -> Result<()> {
    let dump = dump(&["--data-only", "--table=outbox_tasks", "--rows-per-insert=100"]).await?;
    let mut setup = Setup::of(Kind::Postgres, Engine::Sqlite, "").await?;
    let relay = setup.store.relay("relay")?;
    let chunks: Vec<_> =
        dump.split_inclusive(";\n").filter_map(|part| Some(&part[part.find("INSERT INTO")?..])).collect();
    assert_eq!(chunks.len(), 3);
    for chunk in chunks {
        // This moves the relay's cursor past the transactions of the dumped rows.
        setup.insert(&[("aggregate_id", "'other'")]).await?;
        setup.until_empty(&relay).await?;
        postgres::psql(&setup.sources[0].url, chunk)?;
        setup.until_empty(&relay).await?;
    }
    check_restored(&setup)
}

/// Stops the relay's statements after they have changed a row, while the test has an advisory lock.
const STOP_CHANGES: &str = "
    CREATE FUNCTION wait_for_test() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0
    AS $$ BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END $$;
    CREATE TRIGGER wait_for_test AFTER UPDATE OF held OR DELETE ON outbox_tasks FOR EACH ROW EXECUTE FUNCTION wait_for_test()";
const STOPPED_STATEMENTS: &str = "
    SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_insert_waits_for_a_relay_that_is_frozen_in_a_delete_or_a_mark() -> Result<()> {
    const RESTART_SEQ: &str = "SELECT setval('outbox_tasks_seq_seq', 1, false)";
    let mut setup = Setup::of(Kind::Postgres, Engine::Sqlite, "").await?;
    setup.execute(&format!("{STOP_CHANGES}; SET lock_timeout = '1ms'")).await?;
    let mut gate = Session::open(&setup.sources[0].url).await?;
    let relay = setup.store.relay("relay")?;
    for (due, remaining) in [(("available_at", "NULL"), 0), (Kind::Postgres.in_an_hour(), 3)] {
        let row = Kind::Postgres.insert(&[("id", &format!("'{}'", uuid::Uuid::now_v7())), due]);
        gate.execute("SELECT pg_advisory_lock(1)").await?;
        setup.execute(&format!("{RESTART_SEQ}; {row}")).await?;
        until("the relay's statement", async || Ok(gate.number(STOPPED_STATEMENTS).await? == 1))
            .await
            .with_context(|| relay.log())?;
        relay.pause();
        // These rows repeat the id and the `seq` of the locked one, and the trigger renumbers them.
        setup.execute(&format!("{RESTART_SEQ}; {row} ON CONFLICT DO NOTHING; {row}")).await?;
        gate.execute("SELECT pg_advisory_unlock(1)").await?;
        relay.resume();
        setup.until_rows("NOT held", 0, &relay).await?;
        let is_settled = async || Ok(setup.rows("TRUE").await? == remaining);
        until("the deletes", is_settled).await.with_context(|| relay.log())?;
    }
    Ok(())
}
