//! Copies a source's rows into the store, and deletes each row when its event is finished.
//!
//! Each side has a random token. They *agree* if the source's token is the store's, or the one that the store saw with its latest
//! batch. The source's held marks then refer to events in this store. Otherwise the store was lost, restored or replaced, and a
//! *reset* removes the marks. No guarantee depends on the lease or on a clock, so a process may stop at any `await`.

mod batch;
#[cfg(test)]
mod tests;

use std::time::Duration;

use outbox_store::StoreError;
use outbox_store::sources::{ImportedEvent, SourceState, SourceStore};
use tokio::time::Instant;
use tracing::warn;

use self::batch::CopiedRow;
use crate::source::{Contents, INITIAL_TOKEN, Lease, RowKey, Source, SourceError, SourceRow, UnmarkedRows};
use crate::{convert, names};

/// The number of rows in a full batch, and in a full page of held rows.
pub(crate) const MAX_ROWS: usize = 1000;

const LEASE_DURATION: Duration = Duration::from_secs(15);
const LEASE_RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
pub(crate) const MIN_SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The store's counter is not raised above this, so that a mistaken `seq` cannot exhaust it.
const MAX_SEQ: i64 = 1 << 52;

/// The result of a turn.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The source has no rows.
    Empty,
    /// Every row that the turn could see has been copied.
    CaughtUp,
    /// A batch has reached its limit of rows or bytes.
    Backlog,
    /// A sweep or a reset has more pages to process.
    MorePages,
    /// The store's or the source's token has changed, so the turn must be repeated.
    Repeat,
    /// This other process has the lease.
    Standby(String),
}

/// Why a turn ends early.
enum Interruption {
    /// Something has changed since the session's state was read.
    Stale,
    /// The source has this token, with which the session's state does not agree.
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
    /// The store's token.
    token: i64,
    seen: i64,
    /// The rows of the store's latest batch that have been neither deleted nor marked.
    batch: Vec<CopiedRow>,
    /// The source's temporary token during a reset.
    reset_token: Option<i64>,
}

impl Session {
    fn require_agreement(&self, source_token: i64) -> Result<(), Interruption> {
        let agrees = source_token == self.token || source_token == self.seen;
        if agrees { Ok(()) } else { Err(Interruption::Disagreement(source_token)) }
    }
}

/// The position of a sweep in its pass over the held rows.
#[derive(Clone, Copy)]
struct Lap {
    after: i64,
    /// The highest held `seq` at the start. Without a fixed end, the lap could follow new rows forever.
    end: i64,
}

/// The rows that the store does not have yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Uncopied {
    /// No uncopied row has a lower `seq`.
    pub(crate) first: i64,
    pub(crate) highest: i64,
}

/// One process's part in the protocol.
pub(crate) struct Protocol<'s> {
    source: Box<dyn Source + 's>,
    /// The source's name in `outbox_sources`, which is empty unless it is a tenant.
    name: String,
    store: &'s dyn SourceStore,
    holder: String,
    max_rows: usize,
    /// The limit of the next read. It shrinks while rows are large, because the server reads each row to find its size.
    read_limit: usize,
    session: Option<Session>,
    leased_at: Option<Instant>,
    lap: Option<Lap>,
    /// The time of the last sweep, unless the next one should follow at once.
    swept_at: Option<Instant>,
    pub(crate) sweep_interval: Duration,
    /// The time of the last turn that copied a row.
    pub(crate) copied_at: Option<Instant>,
    /// The age of the first uncopied row, as far as it is known.
    pub(crate) lag: Duration,
}

impl<'s> Protocol<'s> {
    /// `holder` must differ between processes.
    pub(crate) fn new(
        source: Box<dyn Source + 's>,
        name: String,
        store: &'s dyn SourceStore,
        holder: String,
        max_rows: usize,
    ) -> Self {
        Self {
            source,
            name,
            store,
            holder,
            max_rows,
            read_limit: max_rows,
            session: None,
            leased_at: None,
            lap: None,
            swept_at: None,
            sweep_interval: MIN_SWEEP_INTERVAL,
            copied_at: None,
            lag: Duration::ZERO,
        }
    }

    /// Returns the source's name if it is a tenant.
    pub(crate) fn tenant(&self) -> Option<&str> {
        (!self.name.is_empty()).then_some(&self.name)
    }

