//! Reads a batch of unmarked rows, and copies it into the store.

use std::time::Duration;

use outbox_schema::MAX_PAYLOAD_BYTES;
use outbox_store::StoreError;
use outbox_store::sources::RowProgress;
use tokio::time::Instant;

use super::{Interruption, Protocol, Session, Turn};
use crate::convert::{check_size, placeholders, to_event};
use crate::source::{SourceError, SourceRow, UnmarkedRows};

/// The most payload and headers that a batch of several rows has.
const MAX_BATCH_BYTES: usize = MAX_PAYLOAD_BYTES;

impl Protocol<'_> {
    /// Copies the first unmarked rows, if there are any.
    pub(super) async fn copy_batch(
        &mut self,
        session: &mut Session,
        now: Instant,
    ) -> Result<Option<Turn>, Interruption> {
        // If the batch fails, its size may be the cause.
        let limit = std::mem::replace(&mut self.read_limit, 1);
        let Some(UnmarkedRows { token: seen, highest_held, mut rows, is_flushed }) =
            self.source.unmarked(limit).await?
        else {
            (self.read_limit, self.lag) = (limit, Duration::ZERO);
            return Ok(None);
        };
        let ages: Vec<Duration> = rows.iter().map(|row| row.age).collect();
        self.lag = ages[0];
        // A restore adds marked rows, which the unmarked ones must not overtake.
        if session.require_agreement(seen).is_err()
            || self.progress(highest_held.as_slice()).await?.contains(&RowProgress::Unrecorded)
        {
            self.read_limit = limit;
            return Err(Interruption::Disagreement(seen));
        }
        rows.truncate(fitting_rows(&rows));
        self.read_large_bodies(&mut rows).await?;
        // A source can show a commit before it is on disk. Renewing the lease flushes it, so that a crash cannot undo a delivered event.
        if !is_flushed {
            self.renew_lease(now).await?;
        }
        self.copy(session, seen, &rows).await?;
        self.copied_at = Some(now);

        let count = session.batch.len();
        let is_cut = count < ages.len();
        self.read_limit = self.max_rows.min(2 * if is_cut { count } else { limit });
        if !is_cut && count < limit {
            return Ok(Some(Turn::CaughtUp));
        }
        self.lag = ages[count.min(ages.len() - 1)];
        Ok(Some(Turn::Backlog))
    }

    /// Ends the batch before the first row that has vanished, which means that the table has changed since it was read.
    async fn read_large_bodies(&mut self, rows: &mut Vec<SourceRow>) -> Result<(), Interruption> {
        let large: Vec<_> = rows.iter().filter(|row| lacks_body(row)).map(|row| row.key).collect();
        if large.is_empty() {
            return Ok(());
        }
        let mut bodies = self.source.bodies(&large).await?;
        for row in rows.iter_mut().filter(|row| lacks_body(row)) {
            row.body = bodies.remove(&row.key);
        }
        rows.truncate(rows.iter().take_while(|row| !lacks_body(row)).count());
        if rows.is_empty() { Err(Interruption::Stale) } else { Ok(()) }
    }

    /// Copies as many of the first rows as the store accepts. If it rejects the first, a placeholder takes its place.
    async fn copy(
        &mut self,
        session: &mut Session,
        seen: i64,
        mut rows: &[SourceRow],
    ) -> Result<(), Interruption> {
        let mut events = rows.iter().map(|row| to_event(&self.name, row)).collect();
        let mut untried = None;
        loop {
            let cause = match self.commit(session, seen, events).await {
                Err(Interruption::Failed(SourceError::Store(StoreError::Failed(cause)))) => cause,
                result => return result,
            };
            if rows.len() > 1 {
                rows = &rows[..rows.len() / 2];
                events = rows.iter().map(|row| to_event(&self.name, row)).collect();
            } else {
                let problem = format!("the store rejected it: {cause}");
                let untried =
                    untried.get_or_insert_with(|| placeholders(&self.name, &rows[0], &problem).into_iter());
                events = vec![untried.next().ok_or(StoreError::Failed(cause))?];
            }
        }
    }
}

/// Returns how many of the first rows fit into a batch, which is at least one.
fn fitting_rows(rows: &[SourceRow]) -> usize {
    let mut total = 0;
    let fits = |row: &&SourceRow| {
        total += check_size(row).map_or(0, |()| row.header_bytes + row.payload_bytes);
        total <= MAX_BATCH_BYTES
    };
    rows.iter().take_while(fits).count().max(1)
}

/// Returns whether the row's body is valid in size, but has not been read.
fn lacks_body(row: &SourceRow) -> bool {
    row.body.is_none() && check_size(row).is_ok()
}
