//! Clears the marks that have no record, so that their rows are copied again in order.

use std::time::Duration;

use outbox_store::sources::RowProgress;
use tokio::time::Instant;
use tracing::{info, warn};

use super::{Interruption, Protocol, Session, Turn, agrees, new_token, rows_with};
use crate::source::INITIAL_TOKEN;

/// A restore or a failover makes the tokens disagree once. Two sources that share a name in the store do so continually.
const MIN_REPLACEMENT_INTERVAL: Duration = Duration::from_mins(1);

const REPEATED_REPLACEMENT: &str = "the source and the store have stopped matching twice within a minute: give all processes of this \
                                    store the same source.url. After a restore or a failover, reading resumes within a minute";

/// A reset that has begun.
pub(super) struct Reset {
    /// The source's temporary token, with which no store agrees. It keeps every reader from copying or marking rows.
    token: i64,
    /// The marks up to this `seq` have been checked.
    after: i64,
    /// Whether the cause is a token that this store does not know.
    is_replacement: bool,
}

impl Protocol<'_> {
    /// Replaces the source's token `seen` by a temporary one, unless the session was merely stale.
    pub(super) async fn begin_reset(
        &mut self,
        session: &mut Session,
        seen: i64,
        now: Instant,
    ) -> Result<Turn, Interruption> {
        if self.store.state(&self.name).await? != Some(session.state) {
            return Err(Interruption::Stale);
        }
        let is_replacement = seen != INITIAL_TOKEN && !agrees(session.state, seen);
        if is_replacement && self.replaced_at.is_some_and(|at| now < at + MIN_REPLACEMENT_INTERVAL) {
            return Err(REPEATED_REPLACEMENT.into());
        }
        let token = self.replace_token(seen).await?;
        let tenant = self.tenant();
        if is_replacement {
            warn!(
                tenant,
                "the source was last read into another store, or one of them was restored; copying its rows again"
            );
        } else if seen != INITIAL_TOKEN {
            info!(tenant, "the store has no record of some held rows; copying them again");
        }
        self.continue_reset(session, Reset { token, after: i64::MIN, is_replacement }, now).await
    }

    /// Checks one page of marks. After the last one, it makes the sides agree.
    pub(super) async fn continue_reset(
        &mut self,
        session: &mut Session,
        reset: Reset,
        now: Instant,
    ) -> Result<Turn, Interruption> {
        let page = self.source.held(reset.after, self.max_rows).await?;
        // A proxy can send the query to a replica that lacks the latest marks.
        if page.token != reset.token {
            return Err(Interruption::Stale);
        }
        let progress = self.progress(&page.rows).await?;
        let unrecorded = rows_with(RowProgress::Unrecorded, &page.rows, &progress);
        if !unrecorded.is_empty()
            && !self.source.set_held(&unrecorded, false, reset.token, reset.token).await?
        {
            return Err(Interruption::Stale);
        }
        if let Some(last) = page.rows.get(self.max_rows - 1) {
            session.reset = Some(Reset { after: last.seq, ..reset });
            return Ok(Turn::MorePages);
        }
        // With the temporary token, a replica could show the old marks under a token that agrees.
        let last_token = self.replace_token(reset.token).await?;
        self.commit(session, last_token, Vec::new()).await?;
        if reset.is_replacement {
            self.replaced_at = Some(now);
        }
        Ok(Turn::MorePages)
    }

    async fn replace_token(&mut self, seen: i64) -> Result<i64, Interruption> {
        let token = new_token();
        if self.source.set_token(&self.holder, seen, token).await? {
            Ok(token)
        } else {
            Err(Interruption::Stale)
        }
    }
}
