//! Shares a queue's `rate_limit` and `max_in_flight` among tenants.
//!
//! Claims apply these limits in the order of writing, so a burst would use them up. At the limit, the queue
//! therefore works in *rounds*, each of which ends when the claims have read the whole queue. What exceeds a
//! tenant's share of the round joins its line. That returns the token and the slot, so the claims move on.

use std::collections::HashMap;
use std::time::Duration;

use outbox_store::limits::QueueLimits;
use tokio::time::Instant;

/// A share is what the rate limit allows in this time.
const SHARE_TIME: Duration = Duration::from_millis(500);

/// The smallest share without a rate limit, because each round costs a wake and a claim.
const MIN_SLOT_SHARE: u32 = 8;

/// Lines must move during a long round too, so together they get a share whenever this many were claimed.
const CLAIMED_SHARES_PER_WAKE: usize = 32;

/// The rounds end once the queue has not reached a limit for this long.
const LIMITED_TIME: Duration = Duration::from_secs(2);

/// The current round of each queue that is at its limit.
#[derive(Default)]
pub(super) struct Shares(HashMap<String, Round>);

struct Round {
    limited_at: Instant,
    claimed: usize,
    /// How many deliveries of each tenant were admitted directly, and how many from its lines.
    direct: HashMap<String, usize>,
    from_lines: HashMap<String, usize>,
    wakes: WakeAllowance,
}

/// How many more deliveries may be woken in a queue.
#[derive(Clone)]
pub(super) struct WakeAllowance {
    share: usize,
    total: usize,
    woken: HashMap<String, usize>,
}

impl WakeAllowance {
    fn new(share: usize, total: usize) -> Self {
        Self { share, total, woken: HashMap::new() }
    }

    pub(super) fn room(&self, tenant: &str) -> usize {
        self.share.saturating_sub(self.woken.get(tenant).copied().unwrap_or(0)).min(self.total)
    }

    pub(super) fn take(&mut self, tenant: &str, count: usize) {
        self.total = self.total.saturating_sub(count);
        *self.woken.entry(tenant.to_owned()).or_default() += count;
    }
}

impl Round {
    fn new(share: usize, limited_at: Instant) -> Self {
        let wakes = WakeAllowance::new(share, usize::MAX);
        Self { limited_at, claimed: 0, direct: HashMap::new(), from_lines: HashMap::new(), wakes }
    }
}

impl Shares {
    pub(super) fn reach_limit(&mut self, queue: &str, limits: QueueLimits) {
        let by_rate = limits.rate_limit.map(|limit| (limit.rate() * SHARE_TIME.as_secs_f64()).ceil() as u32);
        let by_slots = limits.max_in_flight.map(|slots| slots.max(MIN_SLOT_SHARE));
        let share = by_rate.into_iter().chain(by_slots).min().unwrap_or(MIN_SLOT_SHARE) as usize;
        let now = Instant::now();
        self.0.entry(queue.to_owned()).or_insert_with(|| Round::new(share, now)).limited_at = now;
    }

    /// Ends the queue's round, and returns whether it had one.
    pub(super) fn end_round(&mut self, queue: &str) -> bool {
        let Some((queue, round)) = self.0.remove_entry(queue) else { return false };
        if round.limited_at.elapsed() < LIMITED_TIME {
            self.0.insert(queue, Round::new(round.wakes.share, round.limited_at));
        }
        true
    }

    /// Counts a claimed delivery, whether or not it is sent.
    pub(super) fn count_claimed(&mut self, queue: &str) {
        let Some(round) = self.0.get_mut(queue) else { return };
        let share = round.wakes.share;
        round.claimed += 1;
        if round.claimed / CLAIMED_SHARES_PER_WAKE >= share {
            (round.claimed, round.wakes) = (0, WakeAllowance::new(share, share));
            round.from_lines.clear();
        }
    }

    /// Returns whether a delivery is within its tenant's share, and counts it.
    pub(super) fn admit(&mut self, queue: &str, tenant: &str, is_woken: bool) -> bool {
        let Some(round) = self.0.get_mut(queue) else { return true };
        // Woken deliveries need a limit too, because `outbox retry-now` wakes whole lines. It leaves room for the
        // last batch of the previous round.
        let (counts, max) = match is_woken {
            true => (&mut round.from_lines, 2 * round.wakes.share),
            false => (&mut round.direct, round.wakes.share),
        };
        let count = counts.entry(tenant.to_owned()).or_default();
        *count += 1;
        *count <= max
    }

    pub(super) fn wake_allowance(&self, queue: &str) -> WakeAllowance {
        self.0
            .get(queue)
            .map_or_else(|| WakeAllowance::new(usize::MAX, usize::MAX), |round| round.wakes.clone())
    }

    pub(super) fn count_woken(&mut self, queue: &str, tenant: &str, count: usize) {
        if let Some(round) = self.0.get_mut(queue) {
            round.wakes.take(tenant, count);
        }
    }
}
