//! Unit tests for the classification rules.

use outbox_store::Event;
use time::OffsetDateTime;

use super::*;

/// A test harness that classifies batches written in a compact notation.
///
/// Each message is one character, optionally followed by an event id. `+` is accepted, `-` is unsent and `.`
/// is a timeout. The errors are `c` (content), `u` (access), `l` (load), `p` (destination), `s` (sink), `m`
/// (message) and `?` (unclear).
struct Scenario {
    classifier: Classifier,
    now: Instant,
    next: i64,
}

impl Scenario {
    fn new() -> Self {
        Self {
            classifier: Classifier::default(),
            now: Instant::now() - Duration::from_secs(3600),
            next: 1000,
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
                        Event { id: Uuid::from_u128(id as u128), ..Event::bare(id, "k") },
                    ));
                }
            }
        }
        let messages: Vec<Message<'_>> =
            sent.iter().map(|(destination, _, event)| message(destination, event)).collect();
        let report = |(destination, kind, _): &(&str, &str, Event)| {
            self.now += Duration::from_millis(1);
            let part = if destination.is_empty() { Scope::Sink } else { Scope::Destination };
            Report::new(send_result(kind), self.now).at(part)
        };
        let reports: Vec<Report> = sent.iter().map(report).collect();
        let findings = self.classifier.judge(&messages, reports);
        self.wait(5);
        findings.iter().map(letter).collect()
    }

    fn wait(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }
}

fn message<'m>(destination: &'m str, event: &'m Event) -> Message<'m> {
    Message {
        event,
        queue: "default",
        destination: Some(destination).filter(|destination| !destination.is_empty()).map(Into::into),
        headers: Vec::new(),
        body: None,
        claimed_at: OffsetDateTime::UNIX_EPOCH,
    }
}

fn send_result(kind: &str) -> SendResult {
    let about = match kind {
        "+" => return SendResult::Accepted { receipt: None },
        "-" => return SendResult::Unsent,
        "." => return SendResult::Silent { error: String::new() },
        "c" => ErrorKind::Content,
        "u" => ErrorKind::Access,
        "l" => ErrorKind::Load,
        "p" => ErrorKind::Place,
        "s" => ErrorKind::Sink,
        "m" => ErrorKind::Message,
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
    for (kind, among, again, elsewhere, alone) in [
        ("m", 'F', 'F', 'F', 'F'),
        ("?", 'a', 'a', 'a', 'a'),
        ("c", 'F', 'F', 'p', 's'),
        ("u", 'a', 'a', 'p', 's'),
        ("l", 'n', 'a', 'p', 's'),
        (".", 'n', 'a', 'p', 's'),
        ("p", 'n', 'n', 'p', 'p'),
        ("s", 'n', 's', 'p', 's'),
    ] {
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
            Scenario::new().batch(&format!("a: {kind}1, b: +")),
            format!("{elsewhere}+"),
            "{kind} elsewhere"
        );
        assert_eq!(Scenario::new().batch(&format!("{kind}1")), alone.to_string(), "{kind} alone");
    }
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
