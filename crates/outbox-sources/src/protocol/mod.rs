//! Copies a source's rows into the store, and deletes each row when its event and that event's copies are finished.
//!
//! The store keeps a *record* of each row that it has copied, and only a record allows a row to be deleted. A row's *mark* in the
//! source only keeps it from being read again.
//!
//! Each side also has a random token. They *agree* if the source's token is the store's, or the one that the store saw with its
//! latest batch. If they disagree, or a mark has no record, one side was lost, restored or replaced, and a *reset* clears the marks
//! that have no record. No guarantee depends on the lease or on a clock, so a process may stop at any `await`.

mod backlog;
mod copy;
pub(crate) mod lease;
mod reset;
mod sweep;
#[cfg(test)]
mod tests;

use std::time::Duration;

use outbox_store::sources::{Batch, ImportedEvent, RowKey, RowProgress, SourceState, SourceStore};
use tokio::time::Instant;

pub(crate) use self::backlog::Backlog;
use self::lease::OtherStore;
use self::reset::Reset;
use self::sweep::Lap;
use crate::names;
use crate::source::{Contents, Source, SourceError};

/// The number of rows in a full batch, and in a full page of marks or records.
pub(crate) const MAX_ROWS: usize = 1000;

pub(crate) const MIN_SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The result of a turn.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The source has no rows.
    Empty,
    /// Every row that the turn could see has been copied.
    CaughtUp,
    /// A batch has reached its limit of rows or bytes.
    Backlog,
    /// A sweep or a reset has left more work.
    MorePages,
    /// The lease, the store's token or the source's token has changed, so the turn must be repeated.
    Repeat,
    /// This other process has the lease, or was the last to read the source into another store.
    Standby(String),
}

/// Why a turn ends early.
enum Interruption {
    /// Something has changed since the session's state was read.
    Stale,
    /// The source, which has this token, needs a reset.
    Disagreement(i64),
    Standby(String),
    Failed(SourceError),
}

impl<E: Into<SourceError>> From<E> for Interruption {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// What a process remembers between turns. Forgetting it is always safe, and so is using it after it has become stale.
struct Session {
    state: SourceState,
    /// The rows of the latest batch that have been neither deleted nor marked.
    batch: Vec<RowKey>,
    /// The deleted rows whose records the next commit removes.
    deleted: Vec<RowKey>,
    reset: Option<Reset>,
}

impl Session {
    fn new(state: SourceState) -> Self {
        Self { state, batch: Vec::new(), deleted: Vec::new(), reset: None }
    }

    fn require_agreement(&self, source_token: i64) -> Result<(), Interruption> {
        if agrees(self.state, source_token) { Ok(()) } else { Err(Interruption::Disagreement(source_token)) }
    }
}

pub(crate) fn agrees(store: SourceState, source_token: i64) -> bool {
    source_token == store.token || source_token == store.seen
}

/// One process's part in the protocol.
pub(crate) struct Protocol<'s> {
    source: Box<dyn Source + 's>,
    /// The source's name in the store, which is empty unless it is a tenant.
    name: String,
    store: &'s dyn SourceStore,
    holder: String,
    max_rows: usize,
    /// The limit of the next read. It shrinks while rows are large, because the server reads each row to find its size.
    read_limit: usize,
    session: Option<Session>,
    leased_at: Option<Instant>,
    other_store: Option<OtherStore>,
    /// The end of the last reset that followed a disagreement of the tokens.
    replaced_at: Option<Instant>,
    lap: Option<Lap>,
    /// The time of the last sweep, unless the next one should follow at once.
    swept_at: Option<Instant>,
    pub(crate) sweep_interval: Duration,
    /// How long the last sweep took to read its marks.
    pub(crate) marks_read_time: Duration,
    /// The time of the last turn that copied a row.
    pub(crate) copied_at: Option<Instant>,
    /// The age of the first uncopied row, as far as it is known.
    pub(crate) lag: Duration,
}

impl<'s> Protocol<'s> {
    /// `process` is the result of [`lease::unique_process`].
    pub(crate) fn new(
        source: Box<dyn Source + 's>,
        name: String,
        store: &'s dyn SourceStore,
        process: &str,
        max_rows: usize,
    ) -> Self {
        Self {
            source,
            holder: lease::holder(process, &name),
            name,
            store,
            max_rows,
            read_limit: max_rows,
            session: None,
            leased_at: None,
            other_store: None,
            replaced_at: None,
            lap: None,
            swept_at: None,
            sweep_interval: MIN_SWEEP_INTERVAL,
            marks_read_time: Duration::ZERO,
            copied_at: None,
            lag: Duration::ZERO,
        }
    }

