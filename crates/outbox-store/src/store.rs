//! The [`Store`] and [`Claimer`] traits, which every database engine implements.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use crate::admin::dead_letters;
use crate::adoption::AdoptionStore;
use crate::jobs::JobStore;
use crate::limits::QueueLimits;
use crate::routing::RoutingStore;
use crate::schedules::ScheduleStore;
use crate::sources::SourceStore;
use crate::{
    AdminStore, Change, Claim, ClaimLimits, ClaimOutcome, Claimed, FailedEvent, OrphansFrom, PurgeBatch,
    PurgeCursor, QueuePolicy, QueueStats, SchemaState, Selection, Settled, StoreError, Swept, Verdict,
    WalCheckpoint,
};

/// Calls [`Store::recover_some_orphans`] until the scan is complete, and returns the number of recovered
/// rows.
///
/// A store that overrides `recover_some_orphans` can use this function to implement
/// [`Store::recover_orphans`].
///
/// # Errors
///
/// Returns the first error from the store. Earlier batches remain committed.
pub async fn recover_in_parts(store: &dyn Store, policy: &QueuePolicy) -> Result<u64, StoreError> {
    let (mut recovered, mut next) = (0, Some(OrphansFrom::default()));
    while let Some(from) = next {
        let batch = store.recover_some_orphans(policy, &from).await?;
        (recovered, next) = (recovered + batch.0, batch.1);
    }
    Ok(recovered)
}

/// A relay's interface to the outbox database.
///
/// Every operation is atomic, except that bulk operations may commit in batches. No lock is held between
/// calls. Leases and schedules depend only on the database clock. The store enforces its own timeouts, so a
/// call returns [`StoreError::Unavailable`] instead of hanging.
#[async_trait]
pub trait Store: Send + Sync {
    /// Compares the schema with the version that this binary requires. This also works if the outbox tables
    /// do not exist.
    async fn schema_state(&self) -> Result<SchemaState, StoreError>;

    /// Applies pending migrations and returns their versions. Several processes can safely call this
    /// concurrently.
    async fn migrate(&self) -> Result<Vec<i64>, StoreError>;

    /// Registers queues so that they can be locked and paused. The relay registers its configured queues at
    /// startup.
    async fn register_queues(&self, queues: &[&str]) -> Result<(), StoreError>;

    /// Creates a claimer with no saved scan position. A relay uses one claimer per queue at a time.
    fn claimer(&self, policy: Arc<QueuePolicy>) -> Box<dyn Claimer>;