    /// Hands over the previous batch, sweeps a page if that is due, and copies the next batch.
    pub(crate) async fn turn(&mut self, now: Instant) -> Result<Turn, SourceError> {
        let turn = match self.try_turn(now).await {
            Err(Interruption::Disagreement(_) | Interruption::Stale) => Turn::Repeat,
            Err(Interruption::Standby(holder)) => Turn::Standby(holder),
            Err(Interruption::Failed(error)) => return Err(error),
            Ok(turn) => turn,
        };
        if matches!(turn, Turn::Empty | Turn::CaughtUp | Turn::Standby(_)) {
            self.lag = Duration::ZERO;
        }
        Ok(turn)
    }

    async fn try_turn(&mut self, now: Instant) -> Result<Turn, Interruption> {
        let is_busy = |session: &Session| !session.batch.is_empty() || session.reset_token.is_some();
        let contents = match self.session.as_ref().is_some_and(is_busy) {
            true => Contents::UnmarkedRows,
            false => self.source.look().await?,
        };
        names::check_source(&self.name)?;
        match contents {
            Contents::Empty => return Ok(Turn::Empty),
            Contents::OnlyHeldRows if !self.is_sweep_due(now) => return Ok(Turn::CaughtUp),
            Contents::OnlyHeldRows | Contents::UnmarkedRows => {}
        }
        let mut session = self.take_session(now).await?;
        let turn = match session.reset_token {
            Some(token) => self.continue_reset(&mut session, token).await?,
            None => match self.move_rows(&mut session, contents, now).await {
                Err(Interruption::Disagreement(token)) => self.begin_reset(&mut session, token).await?,
                turn => turn?,
            },
        };
        self.session = Some(session);
        Ok(turn)
    }

    /// Renews the lease if that is due, and returns the session. Only a turn that succeeds puts it back.
    async fn take_session(&mut self, now: Instant) -> Result<Session, Interruption> {
        let session = self.session.take();
        if self.leased_at.is_none_or(|at| now >= at + LEASE_RENEWAL_INTERVAL) {
            self.renew_lease(now).await?;
        }
        if let Some(session) = session {
            return Ok(session);
        }
        if let Some(mut session) = self.read_session().await? {
            // Only a hand-over gives the source this token. Repeating it could wait for a lock on a held row.
            if self.source.extent().await?.token == session.token {
                session.batch.clear();
            }
            return Ok(session);
        }
        // A new store agrees with no source, so its first use is a reset.
        self.commit(None, new_token(), Vec::new(), Vec::new()).await?.ok_or(Interruption::Stale)
    }

    async fn read_session(&mut self) -> Result<Option<Session>, SourceError> {
        let Some(SourceState { token, seen, batch }) = self.store.state(&self.name).await? else {
            return Ok(None);
        };
        Ok(Some(Session { token, seen, batch: batch::from_json(&batch)?, reset_token: None }))
    }

    async fn renew_lease(&mut self, now: Instant) -> Result<(), Interruption> {
        match self.source.lease(&self.holder, LEASE_DURATION).await? {
            Lease::Granted => self.leased_at = Some(now),
            Lease::HeldBy(holder) => {
                self.leased_at = None;
                return Err(Interruption::Standby(holder));
            }
        }
        Ok(())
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

    fn is_sweep_due(&self, now: Instant) -> bool {
        self.swept_at.is_none_or(|at| now >= at + self.sweep_interval)
    }

    /// Deletes the finished rows of the store's latest batch, and marks the others. Repeating this changes nothing.
    async fn hand_over(&mut self, session: &mut Session) -> Result<(), Interruption> {
        self.delete_finished(session).await?;
        let unfinished: Vec<_> = session.batch.drain(..).map(|row| row.key).collect();
        if !unfinished.is_empty() {
            // If the sides disagree, this marks nothing, and the next read finds that out.
            self.source.set_held(&unfinished, true, session.seen, session.token).await?;
        }
        Ok(())
    }

    /// Removes the finished rows from the session's batch and from the source.
    async fn delete_finished(&mut self, session: &mut Session) -> Result<(), Interruption> {
        let finished = self.take_finished(session.token, &mut session.batch).await?;
        if !finished.is_empty() {
            self.source.delete(&finished).await?;
        }
        Ok(())
    }

    /// Removes the finished rows from `rows`, and returns them.
    async fn take_finished(
        &mut self,
        token: i64,
        rows: &mut Vec<CopiedRow>,
    ) -> Result<Vec<RowKey>, Interruption> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let ids = rows.iter().flat_map(|row| &row.ids).copied().collect();
        let unfinished = self.store.unfinished(&self.name, token, ids).await?.ok_or(Interruption::Stale)?;
        let finished = rows.extract_if(.., |row| !row.ids.iter().any(|id| unfinished.contains(id)));
        Ok(finished.map(|row| row.key).collect())
    }

