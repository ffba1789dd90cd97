//! Background maintenance for the outbox.
//!
//! The [`Sweeper`] runs in rounds. It recovers the events of expired claims, turns poison messages into dead
//! letters, deletes events after their retention period, and checkpoints SQLite's write-ahead log (WAL).
//!
//! Any number of relays can sweep concurrently. An error never stops the relay: the sweeper logs it, counts
//! it in a metric, and retries in the next round.

mod report;
mod rounds;

use std::sync::Arc;
use std::time::Duration;

use outbox_store::{OrphansFrom, QueuePolicy, Store};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use report::SweepReport;

/// The interval between scans for orphans (PROCESSING rows without a claim). The first scan runs at startup.
/// The interval is long because a scan reads every unsettled row.
const ORPHANS_EVERY: Duration = Duration::from_secs(60 * 60);

/// The interval between scans for keys whose blocking event was deleted manually. This scan reads only the
/// blocked keys.
const HEADLESS_EVERY: Duration = Duration::from_secs(60);

/// The sweeper's schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweeperSettings {
    /// The interval between rounds. A jitter of ±20% keeps relays that started together from sweeping
    /// together.
    pub interval: Duration,
    /// The interval between SQLite WAL checkpoints. Use `None` if another tool, such as Litestream, runs
    /// them.
    pub checkpoint: Option<Duration>,
}

impl Default for SweeperSettings {
    fn default() -> Self {
        Self { interval: Duration::from_secs(5), checkpoint: Some(Duration::from_secs(60)) }
    }
}

/// Sweeps the configured queues of one database.
pub struct Sweeper {
    store: Arc<dyn Store>,
    queues: Vec<Arc<QueuePolicy>>,
    settings: SweeperSettings,
    orphans_at: Option<Instant>,
    headless_at: Instant,
    /// The orphan scan cursor for each entry of `queues`, or `None` if no scan is in progress for that queue.
    orphans_from: Vec<Option<OrphansFrom>>,
    checkpoint: Checkpoint,
    /// Whether the previous round had an error. Only the first of consecutive errors is logged as a warning.
    failing: bool,
    /// A liveness callback, invoked before each call to the store.
    progress: Box<dyn Fn() + Send + Sync>,
}

/// Tracks when WAL checkpoints ran.
#[derive(Debug, Default)]
struct Checkpoint {
    at: Option<Instant>,
    /// When a checkpoint last copied the entire WAL into the database. Starts as the time of the first round.
    complete_at: Option<Instant>,
    /// Set once the store has reported that it does not support checkpoints.
    none: bool,
}

impl Sweeper {
    /// Creates a sweeper that maintains only the given queues.
    #[must_use]
    pub fn new(store: Arc<dyn Store>, queues: Vec<Arc<QueuePolicy>>, settings: SweeperSettings) -> Self {
        Self {
            store,
            orphans_from: vec![None; queues.len()],
            queues,
            settings,
            orphans_at: None,
            headless_at: Instant::now(),
            checkpoint: Checkpoint::default(),
            failing: false,
            progress: Box::new(|| {}),
        }
    }

    /// Runs one round immediately and then one per interval, until `shutdown` is cancelled.
    ///
    /// `progress` is called before each call to the store. The time between two calls is therefore at most
    /// one interval plus [`Store::longest_call`].
    pub async fn run(mut self, shutdown: CancellationToken, progress: impl Fn() + Send + Sync + 'static) {
        self.progress = Box::new(progress);
        while !shutdown.is_cancelled() {
            tokio::select! {
                // Abandon the round, because a call on an unresponsive connection could outlast the shutdown
                // grace period. Its transaction either commits or rolls back as a whole.
                () = shutdown.cancelled() => return,
                _ = self.round(&shutdown) => {}
            }
            let pause = self.settings.interval.mul_f64(rand::random_range(0.8..1.2));
            tokio::select! {
                () = shutdown.cancelled() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Runs rounds until all due work is done, including a full orphan scan, and returns their combined
    /// report. Stops early if a round has an error.
    pub async fn sweep_once(&mut self) -> SweepReport {
        let mut total = SweepReport::default();
        self.orphans_at = None;
        loop {
            let report = self.round(&CancellationToken::new()).await;
            let done = report.purged == 0 && self.orphans_from.iter().all(Option::is_none);
            let failed = !report.errors.is_empty();
            total.add(report);
            if done || failed {
                return total;
            }
        }
    }
}
