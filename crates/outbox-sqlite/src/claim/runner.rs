//! Runs the claims of one event queue or job queue, and waits until the next one may find something.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::{Claimed, QueuePolicy, StoreError};
use rusqlite::Connection;
use tokio::time::{Instant, timeout};

use super::due_search::SearchPositions;
use super::turns::Turn;
use crate::error::Error;
use crate::options::Synchronous;
use crate::rows;
use crate::shared::Shared;
use crate::watch::Subscription;
use crate::watch::outlook::{self, Activity, Outlook, WatchedQueue, time_until};
use crate::writer::{Revision, WriteConnection, revision};

/// How far SQLite's current time can lag behind the system clock. The lag comes from truncating a
/// floating-point Julian day to milliseconds.
const MAX_CLOCK_LAG_MILLISECONDS: i64 = 1;

/// How often commits cause a claim if they leave the outlook of a queue with unclaimable rows unchanged. Nearly
/// all of them are unrelated, but one may have raised a limit or changed a row's key.
const UNCHANGED_CLAIM_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct ClaimRunner {
    pub(super) shared: Arc<Shared>,
    pub(super) subscription: Arc<Subscription>,
    /// `None` if there is no reason to wait: before the first claim, after an error and during a backlog.
    seen: Option<LastSeen>,
    pub(crate) turn: Turn,
    pub(crate) searches: Arc<SearchPositions>,
}

/// What the claimer waits for after a claim.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Awaited {
    Nothing,
    Work,
    /// The wait also ends when no events are in flight any more, so that a drain can end.
    WorkOrSettles,
}

impl Awaited {
    pub(crate) fn after(claimed: &Claimed) -> Self {
        match claimed {
            Claimed::Busy => Self::Nothing,
            Claimed::Rows(claim) if claim.more => Self::Nothing,
            Claimed::Rows(_) | Claimed::Empty { .. } | Claimed::Paused => Self::Work,
            Claimed::Held => Self::WorkOrSettles,
        }
    }
}

/// The state in which a claim has left the queue.
#[derive(Clone, Copy)]
struct LastSeen {
    outlook: Outlook,
    /// `None` if the claim needed no write transaction.
    revision: Option<Revision>,
    awaited: Awaited,
    at: Instant,
}

impl ClaimRunner {
    pub(crate) fn new(shared: Arc<Shared>, policy: Arc<QueuePolicy>, job_policy: Option<Arc<str>>) -> Self {
        let subscription = Subscription::new(WatchedQueue { policy, job_policy });
        Self { shared, subscription, seen: None, turn: Turn::default(), searches: Arc::default() }
    }

    /// Reads the outlook. If it has a [result](Outlook::claim_result), that counts as a claim for the next wait.
    pub(crate) async fn look(&mut self) -> Outlook {
        let outlook = self.shared.watcher.outlook(&self.subscription).await;
        let awaited = outlook.claim_result().as_ref().map(Awaited::after);
        self.seen = awaited.map(|awaited| LastSeen { outlook, revision: None, awaited, at: Instant::now() });
        outlook
    }

    /// Runs `claim` in a write transaction, and records the queue's state for the next wait.
    ///
    /// `finish` runs after the write lock is released.
    pub(crate) async fn run<T: Send + 'static>(
        &mut self,
        claim: impl FnOnce(&Connection, &QueuePolicy, &str) -> Result<T, Error> + Send + 'static,
        awaited: fn(&T) -> Awaited,
        finish: fn(&mut T),
    ) -> Result<T, StoreError> {
        self.seen = None;
        let (subscription, relay) = (Arc::clone(&self.subscription), self.shared.options.relay.clone());
        let at = Instant::now();
        let work = move |writer: &mut WriteConnection| {
            // Always flush a claim to disk, regardless of the `synchronous` setting. This also flushes the
            // application's earlier commits, so a power failure cannot roll back an event that we published.
            let (mut claimed, seen) = writer.transaction(Synchronous::Full, |conn| {
                // A row that becomes due during the claim must end the next wait.
                let began_at = rows::now(conn)?;
                let claimed = claim(conn, &subscription.queue.policy, &relay)?;
                let awaited = awaited(&claimed);
                if awaited == Awaited::Nothing {
                    return Ok((claimed, None));
                }
                let outlook = outlook::read(conn, &subscription.queue, began_at)?;
                Ok((claimed, Some(LastSeen { outlook, revision: Some(revision(conn)?), awaited, at })))
            })?;
            finish(&mut claimed);
            Ok((claimed, seen))
        };
        let claimed;
        (claimed, self.seen) = self.shared.writer.run(work).await?;
        Ok(claimed)
    }

    /// Returns what the last claim has left in the queue.
    pub(super) fn activity(&self) -> Activity {
        self.seen.map_or(Activity::Unknown, |seen| seen.outlook.activity)
    }

    /// Waits until a claim may have another result than the last one, and returns the outlook that shows it.
    pub(crate) async fn changed(&self) -> Outlook {
        let Some(seen) = self.seen else { return Outlook::default() };
        let mut readings = self.shared.watcher.follow(&self.subscription).await;
        loop {
            let outlook = readings.borrow_and_update().outlook;
            let pause = if outlook.may_have_work() {
                let pause = self.time_until_claim(seen, outlook).await;
                if pause.is_zero() {
                    return outlook;
                }
                pause
            } else if seen.awaited == Awaited::WorkOrSettles && outlook.activity != Activity::InFlight {
                return outlook;
            } else {
                time_until_expiry(outlook)
            };
            if timeout(pause, readings.changed()).await.is_err() {
                self.shared.watcher.outlook(&self.subscription).await;
            }
        }
    }

    /// Returns when to claim from a queue that may have work. The last claim may have seen that work already.
    async fn time_until_claim(&self, seen: LastSeen, outlook: Outlook) -> Duration {
        let has_commits = match seen.revision {
            Some(revision) => self.shared.writer.has_changed_since(revision).await,
            None => true,
        };
        let until_due = time_until_expiry(seen.outlook);
        match (has_commits, outlook == seen.outlook) {
            (false, _) => until_due,
            (true, true) => until_due.min(UNCHANGED_CLAIM_INTERVAL.saturating_sub(seen.at.elapsed())),
            (true, false) => Duration::ZERO,
        }
    }
}

fn time_until_expiry(outlook: Outlook) -> Duration {
    outlook.expires_at.map_or(Duration::MAX, |at| time_until(at.saturating_add(MAX_CLOCK_LAG_MILLISECONDS)))
}