    /// Deletes the finished rows among the next page of held rows.
    async fn sweep(&mut self, session: &Session, now: Instant) -> Result<(), Interruption> {
        let page = self.source.held(self.lap.map_or(i64::MIN, |lap| lap.after), self.max_rows).await?;
        if !page.rows.is_empty() {
            session.require_agreement(page.token)?;
        }
        let rows = page.rows;
        let mut copied = rows.iter().map(|row| CopiedRow::of(&self.name, row)).collect();
        let mut finished = self.take_finished(session.token, &mut copied).await?;
        // A locked row can wait for the next lap. Waiting for it now would stop the copying too.
        if !finished.is_empty() {
            finished = self.source.unlocked(&finished).await?;
        }
        if !finished.is_empty() {
            self.source.delete(&finished).await?;
        }
        let is_full = rows.len() == self.max_rows;
        let ends = rows.last().map(|row| row.key.seq).zip(self.lap.map(|lap| lap.end).or(page.highest));
        self.lap = ends.filter(|(after, end)| is_full && after < end).map(|(after, end)| Lap { after, end });
        let has_freed_most = is_full && 2 * finished.len() > rows.len();
        self.swept_at = (!has_freed_most).then_some(now);
        Ok(())
    }

    /// Copies the first unmarked rows, if there are any. No position is remembered, so rows that commit late are found.
    async fn copy_batch(
        &mut self,
        session: &mut Session,
        now: Instant,
    ) -> Result<Option<Turn>, Interruption> {
        // If the batch fails, its size may be the cause.
        let limit = std::mem::replace(&mut self.read_limit, 1);
        let Some(UnmarkedRows { token: seen, mut rows }) = self.source.unmarked(limit).await? else {
            (self.read_limit, self.lag) = (limit, Duration::ZERO);
            return Ok(None);
        };
        let ages: Vec<Duration> = rows.iter().map(|row| row.age).collect();
        self.lag = ages[0];
        session.require_agreement(seen).inspect_err(|_| self.read_limit = limit)?;
        rows.truncate(batch::fitting_rows(&rows));
        self.read_large_bodies(&mut rows).await?;
        // A source can show a commit before it is on disk. Renewing the lease flushes it, so that a crash cannot undo a delivered event.
        self.renew_lease(now).await?;
        *session = self.copy(session.token, seen, &rows).await?;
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
        let large: Vec<_> =
            rows.iter().filter(|row| batch::lacks_body(row)).map(|row| row.identity.key).collect();
        if large.is_empty() {
            return Ok(());
        }
        let mut bodies = self.source.bodies(&large).await?;
        for row in rows.iter_mut().filter(|row| batch::lacks_body(row)) {
            row.body = bodies.remove(&row.identity.key);
        }
        rows.truncate(rows.iter().take_while(|row| !batch::lacks_body(row)).count());
        if rows.is_empty() { Err(Interruption::Stale) } else { Ok(()) }
    }

    /// Copies as many of the first rows as the store accepts. If it rejects the first, a placeholder takes its place.
    async fn copy(&mut self, token: i64, seen: i64, mut rows: &[SourceRow]) -> Result<Session, Interruption> {
        let mut events = rows.iter().map(|row| convert::to_event(&self.name, row)).collect();
        let mut placeholders = None;
        loop {
            let batch = rows.iter().map(|row| CopiedRow::of(&self.name, &row.identity)).collect();
            let cause = match self.commit(Some(token), seen, batch, events).await {
                Err(StoreError::Failed(cause)) => cause,
                session => return session?.ok_or(Interruption::Stale),
            };
            if rows.len() > 1 {
                rows = &rows[..rows.len() / 2];
                events = rows.iter().map(|row| convert::to_event(&self.name, row)).collect();
            } else {
                let problem = format!("the store rejected it: {cause}");
                let remaining = placeholders
                    .get_or_insert_with(|| convert::placeholders(&self.name, &rows[0], &problem).into_iter());
                events = vec![remaining.next().ok_or(StoreError::Failed(cause))?];
            }
        }
    }

