//! Unit tests for the classification rules.

use outbox_store::Event;

use super::*;
use crate::interface::report::SharedCheck;

/// A test harness that classifies batches written in a compact notation.
///
/// Each message is one character, optionally followed by an event id. `+` is accepted, `-` is unsent and `.`
/// is a timeout. The errors are `c` (content), `u` (access), `l` (load), `p` (destination), `s` (sink), `m`
/// (message), `5` (server), `r` (load with a requested delay), `t` (throttled) and `?` (unclear). `P` passes a shared
/// check, `V` fails it with a content error, and `R` fails it with an unclear error. Each event has its own key.
struct Scenario {
    classifier: Classifier,
    now: Instant,
    next: i64,
    facts: BatchFacts,
    /// The events whose rows have a `retry_count` above 0.
    retried: Vec<i64>,
}

impl Scenario {
    fn new() -> Self {
        Self {
            classifier: Classifier::default(),
            now: Instant::now() - Duration::from_secs(3600),
            next: 1000,
            facts: BatchFacts::default(),
            retried: Vec::new(),
        }
    }

    /// Classifies a batch written as `destination: messages, destination: messages`. The `destination:`
    /// prefix is optional.
    ///
    /// Messages are sent one millisecond apart, alternating between the destinations.
    fn batch(&mut self, text: &str) -> String {
        let destinations: Vec<(&str, Vec<&str>)> = text
            .split(',')
            .map(|part| part.split_once(':').unwrap_or(("", part)))
            .map(|(destination, messages)| (destination.trim(), messages.split_whitespace().collect()))
            .collect();
        let longest = destinations.iter().map(|(_, messages)| messages.len()).max().unwrap_or_default();
        let mut sent = Vec::new();
        for turn in 0..longest {
            for (destination, messages) in &destinations {
                if let Some(message) = messages.get(turn) {
                    let id = message[1..].parse().unwrap_or_else(|_| {
                        self.next += 1;
                        self.next
                    });
                    sent.push((
                        *destination,
                        &message[..1],
                        Event {
                            retry_count: self.retried.contains(&id).into(),
                            ..Event::bare(id, id.to_string())
                        },
                    ));
                }
            }
        }
        let messages: Vec<Message<'_>> =
            sent.iter().map(|(destination, _, event)| message(destination, event)).collect();
        let report = |(destination, kind, _): &(&str, &str, Event)| {
            self.now += Duration::from_millis(1);
            let part = if destination.is_empty() { Scope::Sink } else { Scope::Destination };
            let check = "PVR".contains(kind).then(|| SharedCheck::new("check", *kind == "P"));
            Report { check, ..Report::new(send_result(kind), self.now).at(part) }
        };
        let reports: Vec<Report> = sent.iter().map(report).collect();
        let findings = self.classifier.classify(&messages, reports, &self.facts);
        self.wait(5);
        findings.iter().map(letter).collect()
    }

    fn wait(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }
}

fn message<'m>(destination: &'m str, event: &'m Event) -> Message<'m> {
    if destination.is_empty() { Message::bare(event) } else { Message::to(event, destination, &[]) }
}

fn send_result(kind: &str) -> SendResult {
    let about = match kind {
        "+" | "P" => return SendResult::Accepted { receipt: None },
        "-" => return SendResult::Unsent,
        "." => return SendResult::Silent { error: String::new() },
        "r" => return SendResult::Refused(SendError::new(ErrorKind::Load, "").until(Some(Duration::ZERO))),
        "c" | "V" => ErrorKind::Content,
        "u" => ErrorKind::Access,
        "l" => ErrorKind::Load,
        "t" => ErrorKind::Throttled,
        "p" => ErrorKind::Place,
        "s" => ErrorKind::Sink,
        "m" => ErrorKind::Message,
        "5" => ErrorKind::Server,
        _ => ErrorKind::Unclear,
    };
    SendResult::refused(about, "")
}

/// Abbreviates a finding to one character. `F` stands for FAILED, a dead letter.
fn letter(finding: &Finding) -> char {
    match finding {
        Finding::Accepted { .. } => '+',
        Finding::Unsent => '-',
        Finding::Refused(failure) => match failure.fault {
            FailureClass::Message => 'F',
            FailureClass::Attempt => 'a',
            FailureClass::Place => 'p',
            FailureClass::Sink => 's',
            FailureClass::Nobody => 'n',
        },
    }
}

