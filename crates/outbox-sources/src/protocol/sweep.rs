//! Deletes the finished rows: those of the latest batch at its hand-over, and the others in a sweep.

use std::collections::BTreeSet;

use outbox_store::sources::RowKey;
use outbox_store::sources::RowProgress::{Finished, Unrecorded, Waiting};
use tokio::time::Instant;

use super::{Interruption, Protocol, Session, rows_with};
use crate::source::{Contents, SourceError};

/// The position of a sweep in its pass over the marks and the records.
#[derive(Clone, Copy)]
pub(super) struct Lap {
    pub(super) after: i64,
    /// The highest held `seq` at the start. Without a fixed end, the lap could follow new rows forever.
    pub(super) end: i64,
}

impl Protocol<'_> {
    /// Deletes the finished rows of the latest batch, and marks the others.
    pub(super) async fn hand_over(&mut self, session: &mut Session) -> Result<(), Interruption> {
        self.delete_finished(session).await?;
        let waiting = std::mem::take(&mut session.batch);
        self.set_held(session, &waiting, true).await
    }

    /// Deletes the finished rows of the latest batch ahead of its hand-over, while the others are being delivered. Returns how
    /// many rows remain. After an error it returns 0, so that the next turn follows and reports it.
    pub(crate) async fn shrink_batch(&mut self) -> usize {
        let Some(mut session) = self.session.take() else { return 0 };
        let shrink = async {
            // Checking one row is cheap. Events finish roughly in order, so each delete then covers about half of the rest.
            let middle = session.batch.get(session.batch.len() / 2).copied();
            if self.progress(middle.as_slice()).await? != [Waiting] {
                self.delete_finished(&mut session).await?;
            }
            Ok::<_, Interruption>(session.batch.len())
        };
        let Ok(remaining) = shrink.await else { return 0 };
        self.session = Some(session);
        remaining
    }

    /// Leaves only the waiting rows in the session's batch.
    async fn delete_finished(&mut self, session: &mut Session) -> Result<(), Interruption> {
        let rows = std::mem::take(&mut session.batch);
        let progress = self.progress(&rows).await?;
        session.batch = rows_with(Waiting, &rows, &progress);
        self.delete(session, &rows_with(Finished, &rows, &progress)).await
    }

    async fn delete(&mut self, session: &mut Session, rows: &[RowKey]) -> Result<(), Interruption> {
        if !rows.is_empty() {
            self.source.delete(rows).await?;
            session.deleted.extend(rows);
        }
        Ok(())
    }

    /// If the sides disagree, this changes nothing, and the next read finds that out.
    async fn set_held(
        &mut self,
        session: &Session,
        rows: &[RowKey],
        is_held: bool,
    ) -> Result<(), Interruption> {
        if !rows.is_empty() {
            self.source.set_held(rows, is_held, session.state.seen, session.state.token).await?;
        }
        Ok(())
    }

    pub(super) fn is_sweep_due(&self, now: Instant) -> bool {
        self.swept_at.is_none_or(|at| now >= at + self.sweep_interval)
    }

    /// Compares the next page of marks with the next page of records, and deletes the finished rows of both.
    pub(super) async fn sweep(&mut self, session: &mut Session, now: Instant) -> Result<(), Interruption> {
        let after = self.lap.map_or(i64::MIN, |lap| lap.after);
        let started = Instant::now();
        let held = self.source.held(after, self.max_rows).await?;
        self.marks_read_time = started.elapsed();
        session.require_agreement(held.token)?;
        let records = self.store.records(&self.name, after, self.max_rows).await?;
        let last_of_full = |page: &[RowKey]| page.get(self.max_rows - 1).map(|row| row.seq);
        let last = last_of_full(&held.rows).into_iter().chain(last_of_full(&records)).min();
        let is_compared = |row: &RowKey| last.is_none_or(|last| row.seq <= last);

        let marked: BTreeSet<_> = held.rows.into_iter().filter(is_compared).collect();
        let mut recorded: BTreeSet<_> = records.into_iter().filter(is_compared).collect();
        for row in &session.deleted {
            recorded.remove(row);
        }
        let rows: Vec<_> = marked.union(&recorded).copied().collect();
        let progress = self.progress(&rows).await?;
        if progress.contains(&Unrecorded) {
            return Err(Interruption::Disagreement(held.token));
        }
        // The unmarked rows have vanished, or belong to the batch of a reader that has stopped.
        let (finished_marks, mut finished): (Vec<_>, Vec<_>) =
            rows_with(Finished, &rows, &progress).into_iter().partition(|row| marked.contains(row));
        // A locked row can wait for the next lap. Waiting for it now would stop the copying too.
        if !finished_marks.is_empty() {
            finished.extend(self.source.unlocked(&finished_marks).await?);
        }
        if !finished.is_empty() {
            self.delete(session, &finished).await?;
            self.commit(session, held.token, Vec::new()).await?;
        }
        self.set_held(session, &held.invalid, false).await?;

        let ends = last.zip(self.lap.map(|lap| lap.end).or(held.highest));
        self.lap = ends.filter(|(after, end)| after < end).map(|(after, end)| Lap { after, end });
        let has_freed_most = last.is_some() && 2 * finished.len() > rows.len();
        self.swept_at = (!has_freed_most).then_some(now);
        Ok(())
    }

    /// Makes the next sweep start at the first row.
    pub(crate) fn restart_sweep(&mut self) {
        self.lap = None;
    }

    /// Hands over the latest batch and sweeps a page, without copying. Returns whether more pages follow, which they do not if
    /// another process or a reset has to take over.
    pub(crate) async fn sweep_page(&mut self) -> Result<bool, SourceError> {
        let page = async {
            if self.source.look().await? == Contents::Empty {
                return Ok(false);
            }
            let now = Instant::now();
            let mut session = self.take_session(now).await?;
            self.hand_over(&mut session).await?;
            self.sweep(&mut session, now).await?;
            self.session = Some(session);
            Ok(self.lap.is_some())
        };
        match page.await {
            Err(Interruption::Failed(error)) => Err(error),
            // The last statement of a cancelled turn can still take effect.
            Err(Interruption::Stale) => Err("the lease or the store's token keeps changing".into()),
            result => Ok(result.unwrap_or(false)),
        }
    }
}
