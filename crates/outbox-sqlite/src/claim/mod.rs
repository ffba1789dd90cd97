//! Claims batches of events, and waits for new events when a queue is idle.
//!
//! A claim is one write transaction, which marks the rows from [`self::select`] as PROCESSING.

pub(crate) mod blocks;
pub(crate) mod keys;
pub(crate) mod merge;
mod ordering;
mod per_key;
pub(crate) mod plan;
mod retries;
pub(crate) mod select;
mod turns;

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use outbox_store::{Claim, ClaimLimits, Claimed, Claimer, Event, QueuePolicy, StoreError};
use rand::Rng;
use rusqlite::{Connection, params};
use serde_json::Value;

use self::plan::BatchLimits;
use self::retries::RetrySearch;
use self::select::{Selection, next_due, select};
use self::turns::Turn;
use crate::error::Error;
use crate::options::Synchronous;
use crate::rows;
use crate::shared::Shared;
use crate::watch::WalWatcher;
use crate::writer::{WriteConnection, data_version};

/// How often an idle claimer polls for commits by other connections.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The poll interval when the operating system also notifies us of WAL writes.
const WATCHED_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long to poll at [`FAST_POLL_INTERVAL`] after a WAL write notification. A commit becomes visible
/// slightly after its frames are written, so the first poll may miss it.
const FAST_POLL_DURATION: Duration = Duration::from_millis(10);
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// How far SQLite's current time can lag behind the system clock. The lag comes from truncating a
/// floating-point Julian day to milliseconds.
const MAX_CLOCK_LAG: Duration = Duration::from_millis(1);

/// Claims rows of one queue.
pub(crate) struct SqliteClaimer {
    shared: Arc<Shared>,
    policy: Arc<QueuePolicy>,
    /// The state observed by the last claim. `None` before the first claim and after an error.
    seen: Option<LastSeen>,
    /// Created on the first call to `wait`.
    watch: Option<WalWatcher>,
    /// See [`Claimer::limit_wait`].
    limit_wait: Option<Duration>,
    pub(crate) turn: Turn,
    pub(crate) retries: Arc<RetrySearch>,
}

/// The state observed by a claim, used to detect when it is worth claiming again.
struct LastSeen {
    /// SQLite's `data_version`, which changes when another connection commits.
    data_version: i64,
    /// The number of this store's commits that may have made rows claimable.
    claimable: u64,
    /// The number of claims that this store has settled. An increase wakes the claimer only if the claimer is
    /// waiting for rows in flight (`held`).
    settles: u64,
    /// Whether the claim returned no rows because it has to wait for rows in flight.
    held: bool,
    /// When the next delayed or retried row becomes due. Only set if the claimer is waiting for rows in
    /// flight.
    due: Option<Instant>,
}

impl SqliteClaimer {
    pub(crate) fn new(shared: Arc<Shared>, policy: Arc<QueuePolicy>) -> Self {
        Self {
            shared,
            policy,
            seen: None,
            watch: None,
            limit_wait: None,
            turn: Turn::default(),
            retries: Arc::default(),
        }
    }

    /// Runs `claim` in a write transaction, and records the database's state for the next wait.
    ///
    /// `finish` runs after the write lock is released. It returns whether the claim found nothing because of
    /// rows in flight.
    pub(crate) async fn run<T: Send + 'static>(
        &mut self,
        claim: impl FnOnce(&Connection, &QueuePolicy, &str) -> Result<T, Error> + Send + 'static,
        finish: fn(&mut T) -> bool,
    ) -> Result<T, StoreError> {
        self.seen = None;
        let (claimable, settles) = (self.shared.signals.claimable(), self.shared.signals.settles());
        let (policy, relay) = (Arc::clone(&self.policy), self.shared.options.relay.clone());
        let work = move |writer: &mut WriteConnection| {
            // Always flush a claim to disk, regardless of the `synchronous` setting. This also flushes the
            // application's earlier commits, so a power failure cannot roll back an event that we published.
            let (mut claimed, data_version) = writer.transaction(Synchronous::Full, |conn| {
                Ok((claim(conn, &policy, &relay)?, data_version(conn)?))
            })?;
            let (held, conn) = (finish(&mut claimed), writer.conn()?);
            let due = if held { next_due(conn, &policy, rows::now(conn)?)? } else { None };
            let due = due.map(|due| Instant::now() + due + MAX_CLOCK_LAG);
            Ok((claimed, LastSeen { data_version, claimable, settles, held, due }))
        };
        let (claimed, seen) = self.shared.writer.run(work).await?;
        self.seen = Some(seen);
        Ok(claimed)
    }
}

