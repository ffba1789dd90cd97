//! Determines whether an overload response, such as 429 or 503, concerns the whole receiver or one destination.
//!
//! An overloaded receiver rejects requests regardless of their destination, so the same destinations both accept and
//! reject requests. A destination that is down only rejects them, and a destination with a rate limit of its own keeps
//! rejecting some while most other destinations reject none. The number of rejections does not tell these cases apart.

use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::mem;
use std::time::Duration;

use tokio::time::Instant;

/// The number of recently accepted requests that are examined.
const SAMPLE_SIZE: usize = 128;

/// A destination that accepts requests is *intermittent* for this long after it has rejected one.
const INTERMITTENT_TIME: Duration = Duration::from_secs(60);

/// The receiver counts as overloaded only if the sample has this many intermittent destinations.
const MIN_INTERMITTENT_DESTINATIONS: usize = 3;

/// The number of rejecting destinations at which their history is cleared.
const MAX_TRACKED_DESTINATIONS: usize = 50_000;

/// The recent results of a receiver's destinations, which are identified by their hashes.
#[derive(Debug, Default)]
pub(super) struct OverloadDetector {
    hasher: RandomState,
    /// The last [`SAMPLE_SIZE`] accepted requests.
    sample: VecDeque<Success>,
    last_rejections: HashMap<u64, Rejection>,
}

#[derive(Debug)]
struct Success {
    destination: u64,
    /// Whether the destination had rejected its previous request.
    follows_rejection: bool,
}

#[derive(Debug)]
struct Rejection {
    at: Instant,
    has_accepted_since: bool,
}

impl Rejection {
    fn is_recent(&self) -> bool {
        self.at.elapsed() < INTERMITTENT_TIME
    }
}

impl OverloadDetector {
    pub(super) fn record_success(&mut self, destination: &str) {
        let destination = self.hasher.hash_one(destination);
        let rejection = self.last_rejections.get_mut(&destination);
        let follows_rejection =
            rejection.is_some_and(|last| !mem::replace(&mut last.has_accepted_since, true));
        self.sample.truncate(SAMPLE_SIZE - 1);
        self.sample.push_front(Success { destination, follows_rejection });
    }

    /// Records an overload response, and returns whether it concerns the whole receiver. The less healthy the
    /// destination was before, the more evidence that takes.
    pub(super) fn record_rejection(&mut self, destination: &str) -> bool {
        if self.last_rejections.len() >= MAX_TRACKED_DESTINATIONS {
            self.last_rejections.clear();
        }
        let rejection = Rejection { at: Instant::now(), has_accepted_since: false };
        let needs_majority = match self.last_rejections.insert(self.hasher.hash_one(destination), rejection) {
            None => false,
            Some(previous) if previous.has_accepted_since => previous.is_recent(),
            // Under heavy overload, a healthy destination also rejects several requests in a row.
            Some(_) if self.do_most_successes_follow_rejections() => true,
            Some(_) => return false,
        };
        let accepting: HashSet<u64> = self.sample.iter().map(|success| success.destination).collect();
        let rejections = accepting.iter().filter_map(|destination| self.last_rejections.get(destination));
        let intermittent = rejections.filter(|rejection| rejection.is_recent()).count();
        intermittent >= MIN_INTERMITTENT_DESTINATIONS
            && (!needs_majority || 2 * intermittent >= accepting.len())
    }

    fn do_most_successes_follow_rejections(&self) -> bool {
        2 * self.sample.iter().filter(|success| success.follows_rejection).count() > self.sample.len()
    }
}

#[cfg(test)]
#[path = "overload_tests.rs"]
mod tests;
