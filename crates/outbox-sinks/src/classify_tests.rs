//! Unit tests for the classification rules.

use outbox_store::Event;
use time::OffsetDateTime;

use super::*;

/// Feeds batches to a classifier, written in a compact notation.
///
/// Each message is one character, optionally followed by an event id. `+` is accepted, `-` is unsent and `.`
/// is a timeout. The errors are `c` (content), `u` (access), `l` (load), `p` (destination), `s` (sink), `m`
/// (message) and `?` (unclear).
struct Play {
    judge: Classifier,
    now: Instant,
    next: i64,
}

impl Play {
    fn new() -> Self {
        Self { judge: Classifier::default(), now: Instant::now() - Duration::from_secs(3600), next: 1000 }
    }

    /// Classifies a batch written as `destination: messages, destination: messages`, with optional
    /// destinations.
    ///
    /// Messages are sent one millisecond apart, alternating between the destinations.
    fn batch(&mut self, text: &str) -> String {
        let places: Vec<(&str, Vec<&str>)> = text
            .split(',')
            .map(|part| part.split_once(':').unwrap_or(("", part)))
            .map(|(place, messages)| (place.trim(), messages.split_whitespace().collect()))
            .collect();
        let longest = places.iter().map(|(_, messages)| messages.len()).max().unwrap_or_default();
        let mut sent = Vec::new();
        for turn in 0..longest {
            for (place, messages) in &places {
                if let Some(message) = messages.get(turn) {
                    let id = message[1..].parse().unwrap_or_else(|_| {
                        self.next += 1;
                        self.next
                    });
                    sent.push((
                        *place,
                        &message[..1],
                        Event { id: Uuid::from_u128(id as u128), ..Event::bare(id, "k") },
                    ));
                }
            }
        }
        let messages: Vec<Message<'_>> = sent.iter().map(|(place, _, event)| message(place, event)).collect();
        let report = |(place, kind, _): &(&str, &str, Event)| {
            self.now += Duration::from_millis(1);
            let part = if place.is_empty() { Scope::Sink } else { Scope::Destination };
            Report::new(seen(kind), self.now).at(part)
        };
        let reports: Vec<Report> = sent.iter().map(report).collect();
        let findings = self.judge.judge(&messages, reports);
        self.wait(5);
        findings.iter().map(letter).collect()
    }

    fn wait(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }
}

fn message<'m>(place: &'m str, event: &'m Event) -> Message<'m> {
    Message {
        event,
        queue: "default",
        destination: Some(place).filter(|place| !place.is_empty()).map(Into::into),
        headers: Vec::new(),
        body: None,
        claimed_at: OffsetDateTime::UNIX_EPOCH,
    }
}

fn seen(kind: &str) -> SendResult {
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
        Finding::Refused(blame) => match blame.fault {
            FailureClass::Message => 'F',
            FailureClass::Attempt => 'a',
            FailureClass::Place => 'p',
            FailureClass::Sink => 's',
            FailureClass::Nobody => 'n',
        },
    }
}

#[test]
fn the_table() {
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
        assert_eq!(Play::new().batch(&format!("+ {kind}1 +")), format!("+{among}+"), "{kind} among others");
        let mut play = Play::new();
        play.batch(&format!("{kind}1"));
        play.batch("+ + +");
        assert_eq!(play.batch(&format!("{kind}1")), again.to_string(), "{kind} again");
        assert_eq!(
            Play::new().batch(&format!("a: {kind}1, b: +")),
            format!("{elsewhere}+"),
            "{kind} elsewhere"
        );
        assert_eq!(Play::new().batch(&format!("{kind}1")), alone.to_string(), "{kind} alone");
    }
}

#[test]
fn who_is_met_with_silence_among_others_twice_is_charged_and_in_two_outages_is_not() {
    for kind in ["l1", ".1"] {
        let mut play = Play::new();
        assert_eq!(play.batch(&format!("+ {kind} +")), "+n+");
        assert_eq!(play.batch(&format!("+ {kind} +")), "+a+");
    }
    let mut play = Play::new();
    let outage = (1..=20).map(|n| format!(".{n} ")).collect::<String>();
    assert_eq!(play.batch(&outage), "s".repeat(20));
    assert_eq!(play.batch("+ + +"), "+++");
    assert_eq!(play.batch(&format!("+ {outage}")), format!("+{}", "s".repeat(20)));
}

