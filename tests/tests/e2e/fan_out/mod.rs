//! Tests fan-out and customers' webhook endpoints. Every URL that a relay reads belongs to a socket of the test.

mod backfill;
mod config;
mod endpoints;
mod limit_overrides;
mod lines;
mod receiver;
mod resend;
mod roles;
mod targets;

use anyhow::Result;
use outbox_schema::NewEvent;
use outbox_tests::endpoints::{SECRET, add_endpoint};
use outbox_tests::fixture::Fixture;

/// Copies every event to the endpoints. It ends inside the sink's table.
const ENDPOINTS_CONFIG: &str = "[queues.default]\nfan_out.customers = true\n\
    [queues.customers]\nsink = \"customers\"\n[sinks.customers]\ntype = \"http\"\nendpoints = true\n";

/// Creates an event of the tenant `acme`.
fn event(key: &str, event_type: &str) -> NewEvent {
    NewEvent::new("Order", key).event_type(event_type).header("tenant", "acme")
}

/// Runs `outbox run --once` with these `--set` arguments, and returns its log.
fn drain(fixture: &Fixture, settings: &[&str]) -> Result<String> {
    let settings = settings.iter().flat_map(|setting| ["--set", setting]);
    fixture.outbox(&settings.chain(["run", "--once"]).collect::<Vec<_>>())
}

/// Asserts that there is one text for each entry of `expected`, and that it contains that entry.
#[track_caller]
fn assert_contain(texts: &[String], expected: &[&str]) {
    let all_match = texts.iter().zip(expected).all(|(text, part)| text.contains(part));
    assert!(texts.len() == expected.len() && all_match, "expected {expected:#?} in {texts:#?}");
}
