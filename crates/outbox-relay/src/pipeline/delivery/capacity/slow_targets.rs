//! Tracks how long each destination or partition has been slow to accept its events in flight.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::Scope;
use outbox_sinks::internal::SLOW_RESPONSE_TIME;
use outbox_store::Event;
use tokio::time::Instant;

/// The longest time for which an event is postponed because its target is slow.
const MAX_POSTPONEMENT: Duration = Duration::from_secs(60);

/// A target is remembered for this long after one of its events was postponed, so that the event finds it on its return.
const RETENTION_TIME: Duration = MAX_POSTPONEMENT.saturating_mul(2);

/// A destination, or one of its partitions.
pub(in crate::pipeline::delivery) type Target = Arc<(Scope, String)>;

/// A number of events and their payload size.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Volume {
    pub(super) events: usize,
    pub(super) bytes: u64,
}

impl Volume {
    pub(super) fn add(&mut self, event: &Event) {
        self.events += 1;
        self.bytes += event.payload.len() as u64;
    }
}

/// The targets that have events in flight or postponed events.
#[derive(Debug, Default)]
pub(super) struct SlowTargets {
    targets: HashMap<Target, Wait>,
    /// The send time of the latest message that any target accepted promptly.
    prompt_sent: Option<Instant>,
    postponed_at: Option<Instant>,
    /// The number of targets that had postponed events at the last claim.
    postponed_targets: usize,
}

#[derive(Debug)]
struct Wait {
    batches: usize,
    /// When the target last accepted a message promptly, or else when it got its first event.
    since: Instant,
    /// When the target last accepted a message, however slowly, or else when it got its first event.
    accepted_at: Instant,
    /// When the target is expected to have caught up with the events that were postponed so far.
    booked_until: Instant,
    /// When an event was last postponed, unless the target has accepted a message promptly since.
    postponed_at: Option<Instant>,
}

impl Wait {
    fn new(batches: usize, now: Instant) -> Self {
        Self { batches, since: now, accepted_at: now, booked_until: now, postponed_at: None }
    }

    fn has_postponed_events(&self) -> bool {
        self.postponed_at.is_some_and(|at| at.elapsed() < RETENTION_TIME)
    }
}

impl SlowTargets {
    pub(super) fn add_batch(&mut self, target: &Target) {
        self.targets.entry(Arc::clone(target)).or_insert_with(|| Wait::new(0, Instant::now())).batches += 1;
    }

    pub(super) fn remove_batch(&mut self, target: &Target) {
        match self.targets.get_mut(target) {
            Some(wait) if wait.batches > 1 || wait.has_postponed_events() => wait.batches -= 1,
            _ => drop(self.targets.remove(target)),
        }
    }

    /// Forgets the targets whose postponed events have not returned, and counts those that still have some.
    pub(super) fn refresh(&mut self) {
        self.targets.retain(|_, wait| wait.batches > 0 || wait.has_postponed_events());
        self.postponed_targets = self.targets.values().filter(|wait| wait.has_postponed_events()).count();
    }

