//! Decides when a claimer runs its next safety scan.

use std::time::{Duration, Instant};

/// The interval grows towards this multiple of one scan's duration, which limits scanning to 1% of the time.
const INTERVAL_FACTOR: u32 = 100;

/// The most that one scan multiplies the interval by. A scan's duration includes lock waits and any time for which
/// the process was suspended, so a single slow scan says little about the cost of the next one.
const MAX_GROWTH_FACTOR: u32 = 2;

/// Shorter intervals grow as if they were this long, because an interval of zero could not grow at all.
const MIN_GROWTH_BASE: Duration = Duration::from_secs(1);

pub(crate) struct SafetyScanTimer {
    configured_interval: Duration,
    interval: Duration,
    due_at: Instant,
    has_scanned: bool,
}

impl SafetyScanTimer {
    /// Returns a timer that is due immediately.
    pub(crate) fn new(configured_interval: Duration) -> Self {
        Self {
            configured_interval,
            interval: configured_interval,
            due_at: Instant::now(),
            has_scanned: false,
        }
    }

    pub(crate) fn is_due(&self) -> bool {
        Instant::now() >= self.due_at
    }

    pub(crate) fn restart_after_scan(&mut self, scan_duration: Duration) {
        let max_interval = self.interval.max(MIN_GROWTH_BASE).saturating_mul(MAX_GROWTH_FACTOR);
        self.interval = (scan_duration * INTERVAL_FACTOR).min(max_interval).max(self.configured_interval);
        // All queues scan at startup. If they stayed in step, each round would open more connections.
        let wait = if self.has_scanned {
            self.interval
        } else {
            rand::random_range(self.interval / 2..=self.interval)
        };
        (self.due_at, self.has_scanned) = (Instant::now() + wait, true);
    }

    pub(crate) fn restart_after_failure(&mut self) {
        self.due_at = Instant::now() + self.configured_interval;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the interval after each scan. All values are in seconds.
    fn intervals<const N: usize>(configured: u64, scans: [u64; N]) -> [u64; N] {
        let mut timer = SafetyScanTimer::new(Duration::from_secs(configured));
        scans.map(|scan| {
            timer.restart_after_scan(Duration::from_secs(scan));
            timer.interval.as_secs()
        })
    }

    #[test]
    fn a_scan_that_waited_an_hour_for_a_lock_only_doubles_the_interval() {
        assert_eq!(intervals(60, [0, 3600, 0]), [60, 120, 60]);
    }

    #[test]
    fn queues_that_start_together_scan_at_different_times() {
        let interval = Duration::from_hours(100);
        let mut due_times = [(); 50].map(|()| {
            let mut timer = SafetyScanTimer::new(interval);
            timer.restart_after_scan(Duration::ZERO);
            timer.due_at
        });
        due_times.sort_unstable();
        assert!(due_times[49] > due_times[0] + interval / 10);
        assert!(due_times[49] <= Instant::now() + interval);
    }

    #[test]
    fn scans_that_stay_slow_take_one_percent_of_the_time() {
        assert_eq!(intervals(60, [5; 5]), [120, 240, 480, 500, 500]);
        assert_eq!(intervals(0, [1; 7]), [2, 4, 8, 16, 32, 64, 100]);
    }
}
