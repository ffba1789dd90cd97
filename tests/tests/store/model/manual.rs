//! Generates random operator commands and plain SQL updates, and applies them to the reference model.

use outbox_store::Change;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::reference::{Entry, QUEUES, State};

#[derive(Debug)]
pub(super) enum ManualChange {
    Command(Change),
    SetStatus(&'static str),
    SetQueue(&'static str),
    /// What a schedule's tick does to a failed run.
    RetryEarly {
        counts: bool,
    },
}

impl ManualChange {
    pub(super) fn random(rng: &mut impl RngExt) -> Self {
        let queue = QUEUES.choose(rng).expect("QUEUES is not empty");
        match rng.random_range(0..20) {
            0 => Self::Command(Change::Retry),
            1 => Self::Command(Change::Discard),
            2 | 3 => Self::Command(Change::Cancel),
            4 | 5 => Self::Command(Change::Restore),
            6 => Self::Command(Change::Replay),
            7 => Self::Command(Change::Copy),
            8 | 9 => Self::Command(Change::Move { to: (*queue).to_owned() }),
            10 | 11 => Self::SetStatus("PENDING"),
            12 => Self::SetStatus("PUBLISHED"),
            13 => Self::SetStatus("FAILED"),
            14 => Self::Command(Change::RetryNow),
            15 | 16 => Self::Command(Change::CancelRunning),
            17 => Self::RetryEarly { counts: rng.random() },
            _ => Self::SetQueue(queue),
        }
    }

    /// Applies the change to a row of the model. Returns `false` if the change does not affect rows in that
    /// state. `is_action` means that the change is recorded in the audit log.
    pub(super) fn apply(&self, entry: &mut Entry, is_action: bool, is_job: bool) -> bool {
        use State::{Cancelled, Discarded, Failed, InFlight, Pending, Published, Waiting};
        entry.was_replayed |=
            is_action && matches!((self, entry.state), (Self::Command(Change::Replay), Published));
        match (self, entry.state) {
            (Self::Command(Change::Copy), Published) => return true,
            (Self::Command(Change::RetryNow), Waiting) if !entry.delay_left => {
                entry.state = Pending;
                return true;
            }
            (Self::RetryEarly { counts }, Waiting) if !entry.delay_left && entry.retry_count > 0 => {
                (entry.state, entry.retry_count) = (Pending, entry.retry_count - i64::from(!counts));
                return true;
            }
            (Self::Command(Change::Retry), Failed)
            | (Self::Command(Change::Replay), Published)
            | (Self::SetStatus("PENDING"), Published | Failed | Discarded | Cancelled) => {
                (entry.retry_count, entry.lost_count) = (0, 0);
                entry.requeue();
            }
            (Self::Command(Change::Restore), Cancelled) | (Self::SetStatus("PENDING"), InFlight(_)) => {
                entry.requeue();
            }
            (Self::Command(Change::Discard), Failed) => entry.state = Discarded,
            (Self::Command(Change::Cancel | Change::CancelRunning), Pending | Waiting) => entry.cancel(),
            (Self::Command(Change::CancelRunning), InFlight(_)) if is_job => entry.cancel(),
            (Self::Command(Change::Restore), Discarded)
            | (Self::SetStatus("FAILED"), Pending | Waiting | InFlight(_) | Published) => {
                entry.state = Failed;
            }
            (Self::SetStatus("PUBLISHED"), _) => entry.state = Published,
            (Self::Command(Change::Move { to }), Pending | Waiting | Failed) if *to != entry.queue => {
                entry.move_to(to);
            }
            (Self::SetQueue(to), _) if *to != entry.queue => entry.move_to(to),
            _ => return false,
        }
        // Later events with the same key may already have been sent.
        entry.out_of_order = true;
        true
    }
}