#[test]
fn classes_match_the_documented_table() {
    // The columns match the table in the documentation of the `classify` module.
    for (kind, among, again, quiet, elsewhere, alone) in [
        ("m", 'F', 'F', 'F', 'F', 'F'),
        ("?", 'a', 'a', 'a', 'a', 'a'),
        ("c", 'F', 'F', 'a', 'p', 's'),
        ("u", 'a', 'a', 'n', 'p', 's'),
        ("l", 'n', 'a', 'n', 'p', 's'),
        ("t", 'n', 'n', 'n', 'p', 's'),
        ("5", 'n', 'a', 'n', 'p', 's'),
        (".", 'n', 'a', 'n', 'p', 's'),
        ("p", 'n', 'n', 'p', 'p', 'p'),
        ("s", 'n', 's', 's', 'p', 's'),
    ] {
        let mut scenario = Scenario::new();
        scenario.batch("+");
        assert_eq!(scenario.batch(&format!("{kind}1")), quiet.to_string(), "{kind} on a quiet system");
        assert_eq!(
            Scenario::new().batch(&format!("+ {kind}1 +")),
            format!("+{among}+"),
            "{kind} among others"
        );
        let mut scenario = Scenario::new();
        scenario.batch(&format!("{kind}1"));
        scenario.batch("+ + +");
        assert_eq!(scenario.batch(&format!("{kind}1")), again.to_string(), "{kind} again");
        assert_eq!(
            Scenario::new().batch(&format!("a: {kind} {kind} {kind}, b: + + +")),
            format!("{elsewhere}+").repeat(3),
            "{kind} elsewhere"
        );
        assert_eq!(Scenario::new().batch(&format!("{kind}1")), alone.to_string(), "{kind} alone");
    }
}

#[test]
fn an_event_that_used_an_attempt_keeps_counting_until_another_key_fails() {
    for kind in ["5", ".", "l", "u"] {
        let mut scenario = Scenario::new();
        scenario.retried.push(1);
        let mut classify = |batch: &str| scenario.batch(&batch.replace('x', kind));
        assert_eq!(["x1", "x1", "x2", "x1"].map(&mut classify), ["a", "a", "s", "s"], "{kind}");
        assert_eq!(["+", "x1", "x1", "s1"].map(&mut classify), ["+", "a", "a", "s"], "{kind}");
        assert_ne!(classify("x1"), "a", "{kind} during a known outage");
    }
}

#[test]
fn a_destination_outage_uses_no_attempts_while_other_destinations_work() {
    let mut scenario = Scenario::new();
    scenario.retried.push(1);
    let classes = ["a: 52", "b: +", "a: 51, b: +", "b: +", "a: 51, b: +"].map(|batch| scenario.batch(batch));
    assert_eq!(classes, ["s", "+", "p+", "+", "p+"]);
}

#[test]
fn a_destination_that_rejects_one_event_after_another_is_an_outage() {
    for (error, expected) in [("c", ["F+", "F+", "p+", "p+"]), ("u", ["a+", "a+", "p+", "p+"])] {
        let mut scenario = Scenario::new();
        assert_eq!([(); 4].map(|()| scenario.batch(&format!("a: {error}, b: +"))), expected);
    }
}

#[test]
fn a_rate_limit_on_a_backlog_uses_no_attempts() {
    let mut scenario = Scenario::new();
    assert_eq!([(); 2].map(|()| scenario.batch("+ r1 +")), ["+n+", "+a+"], "one event is throttled");
    scenario.batch("+ r2 r3 r4 r5 r6 r7 r8 r9 r10 +");
    assert_eq!(scenario.batch("+ r2 l3 +"), "+na+");
    scenario.wait(60);
    assert_eq!(scenario.batch("+ r2 +"), "+a+", "the other events are gone");
}

#[test]
fn a_snooze_recorded_in_the_row_counts_as_the_first_failure() {
    for (last_error, expected) in [("", "+a+"), ("another error", "+n+")] {
        let mut scenario = Scenario::new();
        scenario.facts.snooze_errors.insert(Uuid::from_u128(1), last_error.to_owned());
        assert_eq!(scenario.batch("+ 51 +"), expected);
    }
}

#[test]
fn three_failing_keys_on_a_quiet_system_are_an_outage() {
    let mut scenario = Scenario::new();
    assert_eq!(
        ["+", "51", "52", "51", "53", "51"].map(|batch| scenario.batch(batch)),
        ["+", "n", "n", "n", "s", "s"]
    );
}

