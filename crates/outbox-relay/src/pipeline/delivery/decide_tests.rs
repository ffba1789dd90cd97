//! Tests the verdict and delay that the retry policy assigns to each outcome.

use bytes::Bytes;
use outbox_store::{OnFailed, Payload};
use uuid::Uuid;

use super::*;

fn event(key: &str) -> Event {
    Event { id: Uuid::now_v7(), payload: Payload::Json(Bytes::from_static(b"{}")), ..Event::bare(1, key) }
}

fn acked() -> Outcome {
    Outcome::Accepted { receipt: Some("here".into()) }
}

fn failed(fault: FailureClass) -> Outcome {
    failed_with(fault, 1, None)
}

fn failed_with(fault: FailureClass, failures: u32, retry_after: Option<u64>) -> Outcome {
    let mut failure = Failure::new(fault, "why");
    failure.doubts = failures;
    failure.retry_after = retry_after.map(Duration::from_secs);
    Outcome::Refused(failure)
}

struct Case {
    policy: QueuePolicy,
    retry: Backoff,
    next_probe: Option<Duration>,
    was_probe: bool,
}

impl Case {
    fn new() -> Self {
        let (policy, retry) = (QueuePolicy::named("default"), Backoff::default());
        Self { policy, retry, next_probe: None, was_probe: false }
    }

    /// Creates a case in which the circuit breaker is open.
    fn down(was_probe: bool) -> Self {
        Self { next_probe: Some(Duration::from_secs(4)), was_probe, ..Self::new() }
    }

    fn decide(&self, rows: &[(Event, Outcome)]) -> Vec<Verdict> {
        let events: Vec<_> = rows.iter().map(|(event, _)| event.clone()).collect();
        let outcomes: Vec<_> = rows.iter().map(|(_, outcome)| outcome.clone()).collect();
        let Self { policy, retry, next_probe, was_probe } = self;
        let context = RetryContext { policy, retry, next_probe: *next_probe, was_probe: *was_probe };
        // A random value of 0.5 adds no jitter to retry delays.
        decide(&events, &outcomes, &context, || 0.5)
    }
}

/// Abbreviates each verdict to one letter to keep the test tables short.
fn letters(verdicts: &[Verdict]) -> String {
    let letter = |verdict: &Verdict| match verdict {
        Verdict::Published { .. } => 'P',
        Verdict::Retry { .. } => 'R',
        Verdict::Snooze { .. } => 'H',
        Verdict::Failed { .. } => 'F',
        Verdict::Requeue => '-',
    };
    verdicts.iter().map(letter).collect()
}

fn health(outcomes: &[Outcome]) -> &'static str {
    match sink_health(outcomes) {
        SinkHealth::Up => "up",
        SinkHealth::Down { .. } => "down",
        SinkHealth::Unknown => "unknown",
    }
}

#[test]
fn each_outcome_maps_to_its_verdict() {
    let table = [
        (acked(), "P", "up"),
        (failed(FailureClass::Message), "F", "up"),
        (failed(FailureClass::Attempt), "R", "up"),
        (failed(FailureClass::Place), "H", "up"),
        (failed(FailureClass::Nobody), "H", "unknown"),
        (failed(FailureClass::Sink), "-", "down"),
        (Outcome::NotSent, "-", "unknown"),
        (
            Outcome::DestinationUnavailable { after: Duration::from_secs(1), error: "missing".into() },
            "H",
            "unknown",
        ),
        (Outcome::Invalid("bad headers".into()), "F", "unknown"),
    ];
    for (outcome, verdict, sink) in table {
        let verdicts = Case::new().decide(&[(event("a"), outcome.clone())]);
        assert_eq!(
            (letters(&verdicts).as_str(), health(std::slice::from_ref(&outcome))),
            (verdict, sink),
            "{outcome:?}"
        );
    }
}