impl LastSeen {
    fn may_find_more(&self, shared: &Shared) -> bool {
        if shared.signals.claimable() != self.claimable {
            return true;
        }
        if self.held && shared.signals.settles() != self.settles {
            return true;
        }
        if self.due.is_some_and(|due| due <= Instant::now()) {
            return true;
        }
        match shared.writer.data_version() {
            // The write connection is in use. Check again on the next poll.
            None => false,
            // If reading `data_version` failed, stop waiting. The next claim will report the error.
            Some(version) => version.map_or(true, |version| version != self.data_version),
        }
    }

    /// Waits until there may be more rows to claim, or until `at_most` has elapsed.
    async fn wait(&self, shared: &Shared, watch: &mut WalWatcher, at_most: Duration) {
        let end = Instant::now() + at_most;
        let mut fast_poll_until = None;
        while !self.may_find_more(shared) {
            let now = Instant::now();
            if now >= end {
                return;
            }
            let pause = match fast_poll_until {
                Some(until) if now < until => FAST_POLL_INTERVAL,
                _ if watch.is_active() => WATCHED_POLL_INTERVAL,
                _ => POLL_INTERVAL,
            };
            tokio::select! {
                () = watch.written() => fast_poll_until = Some(Instant::now() + FAST_POLL_DURATION),
                () = tokio::time::sleep(pause.min(end - now)) => {}
            }
        }
    }
}

#[async_trait]
impl Claimer for SqliteClaimer {
    async fn claim(&mut self) -> Result<Claimed, StoreError> {
        self.claim_within(ClaimLimits::of(&self.policy)).await
    }

    async fn claim_within(&mut self, limits: ClaimLimits) -> Result<Claimed, StoreError> {
        let sent_at = Instant::now();
        let limits = BatchLimits::for_events(&self.policy, limits, self.turn);
        let finish = |(claimed, _): &mut (Claimed, _)| {
            if let Claimed::Rows(claim) = claimed {
                claim.events.iter_mut().for_each(rows::classify);
            }
            matches!(claimed, Claimed::Held)
        };
        let retries = Arc::clone(&self.retries);
        let claimed;
        (claimed, self.limit_wait) = self
            .run(move |conn, policy, relay| claim(conn, policy, limits, &retries, relay, sent_at), finish)
            .await?;
        if matches!(claimed, Claimed::Rows(_)) {
            self.turn = self.turn.next();
        }
        Ok(claimed)
    }

    async fn wait(&mut self, at_most: Duration) {
        let Some(seen) = &self.seen else { return };
        let watch = self.watch.get_or_insert_with(|| WalWatcher::new(self.shared.identity.wal()));
        seen.wait(&self.shared, watch, at_most).await;
    }

    fn hears_settles(&self) -> bool {
        true
    }

    fn limit_wait(&self) -> Option<Duration> {
        self.limit_wait
    }
}

/// Returns the result and the value for [`Claimer::limit_wait`].
fn claim(
    conn: &Connection,
    policy: &QueuePolicy,
    limits: BatchLimits,
    retries: &RetrySearch,
    relay: &str,
    sent_at: Instant,
) -> Result<(Claimed, Option<Duration>), Error> {
    let found = match select(conn, policy, limits, retries, None)? {
        Selection::Rows(found) => found,
        Selection::Nothing(reason) => return Ok((reason, None)),
        Selection::Limited(wait) => return Ok((Claimed::Held, Some(wait))),
    };
    let now = rows::now(conn)?;
    let token = rand::rng().random_range(1..=i64::MAX);
    let claimed_at = rows::date(now);
    conn.prepare_cached(include_str!("../sql/claim/claim_insert.sql"))?.execute(params![
        token,
        policy.name,
        relay,
        now,
        rows::after(now, policy.lease),
        found.picked.len() as u64,
        found.ready_range.map(|(from, _)| from),
        found.ready_range.map(|(_, to)| to),
    ])?;
    let events = claim_rows(conn, token, now, &found.picked)?;
    Ok((Claimed::Rows(Claim { token, events, claimed_at, sent_at, more: found.more, block_from: 0 }), None))
}

fn claim_rows(conn: &Connection, token: i64, now: i64, picked: &[(i64, bool)]) -> Result<Vec<Event>, Error> {
    let mut read = conn.prepare_cached(include_str!("../sql/claim/event.sql"))?;
    let mut events = Vec::with_capacity(picked.len());
    for &(seq, is_hold) in picked {
        let mut found = read.query([seq])?;
        let row = found
            .next()?
            .ok_or_else(|| Error::conflict(format!("cannot claim row {seq}: it no longer exists")))?;
        events.push(rows::event(row, seq, is_hold)?);
    }
    let seqs: Value = picked.iter().map(|&(seq, _)| seq).collect();
    let marked = conn.prepare_cached(include_str!("../sql/claim/claim_rows.sql"))?.execute(params![
        seqs.to_string(),
        token,
        now
    ])?;
    if marked != picked.len() {
        return Err(Error::conflict(format!("only {marked} of {} rows are still PENDING", picked.len())));
    }
    Ok(events)
}
