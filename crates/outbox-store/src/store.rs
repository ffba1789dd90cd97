//! The [`Store`] and [`Claimer`] traits, which every database engine implements.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use crate::adoption::AdoptionStore;
use crate::jobs::JobStore;
use crate::limits::QueueLimits;
use crate::routing::RoutingStore;
use crate::schedules::ScheduleStore;
use crate::sources::SourceStore;
use crate::{
    AdminStore, Claim, ClaimLimits, ClaimOutcome, OrphansFrom, PurgeBatch, PurgeCursor, QueuePolicy,
    QueueStats, SchemaState, Settled, StoreError, Swept, Verdict, WalCheckpoint,
};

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

    /// Records the outcome of each event in `claim`. The claim keeps its lease for the `remaining` other events, and
    /// ends if there are none.
    ///
    /// `verdicts[i]` applies to `claim.events[i]`, and the two must have the same length. The events must not skip an
    /// unsettled event of the claim with the same ordering key. Repeating the last call changes nothing, so it is safe
    /// to retry. If the claim no longer exists, this changes nothing and returns [`Settled::LeaseLost`].
    async fn settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        verdicts: &[Verdict],
        remaining: usize,
    ) -> Result<Settled, StoreError>;

    /// Returns the `last_error` of each of these events whose last failure did not count as an attempt.
    async fn snooze_errors(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, StoreError>;

    /// Recovers the events of one expired claim in a single transaction.
    ///
    /// Returns `None` if the queue has no expired claim. Several relays can safely call this concurrently.
    async fn sweep(&self, policy: &QueuePolicy) -> Result<Option<Swept>, StoreError>;

    /// Runs one batch of the scan that resets orphaned rows to PENDING.
    ///
    /// An orphan is a PROCESSING row that has no claim and has not been updated for one lease period.
    /// Restoring a backup or running manual SQL can leave such rows. This method also unblocks keys that are
    /// waiting for a deleted event. If the queue now has `on_failed = "skip"`, keys that are waiting for a
    /// dead letter are unblocked too.
    ///
    /// The scan reads every PENDING and PROCESSING row of the queue, so the relay runs it only at startup and
    /// hourly.
    ///
    /// Pass the default cursor for the first batch. Returns the number of recovered rows and the cursor for
    /// the next batch, which is `None` when the scan is complete.
    async fn recover_some_orphans(
        &self,
        policy: &QueuePolicy,
        from: &OrphansFrom,
    ) -> Result<(u64, Option<OrphansFrom>), StoreError>;

    /// Deletes up to `limit` rows whose retention period has ended, and returns the number affected.
    ///
    /// Delivered and discarded events expire after `keep_for`. Dead letters expire after `failed_keep_for`,
    /// if it is set. A result below `limit` means that the purge is complete.
    async fn purge(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError>;

    /// Runs one batch of a retention scan, which reads about `limit` rows and deletes the expired ones. Unlike with
    /// [`Store::purge`], the cost does not grow with the number of rows that must be kept.
    async fn purge_batch(
        &self,
        policy: &QueuePolicy,
        from: &PurgeCursor,
        limit: u32,
    ) -> Result<PurgeBatch, StoreError>;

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
    async fn set_limits(&self, queue: &str, limits: QueueLimits) -> Result<bool, StoreError>;

    /// Returns the rate-limit tokens of claimed events that were not sent. The result is whether the queue has a rate limit.
    async fn return_tokens(&self, queue: &str, unsent: u32) -> Result<bool, StoreError>;

    /// Checks the schema and the role's privileges, and returns a description of each problem with its fix.
    ///
    /// This works with any schema version. It is meant for diagnostic commands and is too expensive to poll.
    async fn setup_problems(&self) -> Result<Vec<String>, StoreError>;

    /// Returns the store's administrative interface.
    fn admin(&self) -> &dyn AdminStore;

    /// Returns the store's interface for job queues.
    fn jobs(&self) -> &dyn JobStore;

    /// Returns the store's interface for schedules.
    fn schedules(&self) -> &dyn ScheduleStore;

    /// Returns the store's interface for fan-out and endpoints.
    fn routing(&self) -> &dyn RoutingStore;

    /// Returns the store's interface for copying events from a source.
    fn sources(&self) -> &dyn SourceStore;

    /// Returns the store's interface for adopting an application's table.
    fn adoptions(&self) -> &dyn AdoptionStore;

    /// Opens the same database with separate connections, for use on another runtime. The new store's claims
    /// carry the name `relay`.
    async fn reopen(&self, relay: &str) -> Result<Arc<dyn Store>, StoreError>;

    /// Checks that the database is reachable, with one cheap round trip.
    async fn ping(&self) -> Result<(), StoreError>;

    /// Checks that the database is still the one that was opened. This is cheap and never waits for the
    /// database.
    ///
    /// # Errors
    ///
    /// Returns an error if, for example, the database file was replaced. The error is permanent, so the
    /// caller must open a new store to continue.
    fn in_place(&self) -> Result<(), StoreError>;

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
    /// Claims the events that can be delivered now, oldest first. An error resets the saved scan position.
    async fn claim(&mut self, limits: ClaimLimits) -> Result<ClaimOutcome, StoreError>;

    /// Waits until new events may be available or `at_most` has elapsed. Waiting must be cheap, and spurious
    /// wakeups are allowed.
    async fn wait(&mut self, at_most: Duration);

    /// Returns whether [`Claimer::wait`] also wakes up soon after another relay settles a claim.
    ///
    /// If `false`, the relay also polls after a claim returns [`Claimed::Held`](crate::Claimed::Held), with a backoff of up to 250 ms.
    fn hears_settles(&self) -> bool;

    /// Lets new events accumulate until `interval` has passed since the start of the last claim that returned
    /// events. Returns earlier if more than a batch is waiting. The relay calls [`Claimer::wait`] next, and may
    /// cancel either call.
    async fn linger(&mut self, interval: Duration);
}
