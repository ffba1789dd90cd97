//! Tests queues whose `destination` can never work.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::brokers::aws::{Emulator, REGION};
use outbox_tests::certificates::make_certificates;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use tempfile::TempDir;

use super::Service;
use super::gateway::Gateway;

const TIMEOUT: Duration = Duration::from_secs(60);
const UNHARMED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PENDING' AND retry_count = 0";

/// Returns a queue URL. It only names the queue, because every request goes to the sink's endpoint.
fn url(region: &str, name: &str) -> String {
    format!("https://sqs.{region}.amazonaws.com/123456789012/{name}")
}

fn event(key: &str, number: u32) -> NewEvent {
    NewEvent::new("Order", key).json_text(number.to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_wait_for_a_corrected_template_and_then_arrive_in_order() -> Result<()> {
    on_both_engines(async |engine| {
        let gateway = Gateway::start(Service::Sqs, None).await?;
        let bodies = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&bodies);
        gateway.inject(move |entry| {
            received.lock().unwrap().extend(entry.map(|entry| entry.body.clone()));
            None
        });
        let valid = url(REGION, "{{ aggregate_id }}.fifo");
        let config = format!(
            "[queues.default]\nsink = \"aws\"\nbatch = 4\ndestination = \"{{{{ aggregate_id }}}}.events\"\n\
             [queues.other]\nsink = \"aws\"\ndestination = \"{valid}\"\n[sinks.aws]\n{}",
            Service::Sqs.sink(gateway.port)
        );
        let mut fixture = Fixture::new(engine, config).await?;
        let output = fixture.outbox_fails(&["check"])?;
        ensure!(
            output.contains("queues.default.destination") && output.contains("can never be valid"),
            "{output}"
        );
        ensure!(!output.contains("queues.other"), "{output}");

        let own = url(REGION, "own.fifo");
        let mut events: Vec<_> = (1..=10).map(|number| event("a", number)).collect();
        events.extend([event("a", 11).destination(&own), event("b", 100).destination(&own)]);
        events.extend([event("c", 100).queue("other"), event("not valid", 100).queue("other")]);
        fixture.enqueue(events).await?;
        let mut relay = fixture.relay("relay")?;
        relay.wait_for_log("invalid queue configuration", TIMEOUT).await?;
        relay.wait_for_log("events snoozed", TIMEOUT).await?;
        fixture.until("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NOT NULL", 3, TIMEOUT).await?;
        relay.terminate();
        ensure!(relay.wait(TIMEOUT)?.success(), "{}", relay.log());
        let failed = fixture.texts("SELECT aggregate_id FROM outbox_tasks WHERE status = 'FAILED'").await?;
        assert_eq!((failed, fixture.number(UNHARMED).await?), (vec!["not valid".to_owned()], 11));
        let mut why = fixture.start(&["why", "default", "--format", "json"])?;
        why.wait(TIMEOUT)?;
        ensure!(why.log().contains("\"misconfigured\"") && why.log().contains("a.events"), "{}", why.log());
        let output = fixture.outbox_fails(&["run", "--once"])?;
        ensure!(output.contains("events of queue default were not delivered"), "{output}");

        bodies.lock().unwrap().clear();
        fixture.outbox(&["run", "--once", "--set", &format!("queues.default.destination={valid}")])?;
        assert_eq!(*bodies.lock().unwrap(), Vec::from_iter((1..=11).map(|number| number.to_string())));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_sent_to_a_destination_in_another_region() -> Result<()> {
    for (service, destination) in [
        (Service::Sqs, url("us-east-1", "orders.fifo")),
        (Service::Sns, "arn:aws:sns:us-east-1:123456789012:orders.fifo".to_owned()),
    ] {
        let gateway = Gateway::start(service, None).await?;
        let config = format!(
            "[queues.default]\nsink = \"aws\"\ndestination = \"{destination}\"\n[sinks.aws]\n{}",
            service.sink(gateway.port)
        );
        let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
        fixture.enqueue(vec![event("a", 1), event("b", 1).destination(&destination)]).await?;
        for command in [&["check"][..], &["run", "--once"]] {
            let output = fixture.outbox_fails(command)?;
            ensure!(output.contains("is in region us-east-1, but the sink sends to eu-west-1"), "{output}");
        }
        assert_eq!((fixture.number(UNHARMED).await?, gateway.take_calls()?.0), (2, vec![]));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_from_the_environment_is_compared_too() -> Result<()> {
    let files = TempDir::new()?;
    make_certificates(files.path())?;
    let emulator = Emulator::moto(Some(files.path()))?;
    let config = format!(
        "[queues.default]\nsink = \"aws\"\ndestination = \"{}\"\n[sinks.aws]\ntype = \"sqs\"\n\
         endpoint = \"https://localhost:{}\"\nca_file = {:?}\naccess_key_id = \"test\"\nsecret_access_key = \"test\"\n",
        url("us-east-1", "{{ aggregate_type }}.fifo"),
        emulator.port(),
        files.path().join("ca.crt")
    );
    let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
    fixture
        .environment
        .extend([("HOME", files.path().display().to_string()), ("AWS_REGION", REGION.to_owned())]);
    fixture.enqueue(vec![event("a", 1)]).await?;
    for command in [&["check"][..], &["run", "--once"]] {
        let output = fixture.outbox_fails(command)?;
        ensure!(
            output.contains("queues.default.destination") && output.contains("us-east-1, but"),
            "{output}"
        );
    }
    assert_eq!(fixture.number(UNHARMED).await?, 1);
    Ok(())
}
