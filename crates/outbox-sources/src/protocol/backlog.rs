//! Finds out which rows the store does not have yet, for `--once`. This needs no lease, because another process may be copying them.

use outbox_store::sources::RowProgress;

use super::sweep::Lap;
use super::{Protocol, agrees, rows_with};
use crate::source::SourceError;

/// The rows that may not be in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backlog {
    /// A page of marks has been checked, and the next call continues after it.
    Checking,
    /// No uncopied row has a lower `seq` than `first`.
    Uncopied {
        first: i64,
        highest: i64,
    },
    Copied,
}

impl Protocol<'_> {
    /// `unchecked` is the `seq` above which marks may lack a record. It starts as the lowest number, and is `None` after a full lap.
    pub(crate) async fn backlog(&mut self, unchecked: &mut Option<i64>) -> Result<Backlog, SourceError> {
        let extent = self.source.extent().await?;
        let Some(highest) = extent.highest else { return Ok(Backlog::Copied) };
        let everything = Backlog::Uncopied { first: i64::MIN, highest };
        let state = self.store.state(&self.name).await?;
        if !state.zip(extent.reader).is_some_and(|(state, reader)| agrees(state, reader.token)) {
            return Ok(everything);
        }
        let Some(after) = *unchecked else {
            return Ok(extent
                .first_unmarked
                .map_or(Backlog::Copied, |first| Backlog::Uncopied { first, highest }));
        };
        let page = self.source.held(after, self.max_rows).await?;
        let progress = self.progress(&page.rows).await?;
        if let Some(row) =
            rows_with(RowProgress::Unrecorded, &page.rows, &progress).iter().chain(&page.invalid).next()
        {
            // The next turn's sweep starts at this row.
            (self.lap, self.swept_at) = (Some(Lap { after: row.seq.saturating_sub(1), end: highest }), None);
            return Ok(everything);
        }
        *unchecked = page.rows.get(self.max_rows - 1).map(|row| row.seq);
        Ok(Backlog::Checking)
    }
}
