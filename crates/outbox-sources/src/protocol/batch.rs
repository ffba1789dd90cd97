//! The record of a batch in `outbox_sources.batch`, and the selection of its rows.

use outbox_schema::MAX_PAYLOAD_BYTES;
use uuid::Uuid;

use crate::convert::{check_size, event_ids};
use crate::source::{RowIdentity, RowKey, SourceError, SourceRow};

/// The most payload and headers that a batch of several rows has.
const MAX_BATCH_BYTES: usize = MAX_PAYLOAD_BYTES;

/// A row that the store has copied. It is finished once the store has no unfinished event with one of its ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CopiedRow {
    pub(super) key: RowKey,
    pub(super) ids: Vec<Uuid>,
}

impl CopiedRow {
    pub(super) fn of(name: &str, row: &RowIdentity) -> Self {
        Self { key: row.key, ids: event_ids(name, row) }
    }
}

/// Returns `[[seq, inserted_us, [id, ...]], ...]`. Other versions of the relay read this format.
pub(super) fn to_json(rows: &[CopiedRow]) -> String {
    let rows: Vec<_> = rows.iter().map(|row| (row.key.seq, row.key.inserted_us, &row.ids)).collect();
    serde_json::to_string(&rows).expect("numbers and UUIDs can be written to memory")
}

pub(super) fn from_json(json: &str) -> Result<Vec<CopiedRow>, SourceError> {
    let rows: Vec<(i64, i64, Vec<Uuid>)> = serde_json::from_str(json).map_err(|error| {
        format!(
            "cannot read outbox_sources.batch in the store: {error}; delete this source's row from that table, which copies the remaining rows again"
        )
    })?;
    Ok(rows
        .into_iter()
        .map(|(seq, inserted_us, ids)| CopiedRow { key: RowKey { seq, inserted_us }, ids })
        .collect())
}

/// Returns how many of the first rows fit into a batch, which is at least one.
pub(super) fn fitting_rows(rows: &[SourceRow]) -> usize {
    let mut total = 0;
    let fits = |row: &&SourceRow| {
        total += check_size(row).map_or(0, |()| row.header_bytes + row.payload_bytes);
        total <= MAX_BATCH_BYTES
    };
    rows.iter().take_while(fits).count().max(1)
}

/// Returns whether the row's body is valid in size, but has not been read.
pub(super) fn lacks_body(row: &SourceRow) -> bool {
    row.body.is_none() && check_size(row).is_ok()
}
