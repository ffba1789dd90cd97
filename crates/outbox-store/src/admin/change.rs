//! The changes that operators can make to events, and the pacing of bulk changes.

use std::time::Duration;

/// A change that an operator makes to events. Each change applies only to events in certain states, and skips
/// all other events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Queues dead letters for delivery again, and resets `retry_count` and `lost_count` to 0.
    Retry,
    /// Discards dead letters, so that later events with the same ordering key can be delivered.
    Discard,
    /// Cancels waiting events, so that they are not delivered. An event that an action has replayed becomes a
    /// delivered event again.
    Cancel,
    /// Turns discarded events back into dead letters, and cancelled events back into waiting events.
    Restore,
    /// Queues delivered events for delivery again, with their original ids and the header `x-outbox-replay`.
    Replay,
    /// Queues copies of delivered events, with new ids. The headers `x-outbox-original-id` and
    /// `x-outbox-original-seq` name the original.
    Copy,
    /// Moves waiting events and dead letters to another queue.
    Move {
        /// The name of the target queue.
        to: String,
    },
    /// Ends the backoff of waiting events, so that they are due immediately. Their attempt counts stay unchanged.
    RetryNow,
    /// Like `Cancel`, but also cancels running jobs. Such a job keeps blocking its key until its worker has reported or
    /// its lease has expired. A job that an open transaction has acked is skipped.
    CancelRunning,
    /// Queues held events. In an ordered queue, this releases all held events of their keys.
    Release,
}

/// A [`Change`] without its data. Suggested commands and the audit log name a change by its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Retry,
    Discard,
    Cancel,
    Restore,
    Replay,
    Copy,
    Move,
    RetryNow,
    CancelRunning,
    Release,
}

impl ChangeKind {
    /// See [`Change::name`].
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::Discard => "discard",
            Self::Cancel => "cancel",
            Self::Restore => "restore",
            Self::Replay => "replay",
            Self::Copy => "copy",
            Self::Move => "move",
            Self::RetryNow => "retry-now",
            Self::CancelRunning => "cancel-running",
            Self::Release => "release",
        }
    }

    /// Returns the kind that the audit log records, which does not distinguish the two kinds of cancel.
    #[must_use]
    pub fn recorded(self) -> Self {
        if self == Self::CancelRunning { Self::Cancel } else { self }
    }
}

impl Change {
    /// Returns the name that SQL statements use for this change. The audit log uses it too, except that it records
    /// both kinds of cancel as `cancel`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.kind().name()
    }

    #[must_use]
    pub fn kind(&self) -> ChangeKind {
        match self {
            Self::Retry => ChangeKind::Retry,
            Self::Discard => ChangeKind::Discard,
            Self::Cancel => ChangeKind::Cancel,
            Self::Restore => ChangeKind::Restore,
            Self::Replay => ChangeKind::Replay,
            Self::Copy => ChangeKind::Copy,
            Self::Move { .. } => ChangeKind::Move,
            Self::RetryNow => ChangeKind::RetryNow,
            Self::CancelRunning => ChangeKind::CancelRunning,
            Self::Release => ChangeKind::Release,
        }
    }

    /// Returns whether this is either kind of cancel.
    #[must_use]
    pub fn is_cancel(&self) -> bool {
        matches!(self, Self::Cancel | Self::CancelRunning)
    }

    /// Returns the change with this [name](Self::name). `to` is the target queue of a move.
    #[must_use]
    pub fn named(name: &str, to: Option<&str>) -> Option<Self> {
        let all = [
            Self::Retry,
            Self::Discard,
            Self::Cancel,
            Self::Restore,
            Self::Replay,
            Self::Copy,
            Self::RetryNow,
            Self::CancelRunning,
            Self::Release,
        ];
        all.into_iter()
            .chain(to.map(|to| Self::Move { to: to.to_owned() }))
            .find(|change| change.name() == name)
    }

    /// Returns the target queue of a move, or `None` for any other change.
    #[must_use]
    pub fn to(&self) -> Option<&str> {
        match self {
            Self::Move { to } => Some(to),
            _ => None,
        }
    }
}

/// Returns how long to pause between the batches of a bulk change, so that relays can claim events in
/// between.
///
/// `took` is the duration of the last batch, and the pause averages twice that. `random` is a number from 0
/// to 1 that adds jitter. Without jitter, a relay that polls at a fixed interval could find the queue locked
/// every time.
#[must_use]
pub fn turn_of_claims(took: Duration, random: f64) -> Duration {
    took.mul_f64(1.0 + 2.0 * random)
}
