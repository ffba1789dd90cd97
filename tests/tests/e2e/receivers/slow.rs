//! Tests receivers that take long. A held response stands for a slow one.

use anyhow::{Context, Result};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Engine;

use super::receiver::{Receiver, Request, Response};
use super::{ENGINES, PUBLISHED, events_for, fixture};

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
            fixture.until(PUBLISHED, round + 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        }
        fixture.check_invariants().await?;
        receiver.release();
        fixture.until(PUBLISHED, 1519, HANG_TIMEOUT).await.with_context(|| relay.log())?;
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
        fixture.until(PUBLISHED, 50, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        receiver.release();
        fixture.until(&format!("{PUBLISHED} AND retry_count = 0"), 450, HANG_TIMEOUT).await?;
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
