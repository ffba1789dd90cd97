//! Types for claiming a batch of events and settling it, which records the outcome of each event.

use std::time::{Duration, Instant};

use time::OffsetDateTime;

use crate::{Event, QueuePolicy, StoreError};

/// A batch of events that one relay owns until it settles them or its lease expires.
#[derive(Debug)]
pub struct Claim {
    /// A random number that identifies the claim. The transaction that records the outcomes must also delete
    /// the claim record with this token. If the record is already gone, the relay no longer owns the events.
    pub token: i64,
    /// The claimed events (at least one). They are sorted by `seq`, or by priority and then `seq` if the
    /// queue has `ordering = "none"`.
    pub events: Vec<Event>,
    /// The database time at which the claim was made. Adding `sent_at.elapsed()` to this value estimates the
    /// current database time without using the relay's wall clock.
    pub claimed_at: OffsetDateTime,
    /// The relay's monotonic time just before it sent the claim request. Deadlines are measured from this
    /// instant, because the lease cannot have started earlier.
    pub sent_at: Instant,
    /// Whether more events may be ready, in which case the relay should claim again immediately. This is
    /// `false` only if the claim took every available event.
    pub more: bool,
    /// Where to start reading the queue's rows in `outbox_blocked_keys`. The meaning of the value is specific
    /// to each store.
    pub block_from: i64,
}

impl Claim {
    /// Checks that there is exactly one verdict per event.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Failed`] with both counts if they differ.
    pub fn check(&self, verdicts: &[Verdict]) -> Result<(), StoreError> {
        if verdicts.len() == self.events.len() {
            return Ok(());
        }
        let message = format!(
            "cannot settle the claim: got {} verdicts for {} rows",
            verdicts.len(),
            self.events.len()
        );
        Err(StoreError::Failed(message.into()))
    }
}

/// The maximum size of one claim, which the relay derives from the sink's free capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimLimits {
    /// The maximum number of events, from 1 to the queue's `batch`.
    pub rows: u32,
    /// The maximum number of events with the same key, in an ordered queue. If this is below the queue's `batch`,
    /// the claim may park the backlog of a busy key to reach other keys.
    pub rows_per_key: u32,
    /// Whether new events go first, whichever kind of row has its turn.
    pub prefers_new: bool,
    /// How many events the sink of one relay sends at once.
    pub concurrency: u32,
    /// Whether this relay already has that many sends to make, so that further events may have to wait.
    pub is_saturated: bool,
}

impl ClaimLimits {
    /// Returns the limits of a full batch.
    #[must_use]
    pub fn of(policy: &QueuePolicy) -> Self {
        let rows = policy.batch.max(1);
        Self { rows, rows_per_key: rows, prefers_new: false, concurrency: rows, is_saturated: false }
    }

    /// Returns the number of events in flight up to which a relay may leave steady traffic to another one.
    #[must_use]
    pub fn light_load(self) -> u32 {
        self.concurrency / 2
    }

    /// Lowers the limits to the given values, but not below 1.
    #[must_use]
    pub fn at_most(self, rows: usize, rows_per_key: usize) -> Self {
        let lower = |limit: u32, to: usize| u32::try_from(to).unwrap_or(limit).clamp(1, limit);
        Self { rows: lower(self.rows, rows), rows_per_key: lower(self.rows_per_key, rows_per_key), ..self }
    }
}

/// The result of trying to claim events.
#[derive(Debug)]
pub enum Claimed {
    /// Events were claimed and can be delivered.
    Rows(Claim),
    /// No event is ready for delivery.
    Empty {
        /// The time until the next delayed or retried event is due, by the database clock. `None` if no event
        /// is scheduled.
        next_due: Option<Duration>,
    },
    /// Nothing was claimed, but the caller should try again within milliseconds. This happens if another
    /// transaction has locked the queue or a candidate row. It also happens if all the call did was mark
    /// events as waiting for an earlier event.
    Busy,
    /// Nothing was claimed, because every remaining event is already in flight or must wait for one that is.
    /// Try again after an in-flight batch finishes.
    Held,
    /// An operator has paused the queue.
    Paused,
}

/// The result of a claim, with the facts that tell the relay when to claim again.
#[derive(Debug)]
pub struct ClaimOutcome {
    /// The events, or why there are none.
    pub claimed: Claimed,
    /// What [`Claimed::Rows`] or [`Claimed::Held`] has left in the queue. Unless that is [`Remainder::Claimable`], the relay
    /// waits without a further claim. [`Claimer::wait`](crate::Claimer::wait) must then end for every event that the
    /// claim did not see, and when the next delayed event or retry is due.
    pub remainder: Remainder,
    /// Set if the queue's limits caused [`Claimed::Held`]. It is the time until `rate_limit` allows more events, or zero
    /// if `max_in_flight` is reached.
    pub limit_wait: Option<Duration>,
    /// Whether another relay that claims from the queue caused [`Claimed::Busy`].
    pub is_contended: bool,
}

impl ClaimOutcome {
    /// Creates the outcome of a claim about which nothing else is known.
    #[must_use]
    pub fn new(claimed: Claimed) -> Self {
        Self { claimed, remainder: Remainder::Claimable, limit_wait: None, is_contended: false }
    }
}

/// What a claim has left in its queue. Events that are due later or wait for a blocking event do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remainder {
    /// Another claim may find events at once.
    Claimable,
    /// The remaining events wait for events in flight.
    Held,
    /// The claim took everything. A settle changes that only if it requeues events or unblocks a key.
    Nothing,
}

/// The outcome to record for one claimed event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The sink acknowledged that it stored the event durably.
    Published {
        /// Where the sink stored the event, in a sink-specific format.
        receipt: Option<String>,
    },
    /// Retries the event after a delay and counts an attempt. In an ordered queue, later events with the same
    /// key wait for it.
    Retry {
        /// The delay until the event is due again, by the database clock.
        after: Duration,
        /// The error message to store in `last_error`.
        error: String,
    },
    /// Snoozes the event: it is retried as with `Retry`, but the failure does not count as an attempt. Used
    /// when the sink or the destination caused the failure, or when the cause is not known yet.
    Snooze {
        /// The delay until the event is due again, by the database clock.
        after: Duration,
        /// The error message to store in `last_error`.
        error: String,
    },
    /// Makes the event a dead letter (status FAILED), which an operator can inspect and retry.
    Failed {
        /// The error message to store in `last_error`.
        error: String,
    },
    /// Requeues the event: it returns to PENDING at its original position.
    Requeue,
}

impl Verdict {
    /// Returns whether later events with the same ordering key may be delivered after this verdict.
    #[must_use]
    pub fn unblocks_key(&self, policy: &QueuePolicy, aggregate_type: &str) -> bool {
        match self {
            Self::Published { .. } => true,
            Self::Failed { .. } => !policy.failed_blocks(aggregate_type),
            Self::Retry { .. } | Self::Snooze { .. } | Self::Requeue => false,
        }
    }
}

/// The result of settling a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settled {
    /// The verdict of every event was recorded.
    Done,
    /// The claim no longer exists, so nothing was changed. Another relay may own the events now.
    LeaseLost,
}
