//! Tests that a row is marked as done only if its committed content is in the outbox.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::Engine;
use outbox_tests::seed;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::{ADOPT_EVENTS, App, EVENTS, insert, on_both_engines};

on_both_engines!(
    every_committed_row_is_delivered_or_reported,
    rows_with_one_id_are_all_delivered,
    completing_a_row_keeps_its_place_in_the_order,
);

const ROUNDS: u32 = 4;
const TRANSACTIONS_PER_ROUND: u32 = 25;

/// The payload of each row, by its `n`. Every write has a payload of its own.
type Rows = BTreeMap<u64, u64>;

/// Writes random transactions to `events`, and remembers what they committed.
struct Producer {
    random: StdRng,
    last_payload: u64,
    rows: Rows,
    /// The payloads that may be delivered.
    deliverable: BTreeSet<u64>,
}

impl Producer {
    async fn transaction(&mut self, app: &mut App) -> Result<()> {
        let (mut rows, mut savepoint, mut deleted) = (self.rows.clone(), None, Vec::new());
        let mut script = "BEGIN;".to_owned();
        for _ in 0..self.random.random_range(1..10) {
            self.last_payload += 1;
            let payload = self.last_payload;
            let own_row =
                rows.keys().copied().filter(|n| !self.rows.contains_key(n)).choose(&mut self.random);
            let any_row = rows.keys().copied().choose(&mut self.random);
            let key = self.random.random_range(0..3);
            let insert = |n| {
                format!(
                    "INSERT INTO events (n, id, aggregate_id, payload) VALUES ({n}, '{n:032x}', '{key}', '{payload}')"
                )
            };
            let (statement, written) = match (self.random.random_range(0..10), own_row, any_row) {
                (0, Some(n), _) => {
                    (format!("UPDATE events SET payload = '{payload}' WHERE n = {n}"), Some(n))
                }
                // An ORM writes all columns again.
                (1, Some(n), _) => {
                    let columns =
                        format!("payload = '{payload}', aggregate_id = '{key}', status = 'PENDING'");
                    (format!("UPDATE events SET {columns} WHERE n = {n}"), Some(n))
                }
                (2, Some(n), _) => {
                    deleted.extend(rows.remove(&n));
                    (format!("DELETE FROM events WHERE n = {n}"), None)
                }
                (3, _, Some(n)) => {
                    let update =
                        "ON CONFLICT (n) DO UPDATE SET payload = excluded.payload, status = 'PENDING'";
                    (format!("{} {update}", insert(n)), Some(n))
                }
                (4, _, Some(n)) => {
                    deleted.extend(rows.remove(&n));
                    (format!("DELETE FROM events WHERE n = {n}; {}", insert(n)), Some(n))
                }
                (5, ..) => match savepoint.take() {
                    Some(earlier) => {
                        (rows, deleted) = earlier;
                        ("ROLLBACK TO s".to_owned(), None)
                    }
                    None => {
                        savepoint = Some((rows.clone(), deleted.clone()));
                        ("SAVEPOINT s".to_owned(), None)
                    }
                },
                _ => (insert(payload), Some(payload)),
            };
            rows.extend(written.map(|n| (n, payload)));
            script += &format!("\n{statement};");
        }
        let commits = self.random.random_bool(0.8);
        script += if commits { "COMMIT" } else { "ROLLBACK" };
        app.run(&script).await.context(script.clone())?;
        if commits {
            self.deliverable.extend(rows.values());
            // SQLite cannot tell such a delete from a cleanup, and `outbox adopt` warns about that.
            self.deliverable.extend(deleted.into_iter().filter(|_| app.engine == Engine::Sqlite));
            self.rows = rows;
        }
        let lost = "SELECT CAST(n AS text) FROM events e WHERE status <> 'PENDING' AND NOT EXISTS (SELECT 1 FROM outbox_tasks t \
                    WHERE CAST(t.payload AS text) = CAST(e.payload AS text) AND t.aggregate_id = e.aggregate_id)";
        let lost = app.fixture.texts(lost).await?;
        ensure!(lost.is_empty(), "rows {lost:?} are marked, but not in the outbox, after:\n{script}");
        Ok(())
    }
}

