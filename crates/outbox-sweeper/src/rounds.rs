//! Schedules and runs sweep rounds. Each round recovers expired claims and orphaned rows, applies retention,
//! and checkpoints the WAL.

use metrics::{counter, gauge};
use outbox_store::{HEADLESS_KEYS, OrphansFrom, QueuePolicy, StoreError, Swept, WalCheckpoint};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::{HEADLESS_EVERY, ORPHANS_EVERY, SweepReport, Sweeper};

/// The maximum number of rows deleted per transaction. It is small so that locks are held only briefly.
const PURGE_BATCH: u32 = 1000;

/// Limits the purge batches per queue and round, so that retention does not delay the recovery of expired
/// claims.
const PURGES_A_ROUND: u32 = 20;

/// Limits the orphan scan of a queue to a few seconds per round, so that it does not delay the recovery of
/// expired claims.
const ORPHAN_PARTS_A_ROUND: u32 = 20;

/// The maximum number of attempts for a store call that conflicts with concurrent changes.
const TRIES: u32 = 3;

impl Sweeper {
    /// Runs the maintenance that is due. An error in one queue does not affect the other queues.
    pub(crate) async fn round(&mut self, stop: &CancellationToken) -> SweepReport {
        let mut report = SweepReport::default();
        let mut orphans_from = std::mem::take(&mut self.orphans_from);
        if self.orphans_at.is_none_or(|at| at <= Instant::now()) {
            self.orphans_at = Some(Instant::now() + ORPHANS_EVERY);
            orphans_from.iter_mut().for_each(|from| _ = from.get_or_insert_default());
            self.headless_at = Instant::now() + HEADLESS_EVERY;
        }
        if self.headless_at <= Instant::now() {
            self.headless_at = Instant::now() + HEADLESS_EVERY;
            let keys = || OrphansFrom { step: HEADLESS_KEYS, ..OrphansFrom::default() };
            orphans_from.iter_mut().for_each(|from| _ = from.get_or_insert_with(keys));
        }
        for (policy, from) in self.queues.iter().zip(&mut orphans_from) {
            if let Err(error) = self.sweep_queue(policy, from, stop, &mut report).await {
                self.note(&policy.name, &error, &mut report);
            }
        }
        self.orphans_from = orphans_from;
        if !stop.is_cancelled()
            && let Err(error) = self.checkpoint().await
        {
            self.note("", &error, &mut report);
        }
        if self.failing && report.errors.is_empty() {
            info!("sweeping works again");
        }
        self.failing = !report.errors.is_empty();
        report
    }

    /// Calls the store and retries on conflict. Conflicts are expected when several relays sweep the same
    /// rows, and the retry picks up any work that the other relay left.
    async fn patiently<T, F>(&self, call: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        for _ in 1..TRIES {
            (self.progress)();
            match call().await {
                Err(StoreError::Conflict(error)) => {
                    debug!(%error, "the sweep met a concurrent change and tries again");
                }
                done => return done,
            }
        }
        (self.progress)();
        call().await
    }

    async fn sweep_queue(
        &self,
        policy: &QueuePolicy,
        orphans_from: &mut Option<OrphansFrom>,
        stop: &CancellationToken,
        report: &mut SweepReport,
    ) -> Result<(), StoreError> {
        let is_hopeless = |done: &Result<(), StoreError>| {
            matches!(done, Err(StoreError::Unavailable(_) | StoreError::Unfit(_)))
        };
        let swept = self.sweep_claims(policy, stop, report).await;
        if is_hopeless(&swept) {
            return swept;
        }
        // Continue after other errors, so that rows that are locked or cannot be updated do not prevent the
        // remaining steps.
        let looked = self.recover_orphans(policy, orphans_from, stop, report).await;
        if is_hopeless(&looked) {
            return looked;
        }
        self.purge(policy, stop, report).await?;
        swept.and(looked)
    }

    async fn sweep_claims(
        &self,
        policy: &QueuePolicy,
        stop: &CancellationToken,
        report: &mut SweepReport,
    ) -> Result<(), StoreError> {
        while !stop.is_cancelled()
            && let Some(swept) = self.patiently(|| self.store.sweep(policy)).await?
        {
            log_swept(policy, &swept);
            report.expired_claims += 1;
            report.recovered += swept.recovered;
            report.failed += u64::from(swept.failed.is_some());
        }
        Ok(())
    }

    /// Continues the orphan scan, if one is in progress. After an error, the next round retries the same
    /// batch.
    async fn recover_orphans(
        &self,
        policy: &QueuePolicy,
        next: &mut Option<OrphansFrom>,
        stop: &CancellationToken,
        report: &mut SweepReport,
    ) -> Result<(), StoreError> {
        for _ in 0..ORPHAN_PARTS_A_ROUND {
            let Some(from) = next.as_ref().filter(|_| !stop.is_cancelled()) else { break };
            let (recovered, then) = self.patiently(|| self.store.recover_some_orphans(policy, from)).await?;
            *next = then;
            report.orphans += recovered;
            if recovered > 0 {
                let queue = policy.name.as_str();
                warn!(queue, rows = recovered, "rows were PROCESSING without a claim and are PENDING again");
            }
        }
        Ok(())
    }

    async fn purge(
        &self,
        policy: &QueuePolicy,
        stop: &CancellationToken,
        report: &mut SweepReport,
    ) -> Result<(), StoreError> {
        for _ in 0..PURGES_A_ROUND {
            if stop.is_cancelled() {
                return Ok(());
            }
            let purged = self.patiently(|| self.store.purge(policy, PURGE_BATCH)).await?;
            report.purged += purged;
            if purged < u64::from(PURGE_BATCH) {
                return Ok(());
            }
        }
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<(), StoreError> {
        let Some(interval) = self.settings.checkpoint.filter(|_| !self.checkpoint.none) else {
            return Ok(());
        };
        let now = Instant::now();
        let since = *self.checkpoint.complete_at.get_or_insert(now);
        if self.checkpoint.at.is_none_or(|at| now.duration_since(at) >= interval) {
            (self.progress)();
            let Some(done) = self.store.checkpoint().await? else {
                self.checkpoint.none = true;
                return Ok(());
            };
            self.checkpoint.at = Some(now);
            self.record_checkpoint(done);
        }
        let age = now.duration_since(self.checkpoint.complete_at.unwrap_or(since));
        gauge!("outbox_wal_checkpoint_age_seconds").set(age.as_secs_f64());
        Ok(())
    }

    fn record_checkpoint(&mut self, done: WalCheckpoint) {
        #[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
        gauge!("outbox_wal_bytes").set(done.wal_bytes as f64);
        if done.checkpointed_frames >= done.wal_frames {
            self.checkpoint.complete_at = self.checkpoint.at;
        } else {
            debug!(
                done.wal_frames,
                done.checkpointed_frames, "a reader keeps part of the WAL from being moved"
            );
        }
    }

    fn note(&self, queue: &str, error: &StoreError, report: &mut SweepReport) {
        counter!("outbox_sweep_errors_total").increment(1);
        if self.failing || !report.errors.is_empty() {
            debug!(queue, %error, "sweeping still fails");
        } else {
            warn!(queue, %error, "sweeping failed; it is tried again at every interval");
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
            "a claim's lease ran out; its rows are PENDING again"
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
            "event moved to dead letters: relays died with it in hand"
        );
    }
}