    /// Records the outcome of each claimed event and ends the claim.
    ///
    /// `verdicts[i]` applies to `claim.events[i]`, and the two must have the same length. If the claim no
    /// longer exists, this changes nothing and returns [`Settled::LeaseLost`].
    async fn settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        verdicts: &[Verdict],
    ) -> Result<Settled, StoreError>;

    /// Records the outcomes of some events of a claim. The claim keeps its lease for the `remaining` events.
    ///
    /// `part` has the claim's token and only the events to settle. It must not skip an unsettled event of the
    /// claim with the same ordering key. Repeating the last call changes nothing, so it is safe to retry.
    ///
    /// # Errors
    ///
    /// The default implementation returns [`StoreError::Unfit`]. The relay then settles the claim as a whole.
    #[doc(hidden)]
    async fn settle_part(
        &self,
        policy: &QueuePolicy,
        part: &Claim,
        verdicts: &[Verdict],
        remaining: usize,
    ) -> Result<Settled, StoreError> {
        let _ = (policy, part, verdicts, remaining);
        Err(StoreError::Unfit("this store settles only whole claims".to_owned()))
    }

    /// Returns the `last_error` of each of these events whose last failure did not count as an attempt.
    #[doc(hidden)]
    async fn snooze_errors(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, StoreError> {
        let _ = ids;
        Ok(HashMap::new())
    }

    /// Recovers the events of one expired claim in a single transaction.
    ///
    /// Returns `None` if the queue has no expired claim. Several relays can safely call this concurrently.
    async fn sweep(&self, policy: &QueuePolicy) -> Result<Option<Swept>, StoreError>;

    /// Resets orphaned rows to PENDING and returns the number affected.
    ///
    /// An orphan is a PROCESSING row that has no claim and has not been updated for one lease period.
    /// Restoring a backup or running manual SQL can leave such rows. This method also unblocks keys that are
    /// waiting for a deleted event. If the queue now has `on_failed = "skip"`, keys that are waiting for a
    /// dead letter are unblocked too.
    ///
    /// The scan reads every PENDING and PROCESSING row of the queue, so the relay runs it only at startup and
    /// hourly.
    async fn recover_orphans(&self, policy: &QueuePolicy) -> Result<u64, StoreError>;

    /// Runs one batch of [`Store::recover_orphans`], so that scanning a large queue does not delay other
    /// work.
    ///
    /// Pass the default cursor for the first batch. Returns the number of recovered rows and the cursor for
    /// the next batch, which is `None` when the scan is complete.
    async fn recover_some_orphans(
        &self,
        policy: &QueuePolicy,
        from: &OrphansFrom,
    ) -> Result<(u64, Option<OrphansFrom>), StoreError> {
        // This default implementation cannot resume a scan, so the first call does all the work.
        let recovered = if from.step == 0 { self.recover_orphans(policy).await? } else { 0 };
        Ok((recovered, None))
    }

    /// Deletes up to `limit` rows whose retention period has ended, and returns the number affected.
    ///
    /// Delivered and discarded events expire after `keep_for`. Dead letters expire after `failed_keep_for`,
    /// if it is set. A result below `limit` means that the purge is complete.
    async fn purge(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError>;

    /// Runs one batch of a retention scan, which reads about `limit` rows and deletes the expired ones. Unlike with
    /// [`Store::purge`], the cost does not grow with the number of rows that must be kept.
    #[doc(hidden)]
    async fn purge_batch(
        &self,
        policy: &QueuePolicy,
        from: &PurgeCursor,
        limit: u32,
    ) -> Result<PurgeBatch, StoreError> {
        // `purge` also deletes the dead letters, so their scan has nothing to do.
        let deleted = if from.dead_letters { 0 } else { self.purge(policy, limit).await? };
        Ok(PurgeBatch::new(deleted, deleted, (deleted >= u64::from(limit)).then(|| from.clone())))
    }

    /// Checkpoints SQLite's write-ahead log without blocking other connections. Other engines return `None`.
    async fn checkpoint(&self) -> Result<Option<WalCheckpoint>, StoreError>;

    /// Returns statistics for each queue, sorted by name. An unregistered queue is included if it has waiting
    /// events, in-flight events or dead letters.
    ///
    /// To bound the cost, counting stops at a limit that each store documents.
    async fn stats(&self) -> Result<Vec<QueueStats>, StoreError>;

    /// Pauses or resumes a queue. Claims that are already in flight are settled as usual.
    async fn set_paused(&self, queue: &str, paused: bool) -> Result<(), StoreError>;

    /// Replaces the limits of a registered queue, and returns whether they changed. Claims by all processes obey them.
    #[doc(hidden)]
    async fn set_limits(&self, queue: &str, limits: QueueLimits) -> Result<bool, StoreError> {
        if limits == QueueLimits::default() {
            return Ok(false);
        }
        Err(StoreError::Unfit(format!("cannot limit queue {queue:?}: this store does not support limits")))
    }

    /// Returns the rate-limit tokens of claimed events that were not sent. The result is whether the queue has a rate limit.
    #[doc(hidden)]
    async fn return_tokens(&self, queue: &str, unsent: u32) -> Result<bool, StoreError> {
        let _ = (queue, unsent);
        Ok(false)
    }

    /// Returns up to `limit` of the selected dead letters, most recently failed first.
    ///
    /// The default implementation uses [`AdminStore::find`].
    ///
    /// # Errors
    ///
    /// The default implementation returns [`StoreError::Unfit`] if [`Store::operate`] returns `None`.
    async fn failed(&self, selection: &Selection, limit: u32) -> Result<Vec<FailedEvent>, StoreError> {
        dead_letters::list(self.operate(), selection, limit).await
    }

    /// Queues the selected dead letters for delivery again, and returns the number affected.
    ///
    /// Each event returns to PENDING with `retry_count` and `lost_count` reset to 0. With
    /// [`crate::OnFailed::Block`], the event is still delivered before the later events of its key. With
    /// [`crate::OnFailed::Skip`], those later events may already have been delivered.
    ///
    /// The default implementation calls [`AdminStore::change`] in batches, without writing to the
    /// audit log. If a batch fails, earlier batches remain committed.
    ///
    /// # Errors
    ///
    /// The default implementation returns [`StoreError::Unfit`] if [`Store::operate`] returns `None`.
    async fn retry_failed(&self, selection: &Selection) -> Result<u64, StoreError> {
        dead_letters::apply(self.operate(), selection, &Change::Retry).await
    }

    /// Discards the selected dead letters, unblocks their keys, and returns the number of discarded events.
    ///
    /// Each row keeps the status FAILED until retention deletes it. Its `failed_at` is cleared and its
    /// receipt is set to [`crate::DISCARDED`].
    ///
    /// The default implementation works in batches, as described for [`Store::retry_failed`].
    ///
    /// # Errors
    ///
    /// The default implementation returns [`StoreError::Unfit`] if [`Store::operate`] returns `None`.
    async fn discard_failed(&self, selection: &Selection) -> Result<u64, StoreError> {
        dead_letters::apply(self.operate(), selection, &Change::Discard).await
    }

    /// Checks the schema and the role's privileges, and returns a description of each problem with its fix.
    ///
    /// This works with any schema version. It is meant for diagnostic commands and is too expensive to poll.
    async fn flaws(&self) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }

    /// Returns the store's administrative interface, or `None` if it has none.
    fn operate(&self) -> Option<&dyn AdminStore> {
        None
    }

    /// Returns the store's interface for job queues, or `None` if it has none.
    #[doc(hidden)]
    fn jobs(&self) -> Option<&dyn JobStore> {
        None
    }

    /// Returns the store's interface for schedules, or `None` if it has none.
    #[doc(hidden)]
    fn schedules(&self) -> Option<&dyn ScheduleStore> {
        None
    }

    /// Returns the store's interface for fan-out and endpoints.
    ///
    /// # Errors
    /// The default implementation returns [`StoreError::Unfit`].
    #[doc(hidden)]
    fn routing(&self) -> Result<&dyn RoutingStore, StoreError> {
        Err(StoreError::Unfit("this store supports neither fan-out nor endpoints".to_owned()))
    }

    /// Returns the store's interface for copying events from a source.
    ///
    /// # Errors
    /// The default implementation returns [`StoreError::Unfit`].
    #[doc(hidden)]
    fn sources(&self) -> Result<&dyn SourceStore, StoreError> {
        Err(StoreError::Unfit("this store does not support sources".to_owned()))
    }

    /// Returns the store's interface for adopting an application's table, or `None` if it has none.
    #[doc(hidden)]
    fn adoptions(&self) -> Option<&dyn AdoptionStore> {
        None
    }

    /// Opens the same database with separate connections, for use on another runtime. The new store's claims
    /// carry the name `relay`.
    #[doc(hidden)]
    async fn reopen(&self, relay: &str) -> Result<Arc<dyn Store>, StoreError> {
        let _ = relay;
        Err(StoreError::Unfit("this store does not support job queues; use SQLite or PostgreSQL".to_owned()))
    }

    /// Checks that the database is reachable, with one cheap round trip.
    async fn ping(&self) -> Result<(), StoreError>;

    /// Checks that the database is still the one that was opened. This is cheap and never waits for the
    /// database.
    ///
    /// # Errors
    ///
    /// Returns an error if, for example, the database file was replaced. The error is permanent, so the
    /// caller must open a new store to continue.
    fn in_place(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns the longest time that a store method can run before it times out. [`Store::migrate`] is exempt
    /// from this limit.
    ///
    /// A task that makes no progress for longer than this is stuck on something other than the database.
    fn longest_call(&self) -> Duration;

    /// Closes all connections.
    async fn close(&self);
}

/// Claims events from one queue, and remembers where the next scan should start.
#[async_trait]
pub trait Claimer: Send {
    /// Claims the events that can be delivered now, oldest first, up to the policy's batch limits. An error
    /// resets the saved scan position.
    async fn claim(&mut self) -> Result<Claimed, StoreError>;

    /// Claims like [`Claimer::claim`], but within lower limits, and also returns what it has found. The default implementation
    /// ignores the limits.
    #[doc(hidden)]
    async fn claim_within(&mut self, _limits: ClaimLimits) -> Result<ClaimOutcome, StoreError> {
        self.claim().await.map(ClaimOutcome::new)
    }

    /// Waits until new events may be available or `at_most` has elapsed. Waiting must be cheap, and spurious
    /// wakeups are allowed.
    async fn wait(&mut self, at_most: Duration);

    /// Returns whether [`Claimer::wait`] also wakes up soon after another relay settles a claim.
    ///
    /// If `false`, the relay also polls after a claim returns [`Claimed::Held`], with a backoff of up to 250 ms.
    fn hears_settles(&self) -> bool {
        false
    }

    /// Lets new events accumulate until `interval` has passed since the start of the last claim that returned
    /// events. Returns earlier if more than a batch is waiting. The relay calls [`Claimer::wait`] next, and may
    /// cancel either call.
    #[doc(hidden)]
    async fn linger(&mut self, interval: Duration) {
        let _ = interval;
    }
}
