//! Builds, clones, changes and enqueues events at random, and compares the reported outcomes with the table.
//! The binary `integrations` includes this file for MySQL.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_schema::{EnqueueError, Enqueued, NewEvent};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use uuid::Uuid;

const CASES: usize = 150;
const STEPS_PER_CASE: usize = 25;
const DAY_SECONDS: u64 = 24 * 3600;

/// A connection that can enqueue events.
pub(super) trait Driver {
    async fn execute(&mut self, sql: &'static str);

    async fn enqueue_all(&mut self, events: Vec<NewEvent>) -> Result<Vec<Enqueued>, EnqueueError>;

    /// With `as_statement`, a driver that can do so runs an `EnqueueStatement`.
    async fn enqueue(&mut self, event: NewEvent, as_statement: bool) -> Result<Enqueued, EnqueueError>;
}

/// Each event's id and [`content`], in insertion order.
type Rows = Vec<(Uuid, String)>;

pub(super) fn rows(events: &[NewEvent]) -> Rows {
    events.iter().map(|event| (event.event_id(), content(event))).collect()
}

/// Describes every field that makes two events different.
fn content(event: &NewEvent) -> String {
    let headers: BTreeMap<_, _> = event.get_headers().filter(|(name, _)| *name != "traceparent").collect();
    let key = (event.get_queue(), event.get_aggregate_type(), event.get_aggregate_id());
    let message =
        (event.get_event_type(), event.get_payload(), event.get_content_type(), event.get_destination());
    let policy = (event.get_delay().as_secs() / DAY_SECONDS, event.get_max_retries(), event.get_priority());
    format!("{key:?} {message:?} {headers:?} {policy:?}")
}

/// Calls one setter. There are few values, so it often sets the value that the field has.
fn change(event: NewEvent, random: &mut StdRng) -> NewEvent {
    let number = random.random_range(0..3_u8);
    let text = number.to_string();
    match random.random_range(0..15) {
        0 => event.event_type(text),
        1 => event.json(&number).unwrap(),
        2 => event.json_text(text),
        3 => event.bytes([number]),
        4 => event.content_type(text),
        5 => event.header("tenant", text),
        6 => event.headers([(text, "value")]),
        7 => event.header("traceparent", text),
        8 => event.destination(text),
        9 => event.queue(text),
        10 => event.delay(Duration::from_secs(u64::from(number) * DAY_SECONDS)),
        11 => event.max_retries(number.into()),
        12 => event.priority(number.into()),
        13 => event.aggregate(text, "1"),
        _ => event.unique_key(text),
    }
}

/// Runs random programs, and returns the rows that they reported as inserted and committed.
pub(super) async fn run(producer: &mut impl Driver, uses_keys: bool) -> Rows {
    let mut random = StdRng::seed_from_u64(outbox_tests::seed());
    let mut committed = Rows::new();
    for case in 0..CASES {
        let context = format!("case {case} of OUTBOX_TEST_SEED={}", outbox_tests::seed());
        let (mut events, mut has_read_an_id) = (Vec::new(), false);
        for _ in 0..STEPS_PER_CASE {
            if events.is_empty() {
                events.push(NewEvent::keyless().event_type("0"));
            }
            let index = random.random_range(0..events.len());
            match random.random_range(0..20) {
                0..6 => events.push(events[index].clone()),
                6..13 => {
                    let changed = change(events.remove(index), &mut random);
                    // A unique key excludes some other fields.
                    events.extend(changed.validate().is_ok().then_some(changed));
                }
                13 => has_read_an_id = !events[index].event_id().is_nil(),
                14 if uses_keys => {
                    events.push(NewEvent::new("Order", "1").idempotency_key(format!("{case}")));
                }
                _ => {
                    let batch =
                        if random.random() { events.split_off(index) } else { events[index..].to_vec() };
                    let before = committed.len();
                    producer.execute("BEGIN").await;
                    let result = enqueue(producer, batch, &mut committed, &mut random, &context).await;
                    if let Err(error) = &result {
                        assert!(
                            has_read_an_id && matches!(error, EnqueueError::AmbiguousId { .. }),
                            "{context}: {error}"
                        );
                    }
                    if result.is_ok() && random.random_ratio(3, 4) {
                        producer.execute("COMMIT").await;
                    } else {
                        producer.execute("ROLLBACK").await;
                        committed.truncate(before);
                    }
                }
            }
        }
    }
    assert!(committed.len() > CASES);
    committed
}

/// Adds the inserted events to `rows`, and checks that each duplicate without a key equals its row.
async fn enqueue(
    producer: &mut impl Driver,
    batch: Vec<NewEvent>,
    rows: &mut Rows,
    random: &mut StdRng,
    context: &str,
) -> Result<(), EnqueueError> {
    let expected: Vec<_> =
        batch.iter().map(|event| (content(event), event.get_idempotency_key().is_some())).collect();
    let mut outcomes = Vec::new();
    if random.random() {
        outcomes = producer.enqueue_all(batch).await?;
    } else {
        for event in batch {
            outcomes.push(producer.enqueue(event, random.random()).await?);
        }
    }
    assert_eq!(outcomes.len(), expected.len(), "{context}");
    for (outcome, (content, has_key)) in outcomes.into_iter().zip(expected) {
        let row = (outcome.id(), content);
        if outcome.is_duplicate() {
            assert!(has_key || rows.contains(&row), "{context}: lost {row:?}");
        } else {
            rows.push(row);
        }
    }
    Ok(())
}
