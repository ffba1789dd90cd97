//! Tests receivers that reject some events or destinations, and accept the rest.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Engine;

use super::receiver::{Receiver, Request, Response};
use super::{ENGINES, PUBLISHED, events_for, fixture};

const QUICK_RETRY: &str = "retry = { initial = \"50ms\", max = \"50ms\" }";
const SNOOZED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PENDING' AND held_since IS NOT NULL";
const FAILED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED'";

/// Longer than the time for which a success counts as evidence that the receiver is working.
const QUIET_PERIOD: Duration = Duration::from_millis(1200);

/// Starts a receiver that responds with `status` to keys that start with `bad`, and accepts all others.
async fn rejecting_bad_keys(status: u16) -> Result<Receiver> {
    Receiver::start(move |request| {
        Response::Status(if request.key.starts_with("bad") { status } else { 200 })
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_destinations_errors_pause_only_that_destination() -> Result<()> {
    for (status, engine) in [429, 410, 500, 401, 400, 404].into_iter().zip(ENGINES.into_iter().cycle()) {
        let is_broken = |request: &Request| request.destination == "broken";
        let script = move |request: &Request| match is_broken(request) {
            true => Response::RetryLater(status),
            false => Response::Status(200),
        };
        let receiver = Receiver::start(script).await?;
        let mut fixture = fixture(engine, &receiver, "", "").await?;
        fixture.enqueue(events_for("broken", 100)).await?;
        let relay = fixture.relay("relay")?;
        fixture.until(SNOOZED, 100, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        let requests = receiver.count(is_broken);
        fixture
            .enqueue(
                events_for("broken", 110).into_iter().skip(100).chain(events_for("healthy", 1)).collect(),
            )
            .await?;
        fixture.until(PUBLISHED, 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        fixture.until(&format!("{SNOOZED} AND retry_count = 0"), 110, HANG_TIMEOUT).await?;
        ensure!(receiver.count(is_broken) == requests, "{status}: Retry-After was ignored");
        ensure!(!relay.log().contains("sink unavailable"), "{status}: {}", relay.log());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_fails_if_no_destination_accepts_an_event() -> Result<()> {
    let receiver = Receiver::start(|_| Response::Status(503)).await?;
    let mut fixture = fixture(Engine::Sqlite, &receiver, "", "").await?;
    fixture.enqueue(events_for("only", 5)).await?;
    fixture.outbox_fails(&["run", "--once"]).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_events_404_does_not_pause_other_keys() -> Result<()> {
    let receiver = rejecting_bad_keys(404).await?;
    let mut fixture = fixture(Engine::Sqlite, &receiver, "retry.initial = \"1h\"", "").await?;
    fixture.insert("bad", 3).await?;
    let _relay = fixture.relay("relay")?;
    fixture.until(SNOOZED, 1, HANG_TIMEOUT).await?;
    fixture.insert("good", 1).await?;
    fixture.until(&format!("{PUBLISHED} AND last_error IS NULL"), 1, HANG_TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_poison_event_on_a_quiet_system_needs_only_one_later_success() -> Result<()> {
    for (status, engine) in [500, 503].into_iter().zip(ENGINES) {
        let receiver = rejecting_bad_keys(status).await?;
        let mut fixture = fixture(engine, &receiver, QUICK_RETRY, "").await?;
        fixture.insert("good", 1).await?;
        let relay = fixture.relay("relay")?;
        fixture.until(PUBLISHED, 1, HANG_TIMEOUT).await?;
        tokio::time::sleep(QUIET_PERIOD).await;
        fixture.insert("bad", 1).await?;
        receiver.wait_for(20, |request| request.key == "bad")?;
        ensure!(
            fixture.number("SELECT sum(retry_count) FROM outbox_tasks").await? == 0,
            "this could be an outage"
        );
        fixture.insert("good", 1).await?;
        fixture.until(FAILED, 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        ensure!(!relay.log().contains("sink unavailable"), "{status}: {}", relay.log());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_poison_events_attempts_add_up_across_processes() -> Result<()> {
    for (engine, ordering) in [(Engine::Sqlite, "key"), (Engine::Postgres, "none")] {
        let receiver = rejecting_bad_keys(500).await?;
        let queue = format!("max_retries = 2\nordering = \"{ordering}\"\nretry.initial = \"1h\"");
        let mut fixture = fixture(engine, &receiver, &queue, "").await?;
        fixture.insert("bad", 1).await?;
        let now = if engine == Engine::Sqlite { "0" } else { "now()" };
        // Only the first two runs have another event to compare with.
        for run in 0..4 {
            fixture.insert("good", u32::from(run < 2)).await?;
            fixture.outbox(&["run", "--once"])?;
            fixture
                .execute(&format!("UPDATE outbox_tasks SET available_at = {now} WHERE status = 'PENDING'"))
                .await?;
        }
        ensure!(fixture.number(FAILED).await? == 1, "{engine:?}: the event is not a dead letter");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_failed_before_uses_no_attempts_while_other_keys_fail_too() -> Result<()> {
    let receiver = rejecting_bad_keys(500).await?;
    let mut fixture = fixture(Engine::Postgres, &receiver, QUICK_RETRY, "").await?;
    fixture.enqueue(["bad1", "bad2"].map(|key| NewEvent::new("Order", key)).into()).await?;
    fixture.execute("UPDATE outbox_tasks SET retry_count = 1 WHERE aggregate_id = 'bad1'").await?;
    let _relay = fixture.relay("relay")?;
    receiver.wait_for(3, |request| request.key == "bad1")?;
    ensure!(
        fixture.number("SELECT sum(retry_count) FROM outbox_tasks").await? == 1,
        "the outage used an attempt"
    );
    Ok(())
}