    /// Returns the targets that have events in flight.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &Target> {
        self.targets.iter().filter(|(_, wait)| wait.batches > 0).map(|(target, _)| target)
    }

    pub(super) fn has_events_in_flight(&self, target: &Target) -> bool {
        self.targets.get(target).is_some_and(|wait| wait.batches > 0)
    }

    pub(super) fn record_prompt(&mut self, target: Option<&Target>, now: Instant, latency: Duration) {
        self.prompt_sent = self.prompt_sent.max(now.checked_sub(latency));
        if let Some(wait) = target.and_then(|target| self.targets.get_mut(target)) {
            *wait = Wait::new(wait.batches, now);
        }
    }

    pub(super) fn record_slow(&mut self, target: Option<&Target>, now: Instant) {
        if let Some(wait) = target.and_then(|target| self.targets.get_mut(target)) {
            wait.accepted_at = now;
        }
    }

    /// Returns whether the target has not accepted any message promptly for a while.
    pub(super) fn is_overdue(&self, target: &Target) -> bool {
        self.targets.get(target).is_some_and(|wait| wait.since.elapsed() >= SLOW_RESPONSE_TIME)
    }

    /// Returns whether another target has promptly accepted a message that was sent while this one was waited for.
    pub(super) fn was_overtaken(&self, target: &Target) -> bool {
        self.targets.get(target).is_some_and(|wait| self.prompt_sent > Some(wait.since))
    }

    /// Returns whether events are being postponed although no target is accepting others promptly.
    pub(super) fn is_only_postponing(&self) -> bool {
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| at.elapsed() < 2 * SLOW_RESPONSE_TIME);
        is_recent(self.postponed_at) && !is_recent(self.prompt_sent)
    }

    /// Returns the delay for an event that is not sent now. `random` is a number from 0 to 1.
    ///
    /// Postponed events return about as fast as the target could accept them, so few are claimed in vain. No event
    /// waits longer than the target has been slow, because it may recover at any time.
    pub(super) fn postpone(&mut self, target: &Target, concurrency: usize, random: f64) -> Duration {
        let Some(wait) = self.targets.get_mut(target) else { return Duration::ZERO };
        let now = Instant::now();
        self.postponed_at = Some(now);
        wait.postponed_at = Some(now);
        let longest = (now - wait.since).min(MAX_POSTPONEMENT);
        let booked = wait.booked_until.saturating_duration_since(now).max(SLOW_RESPONSE_TIME);
        if booked >= longest {
            return longest.mul_f64(0.5 + random / 2.0);
        }
        // All slow targets share the connections, and a response takes at least as long as the target has been silent.
        let connections = concurrency as f64 / self.postponed_targets.max(1) as f64;
        let response_time = (now - wait.accepted_at).max(SLOW_RESPONSE_TIME);
        wait.booked_until = now + booked + response_time.div_f64(connections).min(longest);
        booked
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_target_is_overdue_until_it_responds_promptly_or_has_no_events() {
        let [slow, other] = ["slow", "other"].map(|name| Arc::new((Scope::Destination, name.to_owned())));
        let mut targets = SlowTargets::default();
        [&slow, &slow, &other].into_iter().for_each(|target| targets.add_batch(target));
        advance(SLOW_RESPONSE_TIME).await;
        assert!(targets.is_overdue(&slow) && !targets.was_overtaken(&slow));
        targets.record_prompt(Some(&other), Instant::now(), Duration::from_millis(5));
        assert!(targets.was_overtaken(&slow) && !targets.is_overdue(&other));
        targets.remove_batch(&slow);
        assert!(targets.is_overdue(&slow));
        targets.remove_batch(&slow);
        assert_eq!(targets.waiting().collect::<Vec<_>>(), [&other]);
    }

    #[tokio::test(start_paused = true)]
    async fn postponed_events_are_spread_over_the_time_that_the_target_has_been_slow() {
        let (mut targets, slow) = (SlowTargets::default(), Arc::new((Scope::Destination, "slow".to_owned())));
        targets.add_batch(&slow);
        advance(Duration::from_secs(3)).await;
        targets.record_slow(Some(&slow), Instant::now());
        let delays = [(); 6].map(|()| targets.postpone(&slow, 2, 1.0).as_millis());
        assert_eq!(delays, [1000, 1500, 2000, 2500, 3000, 3000]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_target_is_remembered_until_it_recovers_or_its_postponed_events_are_gone() {
        let both @ [recovered, abandoned] = &[0, 1].map(destination);
        let mut targets = SlowTargets::default();
        both.iter().for_each(|target| targets.add_batch(target));
        advance(SLOW_RESPONSE_TIME).await;
        for target in both {
            targets.postpone(target, 2, 1.0);
            targets.remove_batch(target);
            assert!(targets.is_overdue(target) && !targets.has_events_in_flight(target));
        }
        targets.add_batch(recovered);
        targets.record_prompt(Some(recovered), Instant::now(), Duration::ZERO);
        targets.remove_batch(recovered);
        advance(MAX_POSTPONEMENT).await;
        targets.refresh();
        assert!(!targets.is_overdue(recovered) && targets.is_overdue(abandoned));
        advance(MAX_POSTPONEMENT).await;
        targets.refresh();
        assert!(targets.targets.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_backlog_for_slow_targets_is_rewritten_about_once_a_minute() {
        for (destinations, events, responds) in [(100, 2000, false), (1, 200, false), (100, 2000, true)] {
            let postponements = postponements_in_third_minute(destinations, events, responds).await;
            // The longest delay is 30 to 60 seconds.
            assert!(
                (events..=2 * events).contains(&postponements),
                "{postponements} for {events} events of {destinations} destinations"
            );
        }
    }

    fn destination(number: usize) -> Target {
        Arc::new((Scope::Destination, number.to_string()))
    }

    /// Simulates a queue that has no room for more slow events, so that it postpones every event that is due.
    async fn postponements_in_third_minute(destinations: usize, events: usize, responds: bool) -> usize {
        const CONCURRENCY: usize = 32;
        let (mut targets, mut random) = (SlowTargets::default(), StdRng::seed_from_u64(1));
        let slow: Vec<Target> = (0..destinations).map(destination).collect();
        let (mut due_times, mut postponements) = (vec![Instant::now(); events], 0);
        slow.iter().for_each(|target| targets.add_batch(target));
        for second in 0..180 {
            advance(Duration::from_secs(1)).await;
            targets.refresh();
            let now = Instant::now();
            let events = due_times.iter_mut().zip(slow.iter().cycle());
            for (due, target) in events.filter(|(due, _)| **due <= now) {
                *due = now + targets.postpone(target, CONCURRENCY, random.random());
                postponements += usize::from(second >= 120);
            }
            // Each target's only batch ends every five seconds, and the next one starts.
            for target in slow.iter().filter(|_| second % 5 == 4) {
                targets.record_slow(responds.then_some(target), now);
                targets.remove_batch(target);
                targets.add_batch(target);
            }
        }
        postponements
    }
}