#[test]
fn a_sink_with_many_destinations_is_down_only_if_three_of_them_fail() {
    for kind in ["5", ".", "l", "u", "c"] {
        let mut scenario = Scenario::new();
        scenario.facts.has_many_destinations = true;
        let classes =
            ["a", "a", "b", "c"].map(|destination| scenario.batch(&format!("{destination}: {kind}")));
        assert_eq!(classes, ["p", "p", "p", "s"], "{kind}");
    }
    let mut scenario = Scenario::new();
    scenario.facts.has_many_destinations = true;
    assert_eq!(scenario.batch("a: s"), "s", "a connection failure concerns every destination");
}

#[test]
fn an_event_whose_destination_accepted_others_no_longer_counts_against_it() {
    let mut scenario = Scenario::new();
    assert_eq!(["p1", "+", "p1", "p1"].map(|batch| scenario.batch(batch)), ["p", "+", "n", "n"]);
}

#[test]
fn a_repeated_timeout_counts_as_an_attempt_except_in_outages() {
    for kind in ["l1", ".1"] {
        let mut scenario = Scenario::new();
        assert_eq!(scenario.batch(&format!("+ {kind} +")), "+n+");
        assert_eq!(scenario.batch(&format!("+ {kind} +")), "+a+");
    }
    let mut scenario = Scenario::new();
    let outage = (1..=20).map(|n| format!(".{n} ")).collect::<String>();
    assert_eq!(scenario.batch(&outage), "s".repeat(20));
    assert_eq!(scenario.batch("+ + +"), "+++");
    assert_eq!(scenario.batch(&format!("+ {outage}")), format!("+{}", "s".repeat(20)));
}

#[test]
fn a_first_timeout_after_an_outage_is_not_an_attempt() {
    for outage in ["p1 p2", "s1 s2"] {
        let mut scenario = Scenario::new();
        scenario.batch(outage);
        assert_eq!(scenario.batch("+ .1 .2"), "+nn", "{outage}");
        assert_eq!(scenario.batch("+ .1 +"), "+a+", "{outage}");
    }
}

#[test]
fn a_success_that_is_reported_after_a_later_failure_still_counts() {
    let mut scenario = Scenario::new();
    assert_eq!(["+", "51"].map(|batch| scenario.batch(batch)), ["+", "n"]);
    let slow_send = scenario.now;
    scenario.wait(1);
    assert_eq!(scenario.batch("51"), "n");
    let now = std::mem::replace(&mut scenario.now, slow_send);
    assert_eq!(scenario.batch("+"), "+");
    scenario.now = now;
    assert_eq!(scenario.batch("51"), "a");
    assert_eq!(scenario.batch("51"), "n", "one success is evidence only once");
}

#[test]
fn many_consecutive_timeouts_do_not_count_as_attempts() {
    let mut scenario = Scenario::new();
    let slow = (1..=20).map(|n| format!(".{n} ")).collect::<String>();
    assert_eq!(scenario.batch(&slow), "s".repeat(20));
    assert_eq!(scenario.batch("+ + +"), "+++");
    assert_eq!(scenario.batch(&format!("+ {slow} +")), format!("+{}+", "n".repeat(20)));
}

#[test]
fn a_wrong_secret_creates_no_dead_letters() {
    let mut scenario = Scenario::new();
    assert_eq!(scenario.batch(&"c ".repeat(100)), "s".repeat(100), "the secret is wrong from the start");
    let mut scenario = Scenario::new();
    assert_eq!(
        scenario.batch(&format!("+ + {}", "c ".repeat(50))),
        format!("++{}", "s".repeat(50)),
        "the secret changes during the batch"
    );
    assert_eq!(
        scenario.batch(&format!("{} + +", "c ".repeat(9))),
        format!("{}++", "n".repeat(9)),
        "the secret is fixed during the batch"
    );
    assert_eq!(scenario.batch("+ c +"), "+F+");
}

#[test]
fn a_few_invalid_events_are_not_an_outage() {
    let mut scenario = Scenario::new();
    scenario.batch("+");
    assert_eq!(scenario.batch("c1"), "a", "the sink has accepted events before");
    assert_eq!(scenario.batch("c2"), "a");
    assert_eq!(scenario.batch("c3"), "s", "three consecutive rejections suggest an outage");
    assert_eq!(scenario.batch("c1"), "s");
    assert_eq!(scenario.batch("+"), "+");
    assert_eq!(scenario.batch("c1"), "F", "another event has succeeded since");
}

