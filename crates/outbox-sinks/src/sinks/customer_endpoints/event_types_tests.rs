use std::collections::BTreeMap;

use outbox_store::routing::PROBE_AFTER;
use tokio::time::advance;

use super::*;

/// An endpoint that accepts only the type `Paid`, and gets only probes at first.
struct Receiver {
    types: EventTypes,
    health: Health,
    line: BTreeMap<i64, String>,
}

impl Receiver {
    async fn with_line(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let (mut types, mut health) = (EventTypes::default(), Health::new(Instant::now()));
        health.fail("", None, Duration::ZERO, false);
        advance(PROBE_AFTER).await;
        types.found_line(1);
        Self { types, health, line: (1..).zip(names.into_iter().map(Into::into)).collect() }
    }

    fn read(&self, page: LinePage) -> Vec<LineEntry> {
        let entry = |(seq, name): (&i64, &String)| LineEntry {
            seq: *seq,
            event_type: Some(name.clone()),
            retry_count: 0,
        };
        let entries = self.line.range(page.first_seq..=page.last_seq).map(entry);
        match page.is_newest_first {
            true => entries.rev().take(page.limit as usize).collect(),
            false => entries.take(page.limit as usize).collect(),
        }
    }

    /// Sends the next delivery, and returns its type. Returns `None` if the line must wait.
    fn send(&mut self) -> Option<String> {
        let name = loop {
            match self.types.next_step(&self.health, 1) {
                Step::Wait => return None,
                Step::WakeLine => break self.line.pop_first()?.1,
                Step::Read(search) => {
                    if let Some(seq) = self.types.apply(search, &self.read(search.page)).pop() {
                        break self.line.remove(&seq)?;
                    }
                }
            }
        };
        if name == "Paid" {
            self.types.succeed(EventType::of(Some(&name)));
            self.health.succeed();
        } else {
            self.types.fail(EventType::of(Some(&name)));
            self.health.fail("", None, Duration::MAX, self.types.may_have_acceptable());
        }
        Some(name)
    }

    fn send_many(&mut self, count: usize) -> Vec<String> {
        (0..count).filter_map(|_| self.send()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn an_accepted_type_waits_for_one_request_of_each_rejected_type_anywhere_in_the_line() {
    for positions in [[0, 1], [0, 9999], [5000, 7500], [9998, 9999]] {
        let name = |n: i32| if positions.contains(&n) { "Paid".to_owned() } else { (n % 30).to_string() };
        let mut receiver = Receiver::with_line((0..10_000).map(name)).await;
        assert_eq!(receiver.send_many(32).iter().filter(|name| *name == "Paid").count(), 2);
        assert_eq!(receiver.health.paused_until(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_is_paused_and_may_be_disabled_once_every_type_has_failed() {
    for (types, requests) in [(1, 1), (5, 5), (300, MAX_TYPES + 1)] {
        let mut receiver = Receiver::with_line((0..300).map(|n| (n % types).to_string())).await;
        for request in 1..=requests {
            receiver.send();
            assert_eq!(receiver.health.paused_until().is_some(), request == requests);
            assert_eq!(receiver.health.may_disable(), request == requests);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn probes_take_turns_among_failing_types() {
    let mut receiver = Receiver::with_line([&["rare"; 4][..], &["frequent"; 3000]].concat()).await;
    for _ in 0..4 {
        assert!(receiver.send_many(2).contains(&"rare".to_owned()));
    }
}

#[tokio::test(start_paused = true)]
async fn after_an_outage_one_of_two_probes_is_of_the_last_accepted_type_or_else_of_the_newest() {
    for (was_accepted, position) in [(true, 0), (false, 199)] {
        let name = |n: i32| if n == position { "Paid".to_owned() } else { (n % 50).to_string() };
        let mut receiver = Receiver::with_line((0..200).map(name)).await;
        if was_accepted {
            receiver.types.succeed(EventType::of(Some("Paid")));
        }
        (0..200).for_each(|n| receiver.types.fail(EventType::of(Some(&name(n)))));
        assert!(receiver.send_many(2).contains(&"Paid".to_owned()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_type_gets_turns_during_the_backlog_of_another() {
    let mut receiver = Receiver::with_line(["Paid", "Viewed"].repeat(20)).await;
    receiver.send_many(2);
    assert_eq!(receiver.send_many(3), ["Paid"; 3]);
    advance(FAILING_TURN_INTERVAL).await;
    assert_eq!(receiver.send_many(3), ["Viewed", "Paid", "Paid"]);
}

#[tokio::test(start_paused = true)]
async fn failing_types_get_one_turn_per_interval_until_the_backlog_of_a_key_ends() {
    for names in [["Viewed", "Viewed"], ["Viewed", "Shared"]] {
        let mut receiver = Receiver::with_line(names.repeat(20)).await;
        receiver.send_many(2);
        for _ in 0..3 {
            advance(FAILING_TURN_INTERVAL).await;
            receiver.types.note_key_backlog(EventType::of(Some("Paid")));
            receiver.health.succeed();
            assert_eq!(receiver.send_many(3).len(), 1);
            receiver.health.succeed();
            assert_eq!(receiver.send(), None);
        }
        advance(KEY_BACKLOG_TIMEOUT).await;
        assert_eq!(receiver.send_many(3).len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_waits_for_a_failing_type_does_not_hold_it_back() {
    let mut receiver = Receiver::with_line(["Viewed"; 4]).await;
    receiver.send();
    for name in ["Paid", "Viewed"] {
        receiver.types.note_key_backlog(EventType::of(Some(name)));
    }
    assert_eq!(receiver.send_many(3), ["Viewed"; 3]);
}

#[tokio::test(start_paused = true)]
async fn deliveries_are_found_if_they_are_settled_late_or_by_another_relay() {
    for (seq, is_own, delay) in
        [(5, true, REFRESH_INTERVAL), (11, false, REFRESH_INTERVAL), (5, false, FULL_READ_INTERVAL)]
    {
        let mut receiver = Receiver::with_line(["Viewed"; 10]).await;
        receiver.send();
        if is_own {
            receiver.types.join(EventType::of(Some("Paid")), seq);
            assert_eq!(receiver.send(), None);
        }
        receiver.line.insert(seq, "Paid".to_owned());
        advance(delay).await;
        assert_eq!(receiver.send_many(1), ["Paid"]);
    }
}
