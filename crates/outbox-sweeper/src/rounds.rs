//! Schedules and runs sweep rounds. Each round recovers expired claims and orphaned rows, applies retention,
//! and checkpoints the WAL.

use std::sync::Arc;
use std::time::Duration;

use metrics::{counter, gauge};
use outbox_store::{
    HEADLESS_KEYS, OrphansFrom, PurgeBatch, PurgeCursor, QueuePolicy, Store, StoreError, Swept, WalCheckpoint,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::report::SweepReport;
use crate::requests::{Request, SweepRequests};
use crate::retention_scan::{PURGE_BATCH_SIZE, RetentionScan};

/// The interval between scans for orphans (PROCESSING rows without a claim). The first scan runs at startup.
/// The interval is long because a scan reads every unsettled row.
const ORPHAN_SCAN_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// How often to scan for ordering keys that are blocked by a manually deleted event. The scan is cheap,
/// because it reads only blocked keys.
const BLOCKED_KEY_SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of orphan scan batches for one queue in one round. (Orphans are PROCESSING rows without
/// a claim.) The limit keeps the scan to a few seconds, so that it does not delay the recovery of expired
/// claims.
const MAX_ORPHAN_BATCHES_PER_ROUND: u32 = 20;

/// The maximum number of attempts for a store call that conflicts with concurrent changes.
const MAX_CONFLICT_ATTEMPTS: u32 = 3;

/// The sweeper's schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweeperSettings {
    /// The interval between rounds. It varies randomly by ±20%, so that relays do not all sweep at the same
    /// time.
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
    next_orphan_scan: Option<Instant>,
    next_blocked_key_scan: Instant,
    /// The orphan scan cursor for each entry of `queues`, or `None` if no scan is in progress for that queue.
    orphan_cursors: Vec<Option<OrphansFrom>>,
    /// The retention scans for each entry of `queues`.
    retention_scans: Vec<[RetentionScan; 2]>,
    checkpoint: CheckpointState,
    /// Whether the previous round had an error. In a series of errors, only the first is logged as a warning.
    failing: bool,
    /// Called before each store operation to signal that the sweeper is still alive.
    progress: Box<dyn Fn() + Send + Sync>,
    on_result: ResultHandler,
    requests: mpsc::UnboundedReceiver<Request>,
}

type ResultHandler = Box<dyn Fn(&str, Option<&StoreError>) + Send + Sync>;

/// Tracks when WAL checkpoints ran.
#[derive(Debug, Default)]
struct CheckpointState {
    last_run: Option<Instant>,
    /// The last time that a checkpoint copied the entire WAL into the database. The initial value is the time
    /// of the first sweep round.
    last_complete: Option<Instant>,
    /// Whether the store has reported that it does not support checkpoints.
    unsupported: bool,
}

impl Sweeper {
    /// Creates a sweeper that maintains only the given queues.
    #[must_use]
    pub fn new(store: Arc<dyn Store>, queues: Vec<Arc<QueuePolicy>>, settings: SweeperSettings) -> Self {
        Self {
            store,
            orphan_cursors: vec![None; queues.len()],
            retention_scans: queues.iter().map(|_| PurgeCursor::starts().map(RetentionScan::new)).collect(),
            queues,
            settings,
            next_orphan_scan: None,
            next_blocked_key_scan: Instant::now(),
            checkpoint: CheckpointState::default(),
            failing: false,
            progress: Box::new(|| {}),
            on_result: Box::new(|_, _| {}),
            requests: mpsc::unbounded_channel().1,
        }
    }

    /// Calls `handler` in every round with each queue's name and error, if any. The name is empty for the checkpoint.
    #[must_use]
    pub fn on_result(self, handler: impl Fn(&str, Option<&StoreError>) + Send + Sync + 'static) -> Self {
        Self { on_result: Box::new(handler), ..self }
    }

    /// Returns a handle whose requests [`Self::run`] serves between its rounds.
    pub fn accept_requests(&mut self) -> SweepRequests {
        let sender;
        (sender, self.requests) = mpsc::unbounded_channel();
        SweepRequests(sender)
    }

    /// Runs one round immediately and then one per interval, until `shutdown` is cancelled. Between two rounds, it
    /// keeps deleting expired rows as long as it finds any.
    ///
    /// `progress` is called before each round and each store operation. The time between two `progress` calls
    /// is therefore at most one interval plus [`Store::longest_call`].
    pub async fn run(mut self, shutdown: CancellationToken, progress: impl Fn() + Send + Sync + 'static) {
        self.progress = Box::new(progress);
        // A shutdown abandons the round, because a call on an unresponsive connection could outlast the grace
        // period. This is safe, because an interrupted transaction commits or rolls back as a whole.
        shutdown.run_until_cancelled(self.run_rounds()).await;
    }

    async fn run_rounds(&mut self) {
        loop {
            // Without queues, a round may have no store operation that would report progress.
            (self.progress)();
            let complete_scans = self.retention_scans.iter_mut().flatten().filter(|scan| scan.is_complete());
            complete_scans.for_each(RetentionScan::restart);
            self.round().await;
            let next_round = Instant::now() + self.settings.interval.mul_f64(rand::random_range(0.8..1.2));
            while self.purge_between_rounds(next_round).await {}
            tokio::select! {
                () = sleep_until(next_round) => {}
                Some(request) = self.requests.recv() => drop(request.send(self.sweep_once().await)),
            }
        }
    }

    /// Runs one batch of each retention scan that is deleting rows, unless `next_round` comes first. Returns whether
    /// any batch succeeded. The next round repeats a failed batch, and reports its error.
    async fn purge_between_rounds(&mut self, next_round: Instant) -> bool {
        let (mut retention_scans, mut has_purged) = (std::mem::take(&mut self.retention_scans), false);
        for (policy, scans) in self.queues.iter().zip(&mut retention_scans) {
            for scan in scans {
                if Instant::now() < next_round
                    && let Some(from) = scan.extra_batch()
                    && let Ok(batch) = self.purge_batch(policy, &from).await
                {
                    scan.record(batch);
                    has_purged = true;
                }
            }
        }
        self.retention_scans = retention_scans;
        has_purged
    }

    /// Runs rounds until all due work is done, including a full orphan scan, and returns their combined
    /// report. Stops early if a round has an error and neither deletes nor recovers a row.
    pub async fn sweep_once(&mut self) -> SweepReport {
        let mut total = SweepReport::default();
        self.next_orphan_scan = None;
        self.retention_scans.iter_mut().flatten().for_each(RetentionScan::restart);
        loop {
            let mut report = self.round().await;
            let done = self.retention_scans.iter().flatten().all(RetentionScan::is_complete)
                && self.orphan_cursors.iter().all(Option::is_none);
            let is_stuck = !report.errors.is_empty() && report.purged + report.orphans == 0;
            report.errors.retain(|error| !total.errors.contains(error));
            total.add(report);
            if done || is_stuck {
                return total;
            }
        }
    }

    /// Runs the maintenance that is due. An error in one queue does not affect the other queues.
    async fn round(&mut self) -> SweepReport {
        let mut report = SweepReport::default();
        let mut orphan_cursors = std::mem::take(&mut self.orphan_cursors);
        let mut retention_scans = std::mem::take(&mut self.retention_scans);
        if self.next_orphan_scan.is_none_or(|at| at <= Instant::now()) {
            self.next_orphan_scan = Some(Instant::now() + ORPHAN_SCAN_INTERVAL);
            orphan_cursors.iter_mut().for_each(|from| _ = from.get_or_insert_default());
            self.next_blocked_key_scan = Instant::now() + BLOCKED_KEY_SCAN_INTERVAL;
        }
        if self.next_blocked_key_scan <= Instant::now() {
            self.next_blocked_key_scan = Instant::now() + BLOCKED_KEY_SCAN_INTERVAL;
            let keys = || OrphansFrom { step: HEADLESS_KEYS, ..OrphansFrom::default() };
            orphan_cursors.iter_mut().for_each(|from| _ = from.get_or_insert_with(keys));
        }
        for ((policy, from), scans) in self.queues.iter().zip(&mut orphan_cursors).zip(&mut retention_scans) {
            let result = self.sweep_queue(policy, from, scans, &mut report).await;
            self.record_result(&policy.name, result, &mut report);
        }
        (self.orphan_cursors, self.retention_scans) = (orphan_cursors, retention_scans);
        let result = self.checkpoint().await;
        self.record_result("", result, &mut report);
        if self.failing && report.errors.is_empty() {
            info!("sweep succeeded after earlier failures");
        }
        self.failing = !report.errors.is_empty();
        report
    }

    /// Calls the store and retries on conflict. Conflicts are expected when several relays sweep the same
    /// rows, and the retry picks up any work that the other relay left.
    async fn retry_on_conflict<T, F>(&self, call: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        for _ in 1..MAX_CONFLICT_ATTEMPTS {
            (self.progress)();
            match call().await {
                Err(StoreError::Conflict(error)) => {
                    debug!(%error, "sweep conflicted with a concurrent change; retrying");
                }
                result => return result,
            }
        }
        (self.progress)();
        call().await
    }

    async fn sweep_queue(
        &self,
        policy: &QueuePolicy,
        orphan_cursor: &mut Option<OrphansFrom>,
        retention_scans: &mut [RetentionScan],
        report: &mut SweepReport,
    ) -> Result<(), StoreError> {
        let is_store_unusable = |result: &Result<(), StoreError>| {
            matches!(result, Err(StoreError::Unavailable(_) | StoreError::Unfit(_)))
        };
        let swept = self.sweep_claims(policy, report).await;
        if is_store_unusable(&swept) {
            return swept;
        }
        // Continue even if recovering expired claims failed, because the database is still usable. One row
        // that is locked or cannot be updated must not stop the remaining maintenance.
        let recovered = self.recover_orphans(policy, orphan_cursor, report).await;
        if is_store_unusable(&recovered) {
            return recovered;
        }
        let mut result = swept.and(recovered);
        for scan in retention_scans {
            let purged = self.purge(policy, scan, report).await;
            if is_store_unusable(&purged) {
                return purged;
            }
            result = result.and(purged);
        }
        result
    }

    async fn sweep_claims(&self, policy: &QueuePolicy, report: &mut SweepReport) -> Result<(), StoreError> {
        while let Some(swept) = self.retry_on_conflict(|| self.store.sweep(policy)).await? {
            log_swept(policy, &swept);
            report.expired_claims += 1;
            report.recovered += swept.recovered;
            report.failed += u64::from(swept.failed.is_some());
        }
        Ok(())
    }

    /// Continues the scan for PROCESSING rows without a claim, if one is in progress. After an error, the
    /// next round retries the same batch.
    async fn recover_orphans(
        &self,
        policy: &QueuePolicy,
        next: &mut Option<OrphansFrom>,
        report: &mut SweepReport,
    ) -> Result<(), StoreError> {
        for _ in 0..MAX_ORPHAN_BATCHES_PER_ROUND {
            let Some(from) = next.as_ref() else { break };
            let (recovered, next_cursor) =
                self.retry_on_conflict(|| self.store.recover_some_orphans(policy, from)).await?;
            *next = next_cursor;
            report.orphans += recovered;
            if recovered > 0 {
                let queue = policy.name.as_str();
                warn!(queue, rows = recovered, "requeued events that were PROCESSING without a claim");
            }
        }
        Ok(())
    }

    /// Continues a retention scan. After an error, the next round retries the same batch.
    async fn purge(
        &self,
        policy: &QueuePolicy,
        scan: &mut RetentionScan,
        report: &mut SweepReport,
    ) -> Result<(), StoreError> {
        scan.begin_round();
        while let Some(from) = scan.next_batch() {
            let batch = self.purge_batch(policy, from).await?;
            report.purged += batch.deleted;
            scan.record(batch);
        }
        Ok(())
    }

    async fn purge_batch(&self, policy: &QueuePolicy, from: &PurgeCursor) -> Result<PurgeBatch, StoreError> {
        self.retry_on_conflict(|| self.store.purge_batch(policy, from, PURGE_BATCH_SIZE)).await
    }

    async fn checkpoint(&mut self) -> Result<(), StoreError> {
        let Some(interval) = self.settings.checkpoint.filter(|_| !self.checkpoint.unsupported) else {
            return Ok(());
        };
        let now = Instant::now();
        let since = *self.checkpoint.last_complete.get_or_insert(now);
        if self.checkpoint.last_run.is_none_or(|at| now.duration_since(at) >= interval) {
            (self.progress)();
            let Some(done) = self.store.checkpoint().await? else {
                self.checkpoint.unsupported = true;
                return Ok(());
            };
            self.checkpoint.last_run = Some(now);
            self.record_checkpoint(done);
        }
        let age = now.duration_since(self.checkpoint.last_complete.unwrap_or(since));
        gauge!("outbox_wal_checkpoint_age_seconds").set(age.as_secs_f64());
        Ok(())
    }

    fn record_checkpoint(&mut self, done: WalCheckpoint) {
        #[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
        gauge!("outbox_wal_bytes").set(done.wal_bytes as f64);
        if done.checkpointed_frames >= done.wal_frames {
            self.checkpoint.last_complete = self.checkpoint.last_run;
        } else {
            debug!(
                done.wal_frames,
                done.checkpointed_frames, "WAL checkpoint is incomplete because of an open read transaction"
            );
        }
    }

    fn record_result(&self, queue: &str, result: Result<(), StoreError>, report: &mut SweepReport) {
        (self.on_result)(queue, result.as_ref().err());
        let Err(error) = result else { return };
        counter!("outbox_sweep_errors_total").increment(1);
        if self.failing || !report.errors.is_empty() {
            debug!(queue, %error, "sweep failed again");
        } else {
            warn!(queue, %error, "sweep failed; retrying at the next interval");
        }
        report.errors.push(format!("{queue}: {error}"));
    }
}

fn log_swept(policy: &QueuePolicy, swept: &Swept) {
    let queue = policy.name.as_str();
    counter!("outbox_claims_expired_total", "queue" => queue.to_owned()).increment(1);
    if swept.recovered > 0 {
        warn!(
            queue,
            relay = swept.relay,
            rows = swept.recovered,
            event_types = swept.event_types.join(", "),
            attempts = swept.most_lost,
            "claim expired; its events were requeued"
        );
    }
    if let Some(failed) = &swept.failed {
        warn!(
            queue,
            relay = swept.relay,
            id = %failed.id,
            event_type = failed.event_type.as_deref().unwrap_or_default(),
            attempts = failed.lost_count,
            error = outbox_store::MAX_RETRIES_EXCEEDED,
            "event moved to dead letters: its claim expired too many times"
        );
    }
}
