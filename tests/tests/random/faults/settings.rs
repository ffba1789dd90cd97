//! The settings that the soak tests for events and for jobs have in common.

use std::fmt::Write as _;
use std::time::Duration;

use outbox_tests::fixture::Engine;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);
/// The longest delay of a delayed event or job.
pub(crate) const MAX_DELAY: Duration = Duration::from_secs(2);

/// Pairs of `max_in_flight` and `rate_limit` per second that leave little room in a claim.
const LOW_LIMITS: [(Option<u32>, Option<u32>); 6] = [
    (Some(1), None),
    (None, Some(1)),
    (Some(1), Some(1)),
    (Some(1), Some(200)),
    (None, Some(15)),
    (Some(3), Some(15)),
];
const HIGH_LIMITS: [(Option<u32>, Option<u32>); 4] =
    [(None, None), (Some(9), None), (None, Some(200)), (Some(9), Some(200))];

/// What happens to a delivered row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    Keep,
    KeepBriefly,
    Delete,
}

/// When the rows that always fail are enqueued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailingRows {
    Never,
    BeforeFaults,
    AfterFaults,
}

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) lease: Duration,
    pub(crate) is_ordered: bool,
    pub(crate) dead_letters_block: bool,
    pub(crate) retention: Retention,
    pub(crate) max_in_flight: Option<u32>,
    /// Only an unordered job queue can have this.
    pub(crate) max_in_flight_per_key: Option<u32>,
    pub(crate) rate_per_second: Option<u32>,
    pub(crate) rate_burst: Option<u32>,
    pub(crate) has_notifications: bool,
    /// `store.postgres.max_connections`
    pub(crate) max_connections: u32,
    pub(crate) has_schedule: bool,
    pub(crate) has_delays: bool,
    pub(crate) failing_rows: FailingRows,
    /// Whether the database's clock steps forward and back among the other faults.
    pub(crate) has_clock_steps: bool,
    /// See [`super::opening`].
    pub(crate) starts_with_frozen_claim: bool,
    /// See [`super::opening`].
    pub(crate) starts_with_clock_ahead: bool,
}

impl Settings {
    /// Returns settings without limits or optional features.
    pub(crate) fn plain(lease: Duration) -> Self {
        Self {
            lease,
            is_ordered: true,
            dead_letters_block: false,
            retention: Retention::Keep,
            max_in_flight: None,
            max_in_flight_per_key: None,
            rate_per_second: None,
            rate_burst: None,
            has_notifications: true,
            max_connections: 11,
            has_schedule: false,
            has_delays: false,
            failing_rows: FailingRows::Never,
            has_clock_steps: false,
            starts_with_frozen_claim: false,
            starts_with_clock_ahead: false,
        }
    }

    pub(crate) fn draw(rng: &mut StdRng, lease: Duration, retentions: &[Retention]) -> Self {
        let limits = if rng.random() { &LOW_LIMITS[..] } else { &HIGH_LIMITS[..] };
        let (max_in_flight, rate_per_second) = pick(rng, limits);
        let (starts_with_frozen_claim, starts_with_clock_ahead) =
            (rng.random_bool(0.2), rng.random_bool(0.2));
        Self {
            lease,
            is_ordered: rng.random_bool(0.65),
            dead_letters_block: rng.random(),
            retention: pick(rng, retentions),
            max_in_flight,
            max_in_flight_per_key: None,
            rate_per_second,
            rate_burst: rate_per_second.and(pick(rng, &[None, Some(1), Some(4), Some(500)])),
            has_notifications: rng.random(),
            // An opening needs an otherwise empty queue.
            has_schedule: rng.random() && !starts_with_frozen_claim && !starts_with_clock_ahead,
            has_delays: rng.random(),
            failing_rows: pick(
                rng,
                &[FailingRows::Never, FailingRows::BeforeFaults, FailingRows::AfterFaults],
            ),
            has_clock_steps: rng.random(),
            max_connections: pick(rng, &[2, 3, 11, 11]),
            starts_with_frozen_claim,
            starts_with_clock_ahead,
        }
    }

    /// Returns how many jobs of one key may run at once, if that is limited.
    pub(crate) fn max_runs_per_key(&self) -> Option<u32> {
        if self.is_ordered { Some(1) } else { self.max_in_flight_per_key }
    }

    pub(crate) fn has_low_limits(&self) -> bool {
        LOW_LIMITS.contains(&(self.max_in_flight, self.rate_per_second))
    }

    /// Returns the configuration. It ends inside the table of `queue`, so that you can append settings.
    pub(crate) fn config(&self, engine: Engine, queue: &str) -> String {
        let mut text = format!("[sweeper]\ninterval = \"{SWEEP_INTERVAL:?}\"\n");
        if engine == Engine::Postgres {
            let wake_up = if self.has_notifications { "notify" } else { "poll" };
            let _ = writeln!(text, "[store.postgres]\nsafety_scan = \"1s\"\nwake_up = \"{wake_up}\"");
            let _ = writeln!(text, "max_connections = {}", self.max_connections);
        }
        if self.has_schedule {
            let _ = writeln!(text, "[schedules.scripted]\ncron = \"*/5 * * * * *\"\nqueue = \"{queue}\"");
            text += "overlap = \"skip\"\n";
        }
        text + self.queue_table(queue).as_str()
    }

    /// Returns only the table of `queue`.
    pub(crate) fn queue_table(&self, queue: &str) -> String {
        let ordering = if self.is_ordered { "key" } else { "none" };
        let on_failed = if self.dead_letters_block { "block" } else { "skip" };
        let mut text = format!(
            "[queues.{queue}]\nlease = \"{:?}\"\nordering = \"{ordering}\"\non_failed = \"{on_failed}\"\n\
             max_retries = 100\nretry = {{ initial = \"100ms\", factor = 2.0, max = \"{MAX_RETRY_DELAY:?}\" }}\n",
            self.lease
        );
        text += match self.retention {
            Retention::Keep => "",
            Retention::KeepBriefly => "keep_for = \"2s\"\n",
            Retention::Delete => "published = \"delete\"\n",
        };
        text.extend(self.max_in_flight.map(|rows| format!("max_in_flight = {rows}\n")));
        text.extend(self.max_in_flight_per_key.map(|jobs| format!("max_in_flight_per_key = {jobs}\n")));
        text.extend(self.rate_per_second.map(|rate| format!("rate_limit = \"{rate}/s\"\n")));
        text.extend(self.rate_burst.map(|burst| format!("rate_burst = {burst}\n")));
        text
    }
}

pub(crate) fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there is at least one choice")
}