#[test]
fn each_probe_uses_different_events() {
    let rows = [(event("a"), failed(FailureClass::Sink)), (event("b"), Outcome::NotSent)];
    assert_eq!(letters(&Case::down(false).decide(&rows)), "H-", "the batch that opened the breaker");
    assert_eq!(letters(&Case::down(true).decide(&rows)), "HH");
    for verdict in Case::down(true).decide(&rows) {
        let Verdict::Snooze { after, .. } = verdict else { panic!("{verdict:?}") };
        assert_eq!(after.as_millis(), 5050, "the snooze must end just after the next probe starts");
    }
}

#[test]
fn an_undelivered_event_blocks_later_events_with_the_same_key() {
    let table = [
        // Columns: keys and outcomes, verdicts in an ordered queue, verdicts in an unordered queue.
        (vec![("a", failed(FailureClass::Attempt)), ("a", Outcome::NotSent), ("b", acked())], "R-P", "R-P"),
        (vec![("a", failed(FailureClass::Attempt)), ("a", failed(FailureClass::Attempt))], "R-", "RR"),
        (
            vec![("a", failed(FailureClass::Attempt)), ("a", acked()), ("a", failed(FailureClass::Message))],
            "RP-",
            "RPF",
        ),
        (
            vec![("a", acked()), ("a", failed(FailureClass::Message)), ("a", failed(FailureClass::Message))],
            "PF-",
            "PFF",
        ),
        (
            vec![
                ("a", Outcome::NotSent),
                ("a", failed(FailureClass::Place)),
                ("b", failed(FailureClass::Place)),
            ],
            "--H",
            "-HH",
        ),
        (
            vec![("a", failed(FailureClass::Sink)), ("a", failed(FailureClass::Attempt)), ("b", acked())],
            "--P",
            "-RP",
        ),
    ];
    for (rows, ordered, unordered) in table {
        let rows: Vec<_> = rows.into_iter().map(|(key, outcome)| (event(key), outcome)).collect();
        let mut case = Case::new();
        assert_eq!(letters(&case.decide(&rows)), ordered, "{rows:?}");
        case.policy.ordering = Ordering::None;
        assert_eq!(letters(&case.decide(&rows)), unordered, "{rows:?}");
    }
}

#[test]
fn an_invalid_event_blocks_its_key_only_with_on_failed_block() {
    let invalid = || Outcome::Invalid("bad headers".into());
    let rows = [(event("a"), invalid()), (event("a"), acked()), (event("a"), invalid())];
    let mut case = Case::new();
    case.policy.on_failed = OnFailed::Skip;
    assert_eq!(letters(&case.decide(&rows)), "FPF");
    case.policy.on_failed = OnFailed::Block;
    let rows = [(event("a"), invalid()), (event("a"), Outcome::NotSent), (event("b"), acked())];
    assert_eq!(letters(&case.decide(&rows)), "F-P");
}

#[test]
fn a_row_is_tried_once_and_retried_max_retries_times() {
    let table = [
        (0, None, "R"),
        (4, None, "R"),
        (5, None, "F"),
        (6, None, "F"),
        (0, Some(0), "F"),
        (5, Some(6), "R"),
    ];
    for (retry_count, max_retries, verdict) in table {
        let row = Event { retry_count, max_retries, ..event("a") };
        let decision = Case::new().decide(&[(row, failed(FailureClass::Attempt))]);
        assert_eq!(letters(&decision), verdict, "{retry_count} of {max_retries:?}");
    }
}

