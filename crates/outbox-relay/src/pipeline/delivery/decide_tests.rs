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

fn refused(fault: FailureClass) -> Outcome {
    blamed(fault, 1, None)
}

fn blamed(fault: FailureClass, doubts: u32, retry_after: Option<u64>) -> Outcome {
    let mut blame = Failure::new(fault, "why");
    blame.doubts = doubts;
    blame.retry_after = retry_after.map(Duration::from_secs);
    Outcome::Refused(blame)
}

struct Case {
    policy: QueuePolicy,
    retry: Backoff,
    next_try: Option<Duration>,
    was_try: bool,
}

impl Case {
    fn new() -> Self {
        let (policy, retry) = (QueuePolicy::named("default"), Backoff::default());
        Self { policy, retry, next_try: None, was_try: false }
    }

    /// Creates a case in which the circuit breaker is open.
    fn down(was_try: bool) -> Self {
        Self { next_try: Some(Duration::from_secs(4)), was_try, ..Self::new() }
    }

    fn decide(&self, rows: &[(Event, Outcome)]) -> Vec<Verdict> {
        let events: Vec<_> = rows.iter().map(|(event, _)| event.clone()).collect();
        let outcomes: Vec<_> = rows.iter().map(|(_, outcome)| outcome.clone()).collect();
        let Self { policy, retry, next_try, was_try } = self;
        let circumstances = Circumstances { policy, retry, next_try: *next_try, was_try: *was_try };
        // A random value of 0.5 adds no jitter to retry delays.
        decide(&events, &outcomes, &circumstances, || 0.5)
    }
}

/// Abbreviates each verdict to one letter to keep the test tables short.
fn letters(verdicts: &[Verdict]) -> String {
    let letter = |verdict: &Verdict| match verdict {
        Verdict::Published { .. } => 'P',
        Verdict::Retry { .. } => 'R',
        Verdict::Hold { .. } => 'H',
        Verdict::Failed { .. } => 'F',
        Verdict::Release => '-',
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
fn each_fault_has_its_price() {
    let table = [
        (acked(), "P", "up"),
        (refused(FailureClass::Message), "F", "up"),
        (refused(FailureClass::Attempt), "R", "up"),
        (refused(FailureClass::Place), "H", "up"),
        (refused(FailureClass::Nobody), "H", "unknown"),
        (refused(FailureClass::Sink), "-", "down"),
        (Outcome::NotSent, "-", "unknown"),
        (Outcome::Waits { after: Duration::from_secs(1), error: "missing".into() }, "H", "unknown"),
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
fn while_the_sink_is_down_each_try_is_made_with_others() {
    let rows = [(event("a"), refused(FailureClass::Sink)), (event("b"), Outcome::NotSent)];
    assert_eq!(letters(&Case::down(false).decide(&rows)), "H-", "the batch that opened the breaker");
    assert_eq!(letters(&Case::down(true).decide(&rows)), "HH");
    for verdict in Case::down(true).decide(&rows) {
        let Verdict::Hold { after, .. } = verdict else { panic!("{verdict:?}") };
        assert_eq!(after.as_millis(), 5050, "the snooze must end just after the next probe starts");
    }
}

#[test]
fn after_a_row_that_was_not_accepted_the_rest_of_its_key_waits() {
    let table = [
        // Columns: keys and outcomes, verdicts in an ordered queue, verdicts in an unordered queue.
        (vec![("a", refused(FailureClass::Attempt)), ("a", Outcome::NotSent), ("b", acked())], "R-P", "R-P"),
        (vec![("a", refused(FailureClass::Attempt)), ("a", refused(FailureClass::Attempt))], "R-", "RR"),
        (
            vec![
                ("a", refused(FailureClass::Attempt)),
                ("a", acked()),
                ("a", refused(FailureClass::Message)),
            ],
            "RP-",
            "RPF",
        ),
        (
            vec![
                ("a", acked()),
                ("a", refused(FailureClass::Message)),
                ("a", refused(FailureClass::Message)),
            ],
            "PF-",
            "PFF",
        ),
        (
            vec![
                ("a", Outcome::NotSent),
                ("a", refused(FailureClass::Place)),
                ("b", refused(FailureClass::Place)),
            ],
            "--H",
            "-HH",
        ),
        (
            vec![("a", refused(FailureClass::Sink)), ("a", refused(FailureClass::Attempt)), ("b", acked())],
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
fn what_cannot_be_sent_holds_its_key_only_where_failed_rows_block() {
    let invalid = || Outcome::Invalid("bad headers".into());
    let rows = [(event("a"), invalid()), (event("a"), acked()), (event("a"), invalid())];
    let mut case = Case::new();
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
        let decision = Case::new().decide(&[(row, refused(FailureClass::Attempt))]);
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
            assert!(delay(&backoff, count, 1.0, Duration::MAX) <= LONGEST_DELAY);
            assert!(delay(&backoff, count, f64::NAN, Duration::ZERO) <= LONGEST_DELAY);
        }
    }
}

#[test]
fn jitter_spreads_both_ways_and_a_wish_of_the_sink_is_a_floor() {
    let backoff = Backoff::default();
    assert_eq!(delay(&backoff, 0, 0.0, Duration::ZERO), Duration::from_secs(8));
    assert_eq!(delay(&backoff, 0, 1.0, Duration::ZERO), Duration::from_secs(12));
    assert_eq!(delay(&backoff, 0, 1.0, Duration::from_secs(90)), Duration::from_secs(90));
}

#[test]
fn a_hold_waits_for_the_first_delay_however_often_the_row_was_retried() {
    let row = Event { retry_count: 4, ..event("a") };
    let decision = Case::new().decide(&[(row, refused(FailureClass::Place))]);
    assert_eq!(decision, [Verdict::Hold { after: Duration::from_millis(12_550), error: "why".into() }]);
}

#[test]
fn whom_nobody_blames_waits_a_moment_that_grows() {
    let millis = |doubts| {
        let verdicts = Case::new().decide(&[(event("a"), blamed(FailureClass::Nobody, doubts, None))]);
        let Verdict::Hold { after, .. } = verdicts[0] else { panic!("{verdicts:?}") };
        after.as_millis()
    };
    assert_eq!([1, 2, 3, 9, 100].map(millis), [187, 375, 750, 45_000, 45_000]);
}

#[test]
fn a_wish_is_a_floor_but_no_longer_than_the_longest_delay() {
    for fault in [FailureClass::Attempt, FailureClass::Nobody] {
        for (wish, expected) in [(600, 600), (31_536_000, 14_400)] {
            let verdicts = Case::new().decide(&[(event("a"), blamed(fault, 1, Some(wish)))]);
            let (Verdict::Hold { after, .. } | Verdict::Retry { after, .. }) = verdicts[0] else {
                panic!("{verdicts:?}")
            };
            assert_eq!(after.as_secs(), expected, "{fault:?}");
        }
    }
}

#[test]
fn one_message_that_blames_the_sink_is_enough() {
    let wish = |seconds| blamed(FailureClass::Sink, 1, Some(seconds));
    let expected = SinkHealth::Down { error: "why".into(), retry_after: Some(Duration::from_secs(7)) };
    assert_eq!(sink_health(&[acked(), wish(3), wish(7), acked()]), expected);
}

#[test]
fn texts_are_fit_for_a_database() {
    assert_eq!(clean("a\0b"), "a\u{fffd}b");
    assert_eq!(clean(&"é".repeat(TEXT_BYTES)).len(), TEXT_BYTES);
    assert!(clean(&format!("x{}", "é".repeat(TEXT_BYTES))).len() < TEXT_BYTES);
}
