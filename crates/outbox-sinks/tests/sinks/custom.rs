//! Tests what the relay guarantees to a custom sink.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::custom::{CheckSummary, CustomSink, ErrorKind, Message, Secret, SendError};
use outbox_sinks::{Progress, SendResult, Sink, SinkSpec};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::common::{event, messages, soon};

#[derive(serde::Deserialize)]
struct Options {
    concurrency: u32,
    check: String,
    pin: Secret,
}

/// Does what each message's body says. Panics if it gets more concurrent calls than it allows.
struct Puppet {
    options: Options,
    slots: Semaphore,
}

impl Puppet {
    async fn perform(&self, action: &[u8]) -> Result<(), SendError> {
        let _slot = self.slots.try_acquire().unwrap();
        sleep(Duration::from_millis(10)).await;
        match action {
            b"hang" => std::future::pending().await,
            b"panic" => panic!("a bug in the sink"),
            b"deny" => {
                Err(SendError::new(ErrorKind::Access, format!("denied\n{}", self.options.pin.expose())))
            }
            _ => Ok(()),
        }
    }
}

impl CustomSink for Puppet {
    async fn send(&self, message: &Message<'_>) -> Result<Option<String>, SendError> {
        self.perform(message.body.as_deref().unwrap()).await.map(|()| Some(message.event.seq.to_string()))
    }

    async fn check(&self) -> Result<CheckSummary, SendError> {
        self.perform(self.options.check.as_bytes())
            .await
            .map(|()| CheckSummary::new(self.options.pin.expose()))
    }

    async fn authenticate(&self) -> Result<(), String> {
        if self.options.check == "no token" { std::future::pending().await } else { Ok(()) }
    }

    fn concurrency(&self) -> u32 {
        self.options.concurrency
    }

    fn request_timeout(&self) -> Option<Duration> {
        Some(Duration::from_secs(1))
    }

    fn validate_destination(&self, destination: &str) -> Result<(), String> {
        Err(format!("{destination} is invalid"))
    }
}

fn create(options: Options) -> Result<Puppet, Infallible> {
    options.pin.expose().parse::<u32>().unwrap();
    Ok(Puppet { slots: Semaphore::new(options.concurrency as usize), options })
}

fn build(table: &Value) -> Result<Arc<dyn Sink>, String> {
    SinkSpec::custom("puppet", create, table, |option| option == "pin")?.build("mine")
}

fn puppet(concurrency: u32, check: &str) -> Result<Arc<dyn Sink>, String> {
    build(&json!({ "concurrency": concurrency, "check": check, "pin": "314159" }))
}

async fn deliver(sink: &dyn Sink, batch: &[Message<'_>]) -> Vec<SendResult> {
    sink.deliver(batch, &Progress::new(soon())).await.into_iter().map(|report| report.seen).collect()
}

#[tokio::test(start_paused = true)]
async fn a_failure_holds_back_only_the_later_events_of_its_key() {
    let timeout = SendResult::Silent { error: "no response within the `request_timeout` of 1s".to_owned() };
    let panic = SendResult::refused(ErrorKind::Server, "the sink panicked; the relay's log has the details");
    for (action, destination, failure) in [
        ("hang", None, timeout),
        ("panic", None, panic),
        ("deny", None, SendResult::refused(ErrorKind::Access, "denied ***")),
        ("accept", Some("x"), SendResult::refused(ErrorKind::Message, "x is invalid")),
    ] {
        for concurrency in [1, 8] {
            let events = [event(1, "a", action), event(2, "a", "accept"), event(3, "b", "accept")];
            let mut batch = messages(&events);
            batch[0].destination = destination.map(Into::into);
            let accepted = SendResult::Accepted { receipt: Some("3".to_owned()) };
            let results = deliver(&*puppet(concurrency, "").unwrap(), &batch).await;
            assert_eq!(results, [failure.clone(), SendResult::Unsent, accepted]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn all_batches_share_the_concurrency() {
    let sink = puppet(3, "").unwrap();
    let events: Vec<_> = (1..=20).map(|seq| event(seq, &seq.to_string(), "accept")).collect();
    let batch = messages(&events);
    let (first, second) = tokio::join!(deliver(&*sink, &batch[..10]), deliver(&*sink, &batch[10..]));
    assert!(first.iter().chain(&second).all(SendResult::is_accepted), "{first:?} {second:?}");
    assert_eq!(puppet(0, "").err().unwrap(), "sinks.mine: `concurrency` = 0 is out of range; use 1 to 1024");
}

#[tokio::test(start_paused = true)]
async fn a_check_that_is_denied_or_panics_does_not_prolong_an_outage() {
    for (check, is_reachable) in [("deny", true), ("panic", true), ("hang", false)] {
        let sink = puppet(1, check).unwrap();
        assert!(sink.check(soon()).await.is_err(), "{check}");
        assert_eq!(sink.reach(soon()).await.is_ok(), is_reachable, "{check}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rotated_secret_replaces_the_sink_unless_that_panics() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "1").unwrap();
    let sink = build(&json!({ "concurrency": 1, "check": "", "pin": { "text": "1", "file": file.path() } }))
        .unwrap();
    for (written, used) in [("22", "22"), ("invalid", "22"), ("333", "333")] {
        std::fs::write(&file, written).unwrap();
        assert_eq!(sink.check(soon()).await.unwrap(), used);
    }
}

#[tokio::test(start_paused = true)]
async fn missing_credentials_fail_sends_and_checks_as_an_authentication_error() {
    let sink = puppet(1, "no token").unwrap();
    let error = Arc::clone(&sink).into_internal().reach(soon()).await.unwrap_err();
    assert_eq!(error.about, ErrorKind::Authentication);
    assert_eq!(deliver(&*sink, &messages(&[event(1, "a", "accept")])).await, [SendResult::Refused(error)]);
}
