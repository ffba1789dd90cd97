//! Manual changes: every operator command and plain SQL update, and what each does to the reference model.

use outbox_store::Change;
use rand::Rng;
use rand::seq::IndexedRandom;

use super::reference::{Entry, Place, QUEUES};

#[derive(Debug)]
pub(super) enum Manual {
    Command(Change),
    SetStatus(&'static str),
    SetQueue(&'static str),
}

impl Manual {
    pub(super) fn random(rng: &mut impl Rng) -> Self {
        let queue = QUEUES.choose(rng).expect("a queue");
        match rng.random_range(0..16) {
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
            _ => Self::SetQueue(queue),
        }
    }

    /// Applies the change to a row of the model. Returns whether it applies to the row's state.
    pub(super) fn apply(&self, entry: &mut Entry) -> bool {
        use Place::{Cancelled, Discarded, Failed, InFlight, Pending, Published, Waiting};
        match (self, entry.place) {
            (Self::Command(Change::Copy), Published) => return true,
            (Self::Command(Change::Retry), Failed)
            | (Self::Command(Change::Replay), Published)
            | (Self::SetStatus("PENDING"), Published | Failed | Discarded | Cancelled) => {
                (entry.retry_count, entry.lost_count) = (0, 0);
                entry.enter();
            }
            (Self::Command(Change::Restore), Cancelled) | (Self::SetStatus("PENDING"), InFlight(_)) => {
                entry.enter();
            }
            (Self::Command(Change::Discard), Failed) => entry.place = Discarded,
            (Self::Command(Change::Cancel), Pending | Waiting) => entry.place = Cancelled,
            (Self::Command(Change::Restore), Discarded)
            | (Self::SetStatus("FAILED"), Pending | Waiting | InFlight(_) | Published) => {
                entry.place = Failed;
            }
            (Self::SetStatus("PUBLISHED"), _) => entry.place = Published,
            (Self::Command(Change::Move { to }), Pending | Waiting | Failed) if *to != entry.queue => {
                entry.move_to(to);
            }
            (Self::SetQueue(to), _) if *to != entry.queue => entry.move_to(to),
            _ => return false,
        }
        // Later events of its key may have been sent already.
        entry.out_of_order = true;
        true
    }
}
