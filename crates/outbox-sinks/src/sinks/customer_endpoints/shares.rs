//! Shares a queue's `rate_limit` among tenants.
//!
//! Claims apply the limit in the order of writing, so a burst would use it up. At the limit, the queue
//! therefore works in *rounds*, each of which ends when the claims have read the whole queue. What exceeds a
//! tenant's share of the round joins its line. That returns the token, so the claims move on.

use std::collections::HashMap;
use std::time::Duration;

use outbox_store::limits::RateLimit;
use tokio::time::Instant;

/// A share is what the rate limit allows in this time.
const SHARE_TIME: Duration = Duration::from_millis(500);

/// The part of the rate that the lines get during a long round. The other tokens set the burst aside.
const LINES_PART: f64 = 0.8;

/// The rounds end once the queue has not reached its limit for this long.
const LIMITED_TIME: Duration = Duration::from_secs(2);

/// The current round of each queue that is at its limit.
#[derive(Default)]
pub(super) struct Shares(HashMap<String, Round>);

struct Round {
    limited_at: Instant,
    share: usize,
    limit: RateLimit,
    /// The lines have received their wakes up to this time.
    paced_until: Instant,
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
    fn new(limit: RateLimit, limited_at: Instant) -> Self {
        let share = (limit.rate() * SHARE_TIME.as_secs_f64()).ceil() as usize;
        Self {
            limited_at,
            share,
            limit,
            // The round's own shares use the first tokens.
            paced_until: Instant::now() + SHARE_TIME,
            direct: HashMap::new(),
            from_lines: HashMap::new(),
            wakes: WakeAllowance::new(share, usize::MAX),
        }
    }

    fn pace_lines(&mut self) {
        let rate = self.limit.rate() * LINES_PART;
        let earned = (self.paced_until.elapsed().as_secs_f64() * rate) as usize;
        if earned >= self.share {
            self.paced_until += Duration::from_secs_f64(earned as f64 / rate);
            let wakes = earned.min(2 * self.share);
            self.wakes = WakeAllowance::new(wakes, wakes);
            self.from_lines.values_mut().for_each(|count| *count = count.saturating_sub(wakes));
        }
    }
}

impl Shares {
    pub(super) fn reach_limit(&mut self, queue: &str, limit: RateLimit) {
        let now = Instant::now();
        match self.0.get_mut(queue) {
            // An operator can change the limit at any time.
            Some(round) if round.limit == limit => round.limited_at = now,
            _ => drop(self.0.insert(queue.to_owned(), Round::new(limit, now))),
        }
    }

    /// Ends the queue's round, and returns whether it had one.
    pub(super) fn end_round(&mut self, queue: &str) -> bool {
        let Some((queue, round)) = self.0.remove_entry(queue) else { return false };
        if round.limited_at.elapsed() < LIMITED_TIME {
            self.0.insert(queue, Round::new(round.limit, round.limited_at));
        }
        true
    }

    /// Gives the lines their wakes for the time that has passed. A round with only woken deliveries needs none,
    /// because it is about to end.
    pub(super) fn pace_lines(&mut self, queue: &str) {
        if let Some(round) = self.0.get_mut(queue) {
            round.pace_lines();
        }
    }

    /// Returns whether a delivery is within its tenant's share, and counts it if so.
    pub(super) fn admit(&mut self, queue: &str, tenant: &str, is_woken: bool) -> bool {
        let Some(round) = self.0.get_mut(queue) else { return true };
        // Woken deliveries need a limit too, because `outbox retry-now` wakes whole lines. It leaves room for the
        // last batch of the previous round.
        let (counts, max) = match is_woken {
            true => (&mut round.from_lines, 2 * round.share),
            false => (&mut round.direct, round.share),
        };
        let count = counts.entry(tenant.to_owned()).or_default();
        if *count < max {
            *count += 1;
            return true;
        }
        round.pace_lines();
        false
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
