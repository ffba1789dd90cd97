//! Bounds the optional work of a claim, so that the application does not wait long for the write lock.

/// SQLite rewrites a whole row to change one column, so the size of the payloads matters too.
const MAX_REWRITTEN_BYTES: u64 = 4 << 20;

/// The rows that a claim may still update besides those that it claims.
pub(crate) struct WriteBudget {
    rows: u64,
    bytes: u64,
}

impl WriteBudget {
    pub(crate) fn new(rows: u64) -> Self {
        Self { rows, bytes: MAX_REWRITTEN_BYTES }
    }

    pub(crate) fn rows_left(&self) -> u64 {
        if self.bytes == 0 { 0 } else { self.rows }
    }

    /// Returns whether one more row may be updated. The first row always may, whatever its size.
    pub(crate) fn spend(&mut self, payload_bytes: u64) -> bool {
        let has_room = self.rows_left() > 0;
        (self.rows, self.bytes) = (self.rows.saturating_sub(1), self.bytes.saturating_sub(payload_bytes));
        has_room
    }
}
