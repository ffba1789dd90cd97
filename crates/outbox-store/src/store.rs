use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::{
    AdminStore, Claim, Claimed, FailedEvent, QueueAlarm, QueuePolicy, QueueStats, SchemaState, Selection,
    Settled, Swept, Verdict, WalCheckpoint,
};

/// Why an operation did not happen. Nothing of it is left behind, except after `Unavailable`: a commit whose answer
/// was lost may have happened, which is why a claim or settle that ends so is left to the lease.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The database cannot be reached, refused, or did not answer in time.
    #[error("database unavailable: {0}")]
    Unavailable(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// Somebody else changed the same rows meanwhile; the same call again will do.
    #[error("conflict with a concurrent change: {0}")]
    Conflict(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The database is not as this binary needs it; the text says what to do.
    #[error("{0}")]
    Unfit(String),
    /// Anything else: a statement failed, a value could not be read.
    #[error("database error: {0}")]
    Failed(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl StoreError {
    /// The database does not let the relay in until somebody acts: [`StoreError::Unavailable`] because of [`Refused`].
    #[must_use]
    pub fn is_refused(&self) -> bool {
        matches!(self, Self::Unavailable(error) if error.is::<Refused>())
    }
}

/// Why waiting alone does not help: a login that is refused, a certificate that cannot be read, a pooler that lacks what
/// the relay needs. The text says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);

impl From<Refused> for StoreError {
    fn from(refused: Refused) -> Self {
        Self::Unavailable(Box::new(refused))
    }
}

/// The last step of each look for orphans: keys that wait for an event which is gone. It reads these keys alone.
pub const HEADLESS_KEYS: i32 = 2;

/// How far a look for orphans has come, in the store's own order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrphansFrom {
    /// Which kind of rows it is at.
    pub step: i32,
    /// Its last row's key, where it goes by keys.
    pub aggregate_type: String,
    /// See [`OrphansFrom::aggregate_type`].
    pub aggregate_id: String,
    /// Its last row.
    pub seq: i64,
}

/// [`Store::recover_orphans`] for a store that has a [`Store::recover_some_orphans`] of its own.
///
/// # Errors
/// As for these; what was recovered stays so.
pub async fn recover_in_parts(store: &dyn Store, policy: &QueuePolicy) -> Result<u64, StoreError> {
    let (mut recovered, mut next) = (0, Some(OrphansFrom::default()));
    while let Some(from) = next {
        let part = store.recover_some_orphans(policy, &from).await?;
        (recovered, next) = (recovered + part.0, part.1);
    }
    Ok(recovered)
}

/// The database of an outbox, as one relay uses it.
///
/// Every operation is atomic. None holds a lock between calls. Leases and schedules are decided by the database's
/// clock alone. Deadlines are the store's own: a call returns [`StoreError::Unavailable`] rather than hang.
#[async_trait]
pub trait Store: Send + Sync {
    /// How the schema stands to what this binary needs. Works on a database without outbox tables.
    async fn schema_state(&self) -> Result<SchemaState, StoreError>;

    /// Applies the migrations that are missing; returns the versions applied, none when there was nothing to do. Safe
    /// to run from several processes at once.
    async fn migrate(&self) -> Result<Vec<i64>, StoreError>;

    /// Makes the queues known, so that they can be locked and paused. Called at start for each configured queue.
    async fn register_queues(&self, queues: &[&str]) -> Result<(), StoreError>;

    /// A claimer with an empty memory. One per queue and relay at a time.
    fn claimer(&self, policy: Arc<QueuePolicy>) -> Box<dyn Claimer>;

    /// Gives each row of the claim its verdict: `verdicts[i]` is for `claim.events[i]`, and there must be as many.
    ///
    /// Fenced: when the claim is gone nothing is changed and the answer is [`Settled::LeaseLost`].
    async fn settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        verdicts: &[Verdict],
    ) -> Result<Settled, StoreError>;

    /// Makes two claims of one, both with its lease, so that one can be settled before the other: first the rows that are not
    /// `apart`, then those that are. `apart[i]` is for `claim.events[i]`; neither part may be empty. Keys may wait for the rows set
    /// apart as for those that are retried. `None`: the claim is gone, or the store does not do that.
    async fn split(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        apart: &[bool],
    ) -> Result<Option<(Claim, Claim)>, StoreError> {
        let _nothing_changed = (policy, claim, apart);
        Ok(None)
    }

    /// Takes one expired claim of the queue apart, in one transaction; `None` when none has expired. Safe to run from
    /// several relays at once.
    async fn sweep(&self, policy: &QueuePolicy) -> Result<Option<Swept>, StoreError>;

    /// Returns PROCESSING rows whose claim does not exist (a restore, hand-written SQL) to PENDING once they have not
    /// been touched for a lease; says how many. Lets keys go on whose head was deleted by hand, and those that wait for a
    /// FAILED one although the queue skips these by now. Reads all of the queue's unsettled rows: for the start and hourly.
    async fn recover_orphans(&self, policy: &QueuePolicy) -> Result<u64, StoreError>;

    /// A part of [`Store::recover_orphans`], so that a queue of any size leaves time for other work: from where the part before
    /// ended, at first from the default. Says how many it has recovered, and where the next one begins; `None` after the last.
    async fn recover_some_orphans(
        &self,
        policy: &QueuePolicy,
        from: &OrphansFrom,
    ) -> Result<(u64, Option<OrphansFrom>), StoreError> {
        // All at once, and with the first step.
        let recovered = if from.step == 0 { self.recover_orphans(policy).await? } else { 0 };
        Ok((recovered, None))
    }

    /// Deletes at most `limit` rows that have outlived the queue's retention: PUBLISHED and discarded ones after
    /// `keep_for`, FAILED ones after `failed_keep_for` where set. Says how many; fewer than `limit` means done.
    async fn purge(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError>;

    /// Moves the WAL into the database without blocking anyone (SQLite); `None` where there is no such thing.
    async fn checkpoint(&self) -> Result<Option<WalCheckpoint>, StoreError>;

    /// How every queue stands that is registered or has unsettled or FAILED rows, sorted by name. Bounded work: counts
    /// stop at a limit that each store documents.
    async fn stats(&self) -> Result<Vec<QueueStats>, StoreError>;

    /// Pauses or resumes a queue; claims in flight are settled as usual.
    async fn set_paused(&self, queue: &str, paused: bool) -> Result<(), StoreError>;

    /// FAILED rows in the order of their failing, newest first, at most `limit`.
    async fn failed(&self, selection: &Selection, limit: u32) -> Result<Vec<FailedEvent>, StoreError>;

    /// Puts FAILED rows back to PENDING with both counts at 0; says how many. Under [`crate::OnFailed::Block`] a row keeps its
    /// place in its key, else it comes after what was delivered meanwhile.
    async fn retry_failed(&self, selection: &Selection) -> Result<u64, StoreError>;

    /// Gives FAILED rows up for good: status FAILED, failed_at NULL, receipt [`crate::DISCARDED`], kept until retention takes them;
    /// says how many. Releases keys that waited behind them.
    async fn discard_failed(&self, selection: &Selection) -> Result<u64, StoreError>;

    /// What is wrong with the schema and the role's rights on it, each with what to do about it: for people, too much to be
    /// asked often. Works on any schema.
    async fn flaws(&self) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }

    /// Queues with snoozed events, or with claims whose lease ran out longer than `overdue` ago. Reads all unsettled rows: for
    /// people who ask.
    async fn alarms(&self, overdue: Duration) -> Result<Vec<QueueAlarm>, StoreError> {
        let _nothing_is_known = overdue;
        Ok(Vec::new())
    }

    /// The work of operators, where the store has it.
    fn operate(&self) -> Option<&dyn AdminStore> {
        None
    }

    /// One cheap round trip: is the database there?
    async fn ping(&self) -> Result<(), StoreError>;

    /// Fails once the database is no longer the one that was opened, as after a file was replaced. That does not mend itself:
    /// whoever runs on opens the store anew. Cheap, and never waits for the database.
    fn in_place(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Longest time until any call but [`Store::migrate`] answers or gives up: a loop that is silent for longer does not wait
    /// for the database.
    fn longest_call(&self) -> Duration;

    /// Closes all connections.
    async fn close(&self);
}

/// Claims rows of one queue, with the memory of where its scans start.
#[async_trait]
pub trait Claimer: Send {
    /// Takes what can be delivered now, oldest first, within the policy's limits. An error resets the memory.
    async fn claim(&mut self) -> Result<Claimed, StoreError>;

    /// Returns when there may be new rows, or after `at_most` at the latest. Cheap to wait in; early returns are fine.
    async fn wait(&mut self, at_most: Duration);

    /// Whether [`Claimer::wait`] also returns soon after another relay has settled, and so can be waited in after [`Claimed::Held`].
    /// Where it does not the relay claims again ever more rarely, down to four times a second.
    fn hears_settles(&self) -> bool {
        false
    }
}
