//! Decides when the watcher checks for commits.

use std::time::Duration;

use tokio::time::Instant;

/// The poll interval if the operating system does not report writes to the WAL.
const UNWATCHED_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A commit becomes visible only after its frames are flushed, which causes no further notification. The poll
/// interval stays at its minimum for the duration of a typical flush, and then doubles.
const FAST_POLL_DURATION: Duration = Duration::from_millis(10);
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// While commits keep arriving, the watcher rests this many times as long as it reads.
const REST_FACTOR: u32 = 10;
const MAX_REST: Duration = Duration::from_millis(50);

/// How much of a quiet spell counts as rest for later checks, so that a few commits cause no delay.
const MAX_SAVED_REST: Duration = Duration::from_millis(100);

pub(super) struct Pacing {
    started_at: Instant,
    notified_at: Option<Instant>,
    has_seen_commit: bool,
    rested_at: Instant,
}

impl Pacing {
    pub(super) fn new(now: Instant) -> Self {
        Self { started_at: now, notified_at: None, has_seen_commit: false, rested_at: now }
    }

    pub(super) fn record_notification(&mut self, now: Instant) {
        self.notified_at = Some(now);
    }

    pub(super) fn record_commit(&mut self) {
        self.has_seen_commit = true;
    }

    /// Returns how long to ignore notifications after a check that has read for `read_time`.
    pub(super) fn rest(&mut self, now: Instant, read_time: Duration) -> Duration {
        self.rested_at += now.duration_since(self.rested_at).saturating_sub(MAX_SAVED_REST);
        self.rested_at += (MIN_POLL_INTERVAL + read_time * REST_FACTOR).min(MAX_REST);
        self.rested_at.duration_since(now)
    }

    /// Returns how long to wait for a notification before the next check.
    pub(super) fn poll_interval(&self, now: Instant, is_watched: bool) -> Duration {
        // Some file systems accept a watch and then report nothing.
        if !is_watched || (self.has_seen_commit && self.notified_at.is_none()) {
            return UNWATCHED_POLL_INTERVAL;
        }
        let quiet_for = now.duration_since(self.notified_at.unwrap_or(self.started_at));
        quiet_for.saturating_sub(FAST_POLL_DURATION).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_poll_backs_off_only_while_notifications_work() {
        let mut now = Instant::now();
        let mut pacing = Pacing::new(now);
        pacing.record_commit();
        now += Duration::from_secs(60);
        assert_eq!(pacing.poll_interval(now, true), UNWATCHED_POLL_INTERVAL);
        pacing.record_notification(now);
        for millis in [1; 12].into_iter().chain([2, 4, 8, 16, 32, 64, 128, 256, 512, 1000, 1000]) {
            assert_eq!(pacing.poll_interval(now, true), Duration::from_millis(millis));
            now += Duration::from_millis(millis);
        }
        assert_eq!(pacing.poll_interval(now, false), UNWATCHED_POLL_INTERVAL);
    }

    #[test]
    fn only_frequent_commits_make_the_watcher_rest() {
        let mut pacing = Pacing::new(Instant::now());
        let (start, read_time) = (Instant::now() + Duration::from_secs(60), Duration::from_millis(1));
        assert!((0..5).all(|_| pacing.rest(start, read_time).is_zero()));
        let end = (0..1000).fold(start, |now, _| now + read_time + pacing.rest(now + read_time, read_time));
        assert!(end - start >= read_time * 1000 * REST_FACTOR);
    }
}