    /// Returns the session that follows, or `None` if the store no longer has `token`.
    async fn commit(
        &mut self,
        token: Option<i64>,
        seen: i64,
        batch: Vec<CopiedRow>,
        events: Vec<ImportedEvent>,
    ) -> Result<Option<Session>, StoreError> {
        let next = SourceState { token: new_token(), seen, batch: batch::to_json(&batch) };
        let min_seq = batch.last().map_or(0, |row| row.key.seq.clamp(0, MAX_SEQ));
        let is_current = self.store.commit(&self.name, token, &next, min_seq, events).await?;
        Ok(is_current.then_some(Session { token: next.token, seen, batch, reset_token: None }))
    }

    /// Gives the source a temporary token, with which no store agrees, unless the session was merely stale.
    async fn begin_reset(&mut self, session: &mut Session, seen: i64) -> Result<Turn, Interruption> {
        let token = new_token();
        let is_current =
            self.store.state(&self.name).await?.is_some_and(|state| state.token == session.token);
        if !is_current || !self.source.set_token(&self.holder, seen, token).await? {
            // A source that was restored or replaced does not have this process's lease.
            self.leased_at = None;
            return Err(Interruption::Stale);
        }
        if seen != INITIAL_TOKEN {
            warn!(
                tenant = self.tenant(),
                "the source was last read into another store, or one of them was restored; copying its rows again"
            );
        }
        session.reset_token = Some(token);
        self.continue_reset(session, token).await
    }

    /// Clears one page of marks. Once none are left, it makes the sides agree.
    async fn continue_reset(&mut self, session: &mut Session, token: i64) -> Result<Turn, Interruption> {
        let page = self.source.held(i64::MIN, self.max_rows).await?;
        // A proxy can send the query to a replica that lacks the latest marks.
        if page.token != token {
            return Err(Interruption::Stale);
        }
        if !page.rows.is_empty() {
            let rows: Vec<_> = page.rows.iter().map(|row| row.key).collect();
            let is_cleared = self.source.set_held(&rows, false, token, token).await?;
            return if is_cleared { Ok(Turn::MorePages) } else { Err(Interruption::Stale) };
        }
        // With the temporary token, a replica could show the old marks under a token that agrees.
        let last_token = new_token();
        if !self.source.set_token(&self.holder, token, last_token).await? {
            return Err(Interruption::Stale);
        }
        let next = self.commit(Some(session.token), last_token, Vec::new(), Vec::new()).await?;
        *session = next.ok_or(Interruption::Stale)?;
        Ok(Turn::Repeat)
    }

    /// Makes the next sweep start at the first held row.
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
            self.sweep(&session, now).await?;
            self.session = Some(session);
            Ok(self.lap.is_some())
        };
        match page.await {
            Err(Interruption::Failed(error)) => Err(error),
            result => Ok(result.unwrap_or(false)),
        }
    }

    /// Returns whether the lease may still belong to this process.
    pub(crate) fn has_lease(&self) -> bool {
        self.leased_at.is_some_and(|at| at.elapsed() < LEASE_DURATION)
    }

    pub(crate) async fn release(&mut self) -> Result<(), SourceError> {
        self.leased_at = None;
        self.source.release(&self.holder).await
    }

    /// Deletes the finished rows of the latest batch ahead of its hand-over, while the others are being delivered. Returns whether
    /// any row remains. After an error it returns `false`, so that the next turn follows and reports it.
    pub(crate) async fn shrink_batch(&mut self) -> bool {
        let Some(mut session) = self.session.take() else { return false };
        let shrink = async {
            // Checking one row is cheap. Events finish roughly in order, so each delete then covers about half of the rest.
            let mut middle = Vec::from_iter(session.batch.get(session.batch.len() / 2).cloned());
            if !self.take_finished(session.token, &mut middle).await?.is_empty() {
                self.delete_finished(&mut session).await?;
            }
            Ok::<_, Interruption>(!session.batch.is_empty())
        };
        let Ok(has_rows) = shrink.await else { return false };
        self.session = Some(session);
        has_rows
    }

    /// Returns the range of the rows that may not be in the store, if there are any. This needs no lease.
    pub(crate) async fn uncopied(&mut self) -> Result<Option<Uncopied>, SourceError> {
        let extent = self.source.extent().await?;
        let Some(highest) = extent.highest else { return Ok(None) };
        let session = self.read_session().await?;
        let agrees = session.is_some_and(|session| session.require_agreement(extent.token).is_ok());
        let first = if agrees { extent.first_unmarked } else { Some(i64::MIN) };
        Ok(first.map(|first| Uncopied { first, highest }))
    }
}

/// Returns a token that differs from [`INITIAL_TOKEN`].
fn new_token() -> i64 {
    rand::random_range(1..=i64::MAX)
}