#[test]
fn the_backoff_grows_to_its_limit_and_never_overflows() {
    let backoff = Backoff::default();
    let seconds = |count| delay(&backoff, count, 0.5, Duration::ZERO).as_secs();
    assert_eq!([0, 1, 2, 3, 4, 5].map(seconds), [10, 60, 360, 2160, 12960, 14400]);
    assert_eq!(seconds(u32::MAX), 14400);
    let strange = [
        Backoff { factor: f64::INFINITY, initial: Duration::ZERO, ..backoff.clone() },
        Backoff { factor: f64::NAN, ..backoff.clone() },
        Backoff { factor: -3.0, jitter: f64::NAN, ..backoff.clone() },
        Backoff { max: Duration::MAX, initial: Duration::MAX, jitter: 9.0, ..backoff.clone() },
    ];
    for backoff in strange {
        for count in [0, 1, 2, 1000, u32::MAX] {
            assert!(delay(&backoff, count, 1.0, Duration::MAX) <= MAX_DELAY);
            assert!(delay(&backoff, count, f64::NAN, Duration::ZERO) <= MAX_DELAY);
        }
    }
}

#[test]
fn jitter_is_symmetric_and_respects_retry_after() {
    let backoff = Backoff::default();
    assert_eq!(delay(&backoff, 0, 0.0, Duration::ZERO), Duration::from_secs(8));
    assert_eq!(delay(&backoff, 0, 1.0, Duration::ZERO), Duration::from_secs(12));
    assert_eq!(delay(&backoff, 0, 1.0, Duration::from_secs(90)), Duration::from_secs(90));
}

#[test]
fn a_destination_failure_uses_the_initial_delay_regardless_of_retry_count() {
    let row = Event { retry_count: 4, ..event("a") };
    let decision = Case::new().decide(&[(row, failed(FailureClass::Place))]);
    assert_eq!(decision, [Verdict::Snooze { after: Duration::from_millis(12_550), error: "why".into() }]);
}

#[test]
fn a_failure_of_unknown_cause_is_snoozed_with_backoff() {
    let millis = |failures| {
        let verdicts = Case::new().decide(&[(event("a"), failed_with(FailureClass::Nobody, failures, None))]);
        let Verdict::Snooze { after, .. } = verdicts[0] else { panic!("{verdicts:?}") };
        after.as_millis()
    };
    assert_eq!([1, 2, 3, 9, 100].map(millis), [187, 375, 750, 45_000, 45_000]);
}

#[test]
fn retry_after_is_capped_at_the_maximum_delay() {
    for fault in [FailureClass::Attempt, FailureClass::Nobody] {
        for (requested_delay, expected) in [(600, 600), (31_536_000, 14_400)] {
            let verdicts = Case::new().decide(&[(event("a"), failed_with(fault, 1, Some(requested_delay)))]);
            let (Verdict::Snooze { after, .. } | Verdict::Retry { after, .. }) = verdicts[0] else {
                panic!("{verdicts:?}")
            };
            assert_eq!(after.as_secs(), expected, "{fault:?}");
        }
    }
}

#[test]
fn one_sink_failure_marks_the_sink_as_down() {
    let requested_delay = |seconds| failed_with(FailureClass::Sink, 1, Some(seconds));
    let expected =
        SinkHealth::Down { error: "why".into(), kind: None, retry_after: Some(Duration::from_secs(7)) };
    assert_eq!(sink_health(&[acked(), requested_delay(3), requested_delay(7), acked()]), expected);
}

#[test]
fn an_outage_keeps_the_kind_of_its_error() {
    let mut failure = Failure::new(FailureClass::Sink, "HTTP 401");
    let kind = Some(outbox_sinks::ErrorKind::Access);
    failure.kind = kind;
    let expected = SinkHealth::Down { error: "HTTP 401".into(), kind, retry_after: None };
    assert_eq!(sink_health(&[Outcome::Refused(failure), failed(FailureClass::Sink)]), expected);
}

#[test]
fn sanitize_replaces_nul_and_truncates_long_text() {
    assert_eq!(sanitize("a\0b"), "a\u{fffd}b");
    assert_eq!(sanitize(&"é".repeat(MAX_TEXT_BYTES)).len(), MAX_TEXT_BYTES);
    assert!(sanitize(&format!("x{}", "é".repeat(MAX_TEXT_BYTES))).len() < MAX_TEXT_BYTES);
}
