//! The rule of turns: due, parked and ready rows take turns to get the first half of a claim, rounded up.
//!
//! A fixed share for each kind would not do, because limits can reduce every claim to one row.

/// The reason why a row is a candidate for a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CandidateKind {
    /// `available_at` is NULL.
    Ready,
    /// `available_at` has passed.
    Due,
    /// The row is parked, and the event that was blocking its key is now resolved.
    Follower,
}

/// A claimer's place in the cycle of turns. It advances after each claim that returns rows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turn(u8);

impl Turn {
    pub(crate) fn next(self) -> Self {
        Self((self.0 + 1) % 6)
    }

    pub(crate) fn kind(self) -> CandidateKind {
        [CandidateKind::Due, CandidateKind::Follower, CandidateKind::Ready][usize::from(self.0 % 3)]
    }

    /// Every second turn of due rows starts with the retries that other due rows hide.
    pub(crate) fn retries_go_first(self) -> bool {
        self.0 == 3
    }
}
