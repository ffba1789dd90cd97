//! Checks that each key's events match the history of its row, while writers race and relays are killed.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::cli::{connect, sql};
use outbox_tests::fixture::{Engine, Fixture};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use uuid::Uuid;

const WRITERS: u64 = 8;
const KEYS: u32 = 40;
const TRANSACTIONS_PER_WRITER: u64 = 120;
const TRANSACTIONS_PER_KILL: u64 = 160;

/// Changes one or two accounts, each of which records the ids of its events in the order of its updates.
async fn transact(db: &mut sqlx::PgConnection, rng: &mut StdRng) -> Result<()> {
    // Low keys are busier.
    let mut keys = Vec::from_iter(
        (0..rng.random_range(1..3)).map(|_| rng.random_range(0..KEYS).min(rng.random_range(0..KEYS))),
    );
    // The application's own row locks need an order.
    keys.sort_unstable();
    let (inserts, updates): (Vec<_>, Vec<_>) = keys
        .into_iter()
        .map(|key| {
            let id = Uuid::now_v7();
            let insert = format!("insert into outbox_tasks (id, aggregate_type, aggregate_id) values ('{id}', 'Account', '{key}')");
            (insert, format!("update accounts set history = history || '{id}'::uuid where key = '{key}'"))
        })
        .unzip();
    let undone = format!(
        "savepoint s; select outbox_enqueue('Account', '{}'); rollback to s",
        rng.random_range(0..KEYS)
    );

    sql(db, "begin").await?;
    for statement in if rng.random_bool(0.7) { [inserts, updates] } else { [updates, inserts] }.concat() {
        match rng.random_range(0..8) {
            0 => sql(db, &format!("{undone}; {statement}")).await?,
            1 => sql(db, &format!("savepoint t; {statement}; release t")).await?,
            _ => sql(db, &statement).await?,
        }
        if rng.random_bool(0.05) {
            tokio::time::sleep(Duration::from_millis(rng.random_range(10..100))).await;
        }
    }
    sql(db, if rng.random_bool(0.15) { "rollback" } else { "commit" }).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_key_is_delivered_in_the_order_of_its_rows_history() -> Result<()> {
    let sink = Controller::bind(|_| Reply::Ack).await?;
    let config = format!(
        "[queues.default]\nsink = \"scripted\"\nlease = \"2h\"\npublish_timeout = \"1h\"\nmax_retries = 100\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\n[sweeper]\ninterval = \"200ms\"\n",
        sink.address()
    );
    let mut fixture = Fixture::new(Engine::Postgres, config).await?;
    fixture.execute("create table accounts (key text primary key, history uuid[] default '{}')").await?;
    fixture.execute(&format!("insert into accounts (key) select generate_series(0, {KEYS} - 1)")).await?;

    let (url, finished) = (fixture.url.clone(), watch::Sender::new(0));
    let writers = try_join_all((0..WRITERS).map(async |writer| {
        let (mut db, mut rng) = (connect(&url).await?, StdRng::seed_from_u64(outbox_tests::seed() + writer));
        for _ in 0..TRANSACTIONS_PER_WRITER {
            transact(&mut db, &mut rng).await?;
            finished.send_modify(|count| *count += 1);
        }
        anyhow::Ok(())
    }));
    let kills = async {
        for round in 1..=WRITERS * TRANSACTIONS_PER_WRITER / TRANSACTIONS_PER_KILL {
            let mut relays = [fixture.relay("first")?, fixture.relay("second")?];
            finished.subscribe().wait_for(|count| *count >= round * TRANSACTIONS_PER_KILL).await?;
            for relay in &mut relays {
                relay.kill();
            }
            fixture.wait_for_sessions_to_end().await?;
            fixture.expire_leases().await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(writers, kills)?;

    let relay = fixture.relay("last")?;
    let unsent = "select count(*) from outbox_tasks where status <> 'PUBLISHED'";
    fixture.until(unsent, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    fixture.check_invariants().await?;
    let (mut first_deliveries, mut seen) = (sink.delivered(), HashSet::new());
    first_deliveries.retain(|delivery| seen.insert(delivery.id));
    for key in (0..KEYS).map(|key| key.to_string()) {
        let history =
            fixture.texts(&format!("select unnest(history)::text from accounts where key = '{key}'")).await?;
        let of_key = first_deliveries.iter().filter(|delivery| delivery.aggregate_id == key);
        assert_eq!(
            Vec::from_iter(of_key.clone().map(|delivery| delivery.id.to_string())),
            history,
            "key {key}"
        );
        assert!(of_key.is_sorted_by_key(|delivery| delivery.seq), "key {key}");
    }
    Ok(())
}
