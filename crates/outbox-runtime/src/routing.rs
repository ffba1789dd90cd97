//! The identity of the copies that fan-out makes.

use outbox_schema::stable_hash;
use outbox_store::routing::CopyIds;
use uuid::Uuid;

/// An event that fan-out copies.
#[derive(Clone, Copy, Debug)]
pub struct Original {
    id: Uuid,
    seq: i64,
    row_seq: Option<i64>,
}

impl Original {
    /// `row_seq` is the value of the header [`ROW_SEQ_HEADER`](outbox_store::sources::ROW_SEQ_HEADER).
    #[must_use]
    pub fn new(id: Uuid, seq: i64, row_seq: Option<&str>) -> Self {
        Self { id, seq, row_seq: row_seq.and_then(|text| text.parse().ok()) }
    }

    /// Returns the ids of the event's copy in `queue`, or of its copy for one endpoint of that queue.
    #[must_use]
    pub fn copy_ids(&self, queue: &str, endpoint: Option<&str>) -> CopyIds {
        let id = |seq| copy_id(queue, self.id, seq, endpoint);
        CopyIds { by_event: id(self.seq), by_row: self.row_seq.map(id) }
    }
}

/// Stored copies depend on this derivation: if it changed, repeating a batch would make second copies.
fn copy_id(queue: &str, source_id: Uuid, source_seq: i64, endpoint: Option<&str>) -> Uuid {
    let name = format!("outbox-fan-out/{source_id}/{source_seq}/{}", endpoint.unwrap_or_default());
    let mut id = stable_hash(queue, &name).into_bytes();
    // The copies of a batch get neighbouring ids, so that they change few pages of the index. Customers must not learn the seq.
    if endpoint.is_none() {
        id[..4].copy_from_slice(&source_seq.to_be_bytes()[4..]);
    }
    Uuid::from_bytes(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ids_of_fixed_targets_start_with_the_seq() {
        let id = |seq, endpoint| copy_id("mail", Uuid::max(), seq, endpoint).to_string();
        assert!(id(0x1_0000_002a, None).starts_with("0000002a-"));
        assert_ne!(id(0x1_0000_002a, None), id(0x2a, None));
        assert!(!id(0x2a, Some("ep1")).starts_with("0000002a-"));
    }
}
