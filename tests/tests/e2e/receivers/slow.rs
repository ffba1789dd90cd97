//! Tests receivers that take long. A held response stands for a slow one wherever that is possible.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::Engine;

use super::receiver::{Receiver, Request, Response};
use super::{ENGINES, PUBLISHED, TIMEOUT, events_for, fixture};

/// Queue and sink settings with which no held request times out during a test.
const PATIENT_QUEUE: &str = "lease = \"20m\"\npublish_timeout = \"10m\"";
const PATIENT_SINK: &str = "request_timeout = \"10m\"";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_requests_delay_only_their_own_keys() -> Result<()> {
    for engine in ENGINES {
        let script = |request: &Request| match request.key.starts_with("slow") {
            true => Response::Held,
            false => Response::Status(200),
        };
        let receiver = Receiver::start(script).await?;
        let mut fixture =
            fixture(engine, &receiver, &format!("batch = 20\n{PATIENT_QUEUE}"), PATIENT_SINK).await?;
        let relay = fixture.relay("relay")?;
        // Each round leaves one more claim unfinished. The first slow key also has more events than a scan reads.
        for round in 0..10 {
            let slow = (0..if round == 0 { 1500 } else { 1 })
                .map(|_| NewEvent::new("Order", format!("slow{round}")));
            fixture.enqueue(slow.chain([NewEvent::new("Order", "prompt")]).collect()).await?;
            fixture.until(PUBLISHED, round + 1, TIMEOUT).await.with_context(|| relay.log())?;
        }
        fixture.check_invariants().await?;
        receiver.release();
        fixture.until(PUBLISHED, 1519, TIMEOUT).await.with_context(|| relay.log())?;
        receiver.check_once_and_in_order()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_destination_with_a_backlog_leaves_connections_for_the_others() -> Result<()> {
    for (engine, ordering) in [(Engine::Sqlite, "key"), (Engine::Postgres, "key"), (Engine::Postgres, "none")]
    {
        let receiver = Receiver::start(|request| match request.destination.as_str() {
            "slow" => Response::Held,
            _ => Response::Status(200),
        })
        .await?;
        let queue = format!("batch = 50\nordering = \"{ordering}\"\n{PATIENT_QUEUE}");
        let mut fixture = fixture(engine, &receiver, &queue, PATIENT_SINK).await?;
        fixture.enqueue(events_for("slow", 400)).await?;
        fixture.enqueue(events_for("prompt", 50)).await?;
        let relay = fixture.relay("relay")?;
        fixture.until(PUBLISHED, 50, TIMEOUT).await.with_context(|| relay.log())?;
        receiver.release();
        fixture.until(&format!("{PUBLISHED} AND retry_count = 0"), 450, TIMEOUT).await?;
        receiver.check_once_and_in_order()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unordered_queue_sends_the_events_of_one_key_concurrently() -> Result<()> {
    let receiver = Receiver::start(|_| Response::Held).await?;
    let queue = format!("ordering = \"none\"\n{PATIENT_QUEUE}");
    let mut fixture = fixture(Engine::Sqlite, &receiver, &queue, PATIENT_SINK).await?;
    fixture.insert("same", 20).await?;
    let _relay = fixture.relay("relay")?;
    receiver.wait_for(16, |_| true)
}

/// The backlog takes more than twice `publish_timeout`, but each request takes only a fraction of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_healthy_request_is_not_abandoned_when_its_batch_runs_out_of_time() -> Result<()> {
    let deliver = async |time_scale: u32| {
        let receiver =
            Receiver::start(move |_| Response::OkAfter(Duration::from_millis(700) * time_scale)).await?;
        let queue = format!("lease = \"20m\"\npublish_timeout = \"{}s\"", 3 * time_scale);
        let mut fixture = fixture(Engine::Postgres, &receiver, &queue, PATIENT_SINK).await?;
        fixture.enqueue((0..160).map(|n| NewEvent::new("Order", (n % 80).to_string())).collect()).await?;
        fixture.outbox(&["run", "--once"])?;
        ensure!(fixture.number(PUBLISHED).await? == 160, "some events were not delivered");
        receiver.check_once_and_in_order()
    };
    // A busy machine can delay a request past the short timeout. A relay that abandons requests fails at any scale.
    match deliver(1).await {
        Ok(()) => Ok(()),
        Err(error) => deliver(10).await.context(error),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_while_the_relay_is_suspended_is_not_an_attempt() -> Result<()> {
    // A busy machine can let a request time out while the relay is running. Only then is the longer timeout used.
    for timeout in [3, 30].map(Duration::from_secs) {
        let is_first = AtomicBool::new(true);
        let receiver = Receiver::start(move |_| match is_first.swap(false, Ordering::Relaxed) {
            true => Response::Held,
            false => Response::Status(200),
        })
        .await?;
        let queue = format!("max_retries = 1\n{PATIENT_QUEUE}");
        let sink = format!("request_timeout = \"{}s\"", timeout.as_secs());
        let mut fixture = fixture(Engine::Sqlite, &receiver, &queue, &sink).await?;
        fixture.insert("a", 1).await?;
        // The event has failed before, so one more attempt would make it a dead letter.
        fixture.execute("UPDATE outbox_tasks SET retry_count = 1").await?;
        let (started, suspension) = (Instant::now(), timeout + Duration::from_millis(500));
        let relay = fixture.relay("relay")?;
        receiver.wait_for(1, |_| true)?;
        fixture.pause(&relay).await?;
        tokio::time::sleep(suspension).await;
        relay.resume();
        fixture
            .until(&format!("{PUBLISHED} OR status = 'FAILED'"), 1, TIMEOUT)
            .await
            .with_context(|| relay.log())?;
        if fixture.number(&format!("{PUBLISHED} AND retry_count = 1")).await? == 1 {
            return Ok(());
        }
        ensure!(started.elapsed() >= suspension + timeout, "the timeout was an attempt: {}", relay.log());
    }
    bail!("even the longer timeout was an attempt")
}