#[test]
fn throttling_is_an_outage_only_when_many_events_are_affected() {
    let mut scenario = Scenario::new();
    scenario.batch("+");
    for event in 1..10 {
        assert_eq!(scenario.batch(&format!("l{event}")), "n", "{event}");
        assert_eq!(scenario.batch(&format!("l{event}")), "n", "a repeated failure of one event counts once");
    }
    assert_eq!(scenario.batch("l10"), "s");
    assert_eq!(scenario.batch("+"), "+");
    assert_eq!(scenario.batch("l11"), "n");
}

#[test]
fn a_destination_outage_is_distinguished_from_a_sink_outage() {
    let mut scenario = Scenario::new();
    assert_eq!(scenario.batch("a: . . ., b: + + +"), "p+p+p+");
    assert_eq!(scenario.batch("a: . . ., b: . . ."), "ssssss");
    assert_eq!(scenario.batch("a: . . ."), "sss", "no other destination is available for comparison");
}

#[test]
fn timeouts_at_the_end_of_a_successful_batch_are_inconclusive() {
    let mut scenario = Scenario::new();
    scenario.now = Instant::now() - Duration::from_millis(30);
    assert_eq!(
        scenario.batch(&format!("{}{}", "+ ".repeat(30), ". ".repeat(16))),
        format!("{}{}", "+".repeat(30), "n".repeat(16))
    );
}

#[test]
fn a_backlog_of_invalid_events_uses_up_attempts() {
    let mut scenario = Scenario::new();
    let (first, second) = ((1..=50).map(|n| format!("c{n} ")).collect::<String>(), "c ".repeat(50));
    assert_eq!(scenario.batch(&first), "s".repeat(50));
    assert_eq!(scenario.batch("+ + +"), "+++");
    assert_eq!(scenario.batch(&first), "a".repeat(50), "other events have succeeded since");
    assert_eq!(scenario.batch(&second), "a".repeat(50), "the series of invalid events continues");
    assert_eq!(scenario.batch("+ + +"), "+++");
    assert_eq!(scenario.batch(&second), "s".repeat(50), "a successful batch ends the series");
}

#[test]
fn a_batch_that_was_sent_before_a_series_of_invalid_events_does_not_end_it() {
    let mut scenario = Scenario::new();
    let invalid = (1..=12).map(|n| format!("u{n} ")).collect::<String>();
    scenario.batch(&invalid);
    scenario.batch("+");
    let slow_batch_sent_at = scenario.now;
    scenario.wait(1);
    assert_eq!(scenario.batch(&format!("{invalid} +")), "a".repeat(12) + "+");
    let now = std::mem::replace(&mut scenario.now, slow_batch_sent_at);
    scenario.batch("+");
    scenario.now = now;
    assert_eq!(scenario.batch(&"u ".repeat(12)), "a".repeat(12));
}

#[test]
fn a_second_outage_after_a_short_recovery_creates_no_dead_letters() {
    let mut scenario = Scenario::new();
    let left_over = (1..=20).map(|n| format!("c{n} ")).collect::<String>();
    assert_eq!(scenario.batch(&left_over), "s".repeat(20));
    assert_eq!(scenario.batch(&"+ ".repeat(20)), "+".repeat(20));
    assert_eq!(scenario.batch(&left_over), "a".repeat(20), "the events appear invalid at first");
    scenario.wait(60);
    for _ in 0..10 {
        assert_eq!(scenario.batch(&left_over), "s".repeat(20), "no further attempts are counted");
    }
}

#[test]
fn a_shared_check_that_nothing_passes_uses_no_attempts() {
    let mut scenario = Scenario::new();
    assert_eq!(scenario.batch("a: P"), "+");
    assert_eq!(scenario.batch("a: V1, b: R2"), "pp");
    assert_eq!(scenario.batch("a: + V1, b: + R2"), "++nn", "the accepted messages skipped the check");
    assert_eq!(scenario.batch("a: P V1, b: + R2"), "++Fa");
}

#[test]
fn a_message_that_fails_a_shared_check_alone_still_becomes_a_dead_letter() {
    let mut scenario = Scenario::new();
    assert_eq!(scenario.batch("a: V1, b: R2"), "pp");
    assert_eq!(scenario.batch("c: P"), "+");
    assert_eq!(scenario.batch("a: V1"), "F");
    assert_eq!(scenario.batch("c: P"), "+");
    assert_eq!(scenario.batch("b: R2"), "a");
    scenario.retried.push(2);
    assert_eq!(scenario.batch("b: R2"), "a");
    assert_eq!(scenario.batch("b: R2 R3"), "np", "a second key suggests an outage");
}
