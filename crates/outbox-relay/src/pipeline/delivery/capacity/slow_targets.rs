//! Tracks how long each destination or partition has been slow to accept its events in flight.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::{SLOW_RESPONSE_TIME, Scope};
use outbox_store::Event;
use tokio::time::Instant;

/// The longest time for which an event is postponed because its target is slow.
const MAX_POSTPONEMENT: Duration = Duration::from_secs(60);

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

/// The targets that have events in flight.
#[derive(Debug, Default)]
pub(super) struct SlowTargets {
    targets: HashMap<Target, Wait>,
    /// The send time of the latest message that any target accepted promptly.
    prompt_sent: Option<Instant>,
    postponed_at: Option<Instant>,
}

#[derive(Debug)]
struct Wait {
    batches: usize,
    /// When the target last accepted a message promptly, or else when it got its first event.
    since: Instant,
    /// When the target is expected to have caught up with the events that were postponed so far.
    booked_until: Instant,
}

impl SlowTargets {
    pub(super) fn add_batch(&mut self, target: &Target) {
        let now = Instant::now();
        let wait = Wait { batches: 0, since: now, booked_until: now };
        self.targets.entry(Arc::clone(target)).or_insert(wait).batches += 1;
    }

    pub(super) fn remove_batch(&mut self, target: &Target) {
        match self.targets.get_mut(target) {
            Some(wait) if wait.batches > 1 => wait.batches -= 1,
            _ => drop(self.targets.remove(target)),
        }
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = &Target> {
        self.targets.keys()
    }

    pub(super) fn record_prompt(&mut self, target: Option<&Target>, now: Instant, latency: Duration) {
        self.prompt_sent = self.prompt_sent.max(now.checked_sub(latency));
        if let Some(wait) = target.and_then(|target| self.targets.get_mut(target)) {
            wait.since = now;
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
        let longest = (now - wait.since).min(MAX_POSTPONEMENT);
        let booked = wait.booked_until.saturating_duration_since(now).max(SLOW_RESPONSE_TIME);
        if booked >= longest {
            return longest.mul_f64(0.5 + random / 2.0);
        }
        wait.booked_until = now + booked + SLOW_RESPONSE_TIME.div_f64(concurrency as f64);
        booked
    }
}

#[cfg(test)]
mod tests {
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
        let delays = [(); 6].map(|()| targets.postpone(&slow, 2, 1.0).as_millis());
        assert_eq!(delays, [1000, 1500, 2000, 2500, 3000, 3000]);
    }
}