    /// Returns the source's name if it is a tenant.
    pub(crate) fn tenant(&self) -> Option<&str> {
        (!self.name.is_empty()).then_some(&self.name)
    }

    pub(crate) fn look_interval(&self, is_idle: bool) -> Duration {
        self.source.look_interval(is_idle)
    }

    /// Hands over the previous batch, sweeps a page if that is due, and copies the next batch.
    pub(crate) async fn turn(&mut self, now: Instant) -> Result<Turn, SourceError> {
        let turn = match self.try_turn(now).await {
            Err(Interruption::Disagreement(_) | Interruption::Stale) => Turn::Repeat,
            Err(Interruption::Standby(holder)) => Turn::Standby(holder),
            Err(Interruption::Failed(error)) => {
                // Another process may still reach the store. If this fails too, the lease expires.
                if matches!(error, SourceError::Store(_)) && self.has_lease() {
                    let _ = self.release().await;
                }
                return Err(error);
            }
            Ok(turn) => turn,
        };
        if matches!(turn, Turn::Empty | Turn::CaughtUp | Turn::Standby(_)) {
            self.lag = Duration::ZERO;
        }
        Ok(turn)
    }

    async fn try_turn(&mut self, now: Instant) -> Result<Turn, Interruption> {
        let is_busy = |session: &Session| !session.batch.is_empty() || session.reset.is_some();
        let contents = match self.session.as_ref().is_some_and(is_busy) {
            true => Contents::UnmarkedRows,
            false => self.source.look().await?,
        };
        names::check_source(&self.name)?;
        match contents {
            Contents::Empty => return self.watch_other_store(now).await.map(|()| Turn::Empty),
            Contents::OnlyHeldRows if !self.is_sweep_due(now) => return Ok(Turn::CaughtUp),
            Contents::OnlyHeldRows | Contents::UnmarkedRows => {}
        }
        let mut session = self.take_session(now).await?;
        let turn = match session.reset.take() {
            Some(reset) => self.continue_reset(&mut session, reset, now).await?,
            None => match self.move_rows(&mut session, contents, now).await {
                Err(Interruption::Disagreement(token)) => self.begin_reset(&mut session, token, now).await?,
                turn => turn?,
            },
        };
        self.session = Some(session);
        Ok(turn)
    }

    async fn move_rows(
        &mut self,
        session: &mut Session,
        contents: Contents,
        now: Instant,
    ) -> Result<Turn, Interruption> {
        self.hand_over(session).await?;
        if self.is_sweep_due(now) {
            self.sweep(session, now).await?;
        }
        if contents == Contents::UnmarkedRows
            && let Some(turn) = self.copy_batch(session, now).await?
        {
            return Ok(turn);
        }
        Ok(if self.swept_at.is_none() { Turn::MorePages } else { Turn::CaughtUp })
    }

    async fn progress(&mut self, rows: &[RowKey]) -> Result<Vec<RowProgress>, SourceError> {
        Ok(if rows.is_empty() { Vec::new() } else { self.store.progress(&self.name, rows).await? })
    }

    /// Makes `events` the store's latest batch, and removes the records of the deleted rows. The source had the token `seen`.
    async fn commit(
        &mut self,
        session: &mut Session,
        seen: i64,
        events: Vec<ImportedEvent>,
    ) -> Result<(), Interruption> {
        let next = SourceState { token: new_token(), seen };
        let rows = events.iter().map(|event| event.row).collect();
        let batch = Batch { events, deleted: session.deleted.clone(), follows_other_store: false };
        if !self.store.commit(&self.name, Some(session.state.token), next, batch).await? {
            return Err(Interruption::Stale);
        }
        *session = Session { batch: rows, ..Session::new(next) };
        Ok(())
    }
}

/// Returns those of the rows whose entry in `progress` is `wanted`.
fn rows_with(wanted: RowProgress, rows: &[RowKey], progress: &[RowProgress]) -> Vec<RowKey> {
    rows.iter().zip(progress).filter(|(_, progress)| **progress == wanted).map(|(row, _)| *row).collect()
}

/// Returns a token that differs from [`INITIAL_TOKEN`](crate::source::INITIAL_TOKEN).
fn new_token() -> i64 {
    rand::random_range(1..=i64::MAX)
}
