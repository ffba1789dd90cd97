//! Computes the new value of the counter that assigns `seq`, for use after a restore.

use crate::StoreError;

/// How far to advance the counter that assigns `seq`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeqAdvance {
    /// Skips this many values.
    By(i64),
    /// Raises the counter to at least this value.
    To(i64),
}

impl SeqAdvance {
    /// The highest value that the counter can be advanced to. An advance cannot be undone, so it must leave room
    /// below 2^53, where many JSON parsers start to round integers.
    pub const MAX: i64 = 1 << 52;

    /// Returns the counter's new value, which is never below `counter` or the highest `seq` in the table.
    ///
    /// # Errors
    ///
    /// Returns an error if the advance would take the counter above [`Self::MAX`].
    pub fn target(self, counter: i64, highest_seq: i64) -> Result<i64, StoreError> {
        let used = counter.max(highest_seq);
        let (target, is_needed) = match self {
            Self::By(margin) => (used.saturating_add(margin), margin > 0),
            Self::To(value) => (value, value > used),
        };
        if is_needed && target > Self::MAX {
            return Err(StoreError::Unfit(format!(
                "the counter is at {used} and cannot be advanced beyond {}: use a smaller number",
                Self::MAX
            )));
        }
        Ok(target.max(used))
    }
}
