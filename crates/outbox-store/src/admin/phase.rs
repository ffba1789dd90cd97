//! The phases that divide unfinished events more finely than their state does.

/// What an unfinished event is waiting for, or that it is a running job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The event is due. It waits for a claim, or for an earlier event with the same key.
    Ready,
    /// The event is due later, and has not failed.
    Delayed,
    /// The event has failed, and its next attempt is due later.
    Retrying,
    /// The event was postponed without counting an attempt, and is due later.
    Snoozed,
    /// A worker has claimed the job.
    Running,
}

impl Phase {
    /// Every phase, in the order of the columns of the stores' `phase_counts.sql`.
    pub const ALL: [Self; 5] = [Self::Ready, Self::Delayed, Self::Retrying, Self::Snoozed, Self::Running];

    /// Returns the name that `--status` accepts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Delayed => "delayed",
            Self::Retrying => "retrying",
            Self::Snoozed => "snoozed",
            Self::Running => "running",
        }
    }
}

/// The number of a queue's events in one phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PhaseCount {
    /// The phase that was counted.
    pub phase: Phase,
    /// The number of events that were found.
    pub events: u64,
    /// Whether the count stopped at its limit, so that there may be more events.
    pub is_capped: bool,
}

impl PhaseCount {
    /// Decodes the result of `phase_counts.sql`, which has a count and a flag for each phase. `read` gets the
    /// index of the count's column.
    ///
    /// # Errors
    ///
    /// Returns the errors of `read`.
    pub fn read_all<E>(read: impl Fn(usize) -> Result<(i64, bool), E>) -> Result<Vec<Self>, E> {
        let of = |(index, phase): (usize, Phase)| {
            read(2 * index).map(|(events, is_capped)| Self {
                phase,
                events: events.unsigned_abs(),
                is_capped,
            })
        };
        Phase::ALL.into_iter().enumerate().map(of).collect()
    }
}
