//! Runs operator commands and plain SQL updates in random order, while the sink fails at random and relays
//! are killed. Changes that prevent delivery, such as cancelling events, are reverted before the queue
//! resumes. The sink must therefore receive all events, in order.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::checker::{self, Attempt, Outcome};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::seed;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

const TIMEOUT: Duration = Duration::from_secs(120);
/// With this batch size, a claim scans up to 256 rows.
const BATCH: u32 = 4;
const KEYS: u32 = 300;
const EVENTS_PER_ROUND: u32 = 300;

/// The repair scenarios. Each step is either a CLI command or the SET and WHERE clauses of an update. The
/// special step `undo` reverts the latest action that is still in effect, and `hold` holds the keys that have no block.
const REPAIRS: [&[&str]; 11] = [
    &["cancel --type a", "cancel --type b", "undo", "undo"],
    &["cancel --all", "failed restore --type b", "failed restore --all"],
    &["move --queue default --type a --to aside --allow-reordering", "undo --allow-reordering"],
    &[
        "move --queue default --to aside",
        "move --queue aside --type b --to default --allow-reordering",
        "move --queue aside --to default",
    ],
    &["SET status = 'FAILED' WHERE status = 'PENDING' AND event_type = 'a'", "failed discard --all", "undo"],
    &[
        "SET status = 'PUBLISHED', receipt = 'skipped' WHERE status = 'PENDING' AND event_type = 'b'",
        "SET status = 'PENDING' WHERE receipt = 'skipped'",
    ],
    &["SET queue = 'aside' WHERE event_type = 'b'", "SET queue = 'default' WHERE queue = 'aside'"],
    &["replay --type a"],
    &["replay --type c", "cancel --type c", "failed restore --all"],
    &["replay --type b --new-ids"],
    &["hold", "sweep", "release --all"],
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repairs_cause_no_loss_or_reordering_on_postgres() -> Result<()> {
    let seed = seed();
    run(Engine::Postgres, seed).await.with_context(|| format!("OUTBOX_TEST_SEED={seed}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repairs_cause_no_loss_or_reordering_on_sqlite() -> Result<()> {
    let seed = seed();
    run(Engine::Sqlite, seed).await.with_context(|| format!("OUTBOX_TEST_SEED={seed}"))
}

async fn run(engine: Engine, seed: u64) -> Result<()> {
    let (mut rng, mut replies) = (StdRng::seed_from_u64(seed), StdRng::seed_from_u64(!seed));
    let sink = Controller::bind(move |_| match replies.random_range(0..100) {
        0 => Reply::Reject("scripted".to_owned()),
        1 | 2 => Reply::Nack("scripted".to_owned()),
        _ => Reply::Ack,
    })
    .await?;
    let mut fixture = Fixture::new(engine, config(&sink)).await?;
    let mut relays = [fixture.relay("relay-0")?, fixture.relay("relay-1")?];
    fixture.outbox(&["pause", "aside"])?;
    let (mut repairs, mut attempts) = (REPAIRS, Vec::new());
    repairs.shuffle(&mut rng);
    for steps in repairs {
        fixture.outbox(&["pause", "default"])?;
        write(&mut fixture, &mut rng, &mut attempts).await?;
        fixture.until("SELECT count(*) FROM outbox_claims", 0, TIMEOUT).await?;
        for step in steps {
            perform(&mut fixture, step).await?;
            // The relay itself never leaves a row at infinity without a block.
            if !["hold", "sweep"].contains(step) {
                fixture.check_invariants().await.context(*step)?;
            }
        }
        fixture.outbox(&["resume", "default"])?;
        // A move needs no pause, and must wait for the claims that it meets.
        perform(&mut fixture, "move --queue default --to aside").await?;
        perform(&mut fixture, "move --queue aside --to default").await?;
        fixture.outbox(&["failed", "retry", "--all"])?;
        fixture.outbox(&["retry-now", "--all"])?;
        sleep(Duration::from_millis(rng.random_range(50..400))).await;
        if let Some((n, relay)) = relays.iter_mut().enumerate().nth(rng.random_range(0..4)) {
            relay.kill();
            *relay = fixture.relay(&format!("relay-{n}"))?;
        }
    }
    sink.set_script(|_| Reply::Ack);
    let deadline = Instant::now() + TIMEOUT;
    while fixture.number("SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED'").await? > 0 {
        ensure!(Instant::now() < deadline, "events are stuck: {}", relays[0].log());
        perform(&mut fixture, "SET status = 'PENDING' WHERE status = 'FAILED'").await?;
        sleep(Duration::from_millis(200)).await;
    }
    fixture.check_invariants().await?;

    let deliveries: Vec<Uuid> = sink.delivered().into_iter().map(|delivery| delivery.id).collect();
    let mut report = checker::check(&attempts, &deliveries);
    // The only events that the test did not write are the copies made by `replay --new-ids`.
    report.unexpected.sort_unstable();
    report.unexpected.dedup();
    let copies = fixture.number("SELECT events FROM outbox_actions WHERE what = 'copy'").await?;
    assert_eq!(std::mem::take(&mut report.unexpected).len(), usize::try_from(copies)?);
    ensure!(
        report.lost.is_empty() && report.inversions.is_empty(),
        "{} events lost, {} out of order",
        report.lost.len(),
        report.inversions.len()
    );
    Ok(())
}

fn config(sink: &Controller) -> String {
    let queue = format!(
        "sink = \"scripted\"\nbatch = {BATCH}\non_failed = \"block\"\nlease = \"2s\"\npublish_timeout = \"1s\"\n\
         retry = {{ initial = \"100ms\", factor = 2.0, max = \"1s\", jitter = 0.2 }}"
    );
    format!(
        "[queues.default]\n{queue}\n[queues.aside]\n{queue}\n[sweeper]\ninterval = \"200ms\"\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
        sink.address()
    )
}

/// Writes one round of events. A quarter of the events are concentrated on a few keys.
async fn write(fixture: &mut Fixture, rng: &mut StdRng, attempts: &mut Vec<Attempt>) -> Result<()> {
    let mut rows = Vec::new();
    for _ in 0..EVENTS_PER_ROUND {
        let keys = if rng.random_bool(0.25) { 3 } else { KEYS };
        let (id, key) = (Uuid::now_v7(), rng.random_range(0..keys).to_string());
        rows.push(format!("('{id}', 'Order', '{key}', '{}')", ["a", "b", "c"][rng.random_range(0..3)]));
        attempts.push(Attempt { id, key, position: attempts.len() as u64, outcome: Outcome::Committed });
    }
    let rows = rows.join(", ");
    fixture
        .execute(&format!(
            "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type) VALUES {rows}"
        ))
        .await
}

async fn perform(fixture: &mut Fixture, step: &str) -> Result<()> {
    if step.starts_with("SET") {
        return fixture.execute(&format!("UPDATE outbox_tasks {step}")).await;
    }
    if step == "hold" {
        let hold = format!(
            "UPDATE outbox_tasks SET available_at = {} WHERE status = 'PENDING' AND available_at IS NULL
             AND aggregate_id NOT IN (SELECT aggregate_id FROM outbox_blocked_keys)",
            fixture.engine().infinity()
        );
        return fixture.execute(&hold).await;
    }
    let mut command = step.to_owned();
    if let Some(options) = step.strip_prefix("undo") {
        let latest = "SELECT max(no) FROM outbox_actions WHERE undone_at IS NULL AND what <> 'restore'";
        command = format!("actions undo {}{options}", fixture.number(latest).await?);
    }
    // A replayed event follows later ones of its key, so its move back is refused.
    let has_replayed = fixture.number("SELECT count(*) FROM outbox_actions WHERE what = 'replay'").await? > 0;
    if has_replayed && step == "move --queue aside --to default" {
        command += " --allow-reordering";
    }
    fixture.outbox(&command.split(' ').collect::<Vec<_>>()).map(drop)
}