#[test]
fn many_in_a_row_that_get_no_answer_are_not_charged_whoever_passes_beside_them() {
    let mut play = Play::new();
    let slow = (1..=20).map(|n| format!(".{n} ")).collect::<String>();
    assert_eq!(play.batch(&slow), "s".repeat(20));
    assert_eq!(play.batch("+ + +"), "+++");
    assert_eq!(play.batch(&format!("+ {slow} +")), format!("+{}+", "n".repeat(20)));
}

#[test]
fn a_wrong_secret_is_no_hundred_bad_events() {
    let mut play = Play::new();
    assert_eq!(play.batch(&"c ".repeat(100)), "s".repeat(100), "from the start");
    let mut play = Play::new();
    assert_eq!(
        play.batch(&format!("+ + {}", "c ".repeat(50))),
        format!("++{}", "s".repeat(50)),
        "exchanged meanwhile"
    );
    assert_eq!(
        play.batch(&format!("{} + +", "c ".repeat(9))),
        format!("{}++", "n".repeat(9)),
        "and mended again"
    );
    assert_eq!(play.batch("+ c +"), "+F+");
}

#[test]
fn a_few_bad_events_are_no_wrong_secret() {
    let mut play = Play::new();
    play.batch("+");
    assert_eq!(play.batch("c1"), "a", "the sink had taken others");
    assert_eq!(play.batch("c2"), "a");
    assert_eq!(play.batch("c3"), "s", "not one after the other");
    assert_eq!(play.batch("c1"), "s");
    assert_eq!(play.batch("+"), "+");
    assert_eq!(play.batch("c1"), "F", "somebody passed since");
}

#[test]
fn whoever_is_asked_to_come_later_means_all_only_when_many_are() {
    let mut play = Play::new();
    play.batch("+");
    for event in 1..10 {
        assert_eq!(play.batch(&format!("l{event}")), "n", "{event}");
        assert_eq!(play.batch(&format!("l{event}")), "n", "the same again");
    }
    assert_eq!(play.batch("l10"), "s");
    assert_eq!(play.batch("+"), "+");
    assert_eq!(play.batch("l11"), "n");
}

#[test]
fn a_dead_place_is_told_from_a_dead_sink() {
    let mut play = Play::new();
    assert_eq!(play.batch("a: . . ., b: + + +"), "p+p+p+");
    assert_eq!(play.batch("a: . . ., b: . . ."), "ssssss");
    assert_eq!(play.batch("a: . . ."), "sss", "nobody else was there");
}

#[test]
fn what_is_cut_off_by_the_end_of_a_good_batch_says_nothing() {
    let mut play = Play::new();
    play.now = Instant::now() - Duration::from_millis(30);
    assert_eq!(
        play.batch(&format!("{}{}", "+ ".repeat(30), ". ".repeat(16))),
        format!("{}{}", "+".repeat(30), "n".repeat(16))
    );
}

#[test]
fn hundreds_of_bad_events_end_when_the_good_ones_are_through() {
    let mut play = Play::new();
    let (first, second) = ((1..=50).map(|n| format!("c{n} ")).collect::<String>(), "c ".repeat(50));
    assert_eq!(play.batch(&first), "s".repeat(50));
    assert_eq!(play.batch("+ + +"), "+++");
    assert_eq!(play.batch(&first), "a".repeat(50), "others passed since");
    assert_eq!(play.batch(&second), "a".repeat(50), "nobody is left to pass");
    assert_eq!(play.batch("+ + +"), "+++");
    assert_eq!(play.batch(&second), "s".repeat(50), "it went well in between");
}

#[test]
fn a_short_recovery_does_not_make_a_second_outage_anybody_s_fault() {
    let mut play = Play::new();
    let left_over = (1..=20).map(|n| format!("c{n} ")).collect::<String>();
    assert_eq!(play.batch(&left_over), "s".repeat(20));
    assert_eq!(play.batch(&"+ ".repeat(20)), "+".repeat(20));
    assert_eq!(play.batch(&left_over), "a".repeat(20), "most likely");
    play.wait(60);
    for _ in 0..10 {
        assert_eq!(play.batch(&left_over), "s".repeat(20), "but no more than that");
    }
}