async fn every_committed_row_is_delivered_or_reported(engine: Engine) -> Result<()> {
    let seed = seed();
    for id in ["id=id", "id="] {
        write_randomly(engine, id, seed)
            .await
            .with_context(|| format!("OUTBOX_TEST_SEED={seed} --map {id}"))?;
    }
    Ok(())
}

async fn write_randomly(engine: Engine, id: &str, seed: u64) -> Result<()> {
    let mut app = App::new(engine, &format!("{EVENTS}; ALTER TABLE events ADD id text")).await?;
    app.fixture.outbox(&[&ADOPT_EVENTS[..], &["--map", id]].concat())?;
    let random = StdRng::seed_from_u64(seed);
    let mut producer = Producer { random, last_payload: 0, rows: Rows::new(), deliverable: BTreeSet::new() };
    let mut delivered = BTreeSet::new();
    for _ in 0..ROUNDS {
        for _ in 0..TRANSACTIONS_PER_ROUND {
            producer.transaction(&mut app).await?;
        }
        if app.fixture.number("SELECT count(*) FROM events WHERE status = 'PENDING'").await? > 0 {
            app.paste(&app.fails(&["check"], "pending row")?)?;
        }
        app.fixture.outbox(&["check"])?;
        for payload in app.deliver()? {
            ensure!(producer.deliverable.contains(&payload), "{payload} was delivered, but never committed");
            ensure!(delivered.insert(payload), "{payload} was delivered twice");
        }
        let missing: Vec<_> =
            producer.rows.iter().filter(|(_, payload)| !delivered.contains(payload)).collect();
        ensure!(missing.is_empty(), "these rows were not delivered: {missing:?}");
    }
    ensure!(delivered.len() > 50, "too few events for a meaningful test");
    app.fixture.check_invariants().await
}

async fn rows_with_one_id_are_all_delivered(engine: Engine) -> Result<()> {
    let table = "CREATE TABLE events (id text, n integer, aggregate_type text DEFAULT 'Order', aggregate_id text DEFAULT 'k',
        payload json, destination text, status text DEFAULT 'PENDING', PRIMARY KEY (id, n));";
    let row = |id: u32, n: u32| {
        format!(
            "INSERT INTO events (id, n, payload, destination) VALUES ('{id:032x}', {n}, '{id}', 'to{n}');"
        )
    };
    let mut app = App::new(engine, &[table, &row(1, 1), &row(2, 1), &row(2, 2), &row(3, 1)].concat()).await?;
    ensure!(app.fixture.outbox(&ADOPT_EVENTS)?.contains("no unique index covers only id"));
    app.run(&[row(4, 1), row(4, 2)].concat()).await?;
    // A row that the old poller puts back is in the outbox already.
    app.run("UPDATE events SET status = 'PENDING' WHERE CAST(payload AS text) = '1'").await?;
    assert_eq!(app.json(&ADOPT_EVENTS)?["skipped"], 1);
    assert_eq!(app.deliver()?, [1, 2, 2, 3, 4, 4]);
    let kept_ids = "SELECT destination FROM outbox_tasks WHERE CAST(id AS text) LIKE '00000000-0000-%'";
    assert_eq!(app.fixture.texts(kept_ids).await?, ["to1"; 4]);
    let new_ids = "SELECT destination FROM outbox_tasks WHERE substr(CAST(id AS text), 15, 1) = '7'";
    assert_eq!(app.fixture.texts(new_ids).await?, ["to2"; 2]);
    Ok(())
}

async fn completing_a_row_keeps_its_place_in_the_order(engine: Engine) -> Result<()> {
    let mut app = App::new(engine, EVENTS).await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    let rows = [1, 2, 3].map(|n| insert(n, "PENDING").replace(&format!("'{n}'"), "'0'")).concat();
    let updates = [3, 1, 2].map(|n| format!("UPDATE events SET payload = '{n}' WHERE n = {n};")).concat();
    app.run(&format!("BEGIN; {rows} {updates} COMMIT")).await?;
    assert_eq!(app.deliver()?, [1, 2, 3]);
    Ok(())
}
