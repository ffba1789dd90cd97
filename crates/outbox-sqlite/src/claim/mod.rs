//! Claims batches of events, and waits for new events when a queue is idle.
//!
//! A claim is one write transaction, which marks the rows from [`self::select`] as PROCESSING.

pub(crate) mod blocks;
mod due_search;
mod key_search;
pub(crate) mod keys;
pub(crate) mod merge;
mod ordering;
mod per_key;
pub(crate) mod plan;
pub(crate) mod runner;
mod scan;
pub(crate) mod select;
mod standby;
mod turns;
mod unordered;
mod urgent_jobs;

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use outbox_store::{
    Claim, ClaimLimits, ClaimOutcome, Claimed, Claimer, Event, QueuePolicy, Remainder, StoreError,
};
use rand::RngExt;
use rusqlite::{Connection, params};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use self::due_search::SearchPositions;
use self::plan::BatchLimits;
use self::runner::{Awaited, ClaimRunner};
use self::select::{Selection, select};
use self::standby::{Standby, has_lost_race};
use crate::error::Error;
use crate::rows;
use crate::shared::Shared;
use crate::watch::outlook::{Activity, Outlook, waiting_seqs};

/// How often a lingering claimer checks whether more than a batch is waiting.
const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Claims the events of one queue.
pub(crate) struct SqliteClaimer {
    runner: ClaimRunner,
    policy: Arc<QueuePolicy>,
    standby: Standby,
    /// A row that was seen waiting since the last claim. If it is gone at the next one, another relay is active.
    seen_seq: Option<i64>,
    /// The start of the last claim that returned events.
    rows_at: Option<tokio::time::Instant>,
    /// Whether the last claim was full.
    has_backlog: bool,
}

/// Why a claim took no more rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClaimEnd {
    /// It reached the size of a batch or of a scan.
    Full,
    /// It found no other claimable row.
    Exhausted,
    /// It took rows, and the next claim may find others, for example those of unblocked keys.
    Unfinished,
    /// See [`ClaimOutcome::limit_wait`].
    Limited(Duration),
    /// It left the queue to another relay.
    Contended,
}

impl SqliteClaimer {
    pub(crate) fn new(shared: Arc<Shared>, policy: Arc<QueuePolicy>) -> Self {
        Self {
            runner: ClaimRunner::new(shared, Arc::clone(&policy), None),
            policy,
            standby: Standby::default(),
            seen_seq: None,
            rows_at: None,
            has_backlog: false,
        }
    }

    /// Returns the result of a claim if it needs no write lock.
    async fn skip_claim(&mut self, outlook: Outlook, may_yield: bool) -> Option<(Claimed, ClaimEnd)> {
        if let Some(claimed) = outlook.claim_result() {
            if self.seen_seq.is_some() && outlook.activity != Activity::Paused && may_yield {
                self.standby.begin();
            }
            return Some((claimed, ClaimEnd::Exhausted));
        }
        self.yields(outlook).await.then_some((Claimed::Busy, ClaimEnd::Contended))
    }

    fn outcome(&self, claimed: Claimed, end: ClaimEnd) -> ClaimOutcome {
        let remainder = match (self.runner.activity(), end) {
            (Activity::Paused | Activity::Empty | Activity::InFlight, _) => Remainder::Nothing,
            (_, ClaimEnd::Exhausted | ClaimEnd::Limited(_)) => Remainder::Held,
            (_, ClaimEnd::Full | ClaimEnd::Unfinished | ClaimEnd::Contended) => Remainder::Claimable,
        };
        let limit_wait = if let ClaimEnd::Limited(wait) = end { Some(wait) } else { None };
        ClaimOutcome { claimed, remainder, limit_wait, is_contended: end == ClaimEnd::Contended }
    }

    /// Records any waiting row, and returns whether to leave it to another relay.
    async fn yields(&mut self, outlook: Outlook) -> bool {
        let Some(seq) = outlook.waiting_seq else { return false };
        self.seen_seq.get_or_insert(seq);
        // After an error, the claim runs and reports it.
        self.standby
            .yields(&self.runner.shared.watcher, &self.policy, outlook.events_in_flight)
            .await
            .unwrap_or(false)
    }

    /// Waits until more than a batch is waiting, or until a read fails.
    async fn wait_for_backlog(&mut self) {
        let watcher = &self.runner.shared.watcher;
        let mut readings = watcher.follow(&self.runner.subscription).await;
        let first = readings.wait_for(|new| new.outlook.may_have_work()).await.map(|new| new.outlook);
        self.seen_seq = self.seen_seq.or(first.unwrap_or_default().waiting_seq);
        drop(readings);
        loop {
            sleep(BACKLOG_POLL_INTERVAL).await;
            let (policy, batch) = (Arc::clone(&self.policy), self.policy.batch as usize);
            let seqs = watcher.read(move |conn| waiting_seqs(conn, &policy.name, batch + 1)).await;
            if !seqs.is_ok_and(|seqs| seqs.len() <= batch) {
                return;
            }
        }
    }
}

#[async_trait]
impl Claimer for SqliteClaimer {
    async fn claim(&mut self, limits: ClaimLimits) -> Result<ClaimOutcome, StoreError> {
        let has_backlog = std::mem::take(&mut self.has_backlog);
        self.standby.concurrency = limits.concurrency;
        let outlook = if has_backlog { Outlook::default() } else { self.runner.look().await };
        let is_light_load = outlook.events_in_flight <= u64::from(limits.light_load());
        let skipped = self.skip_claim(outlook, is_light_load && self.standby.may_begin()).await;
        let seen_seq = self.seen_seq.take();
        if let Some((claimed, end)) = skipped {
            return Ok(self.outcome(claimed, end));
        }
        let (sent_at, began) = (Instant::now(), tokio::time::Instant::now());
        let limits = BatchLimits::for_events(&self.policy, limits, self.runner.turn);
        let (searches, may_yield) =
            (Arc::clone(&self.runner.searches), is_light_load && self.standby.may_begin());
        let work = move |conn: &Connection, policy: &QueuePolicy, relay: &str| {
            if may_yield && has_lost_race(conn, &policy.name, relay, seen_seq, sent_at.elapsed())? {
                return Ok((Claimed::Busy, ClaimEnd::Contended));
            }
            claim(conn, policy, limits, &searches, relay, sent_at)
        };
        let finish = |(claimed, _): &mut (Claimed, _)| {
            if let Claimed::Rows(claim) = claimed {
                claim.events.iter_mut().for_each(rows::classify);
            }
        };
        let (claimed, mut end) =
            self.runner.run(work, |(claimed, _)| Awaited::after(claimed), finish).await?;
        if matches!(claimed, Claimed::Rows(_)) {
            (self.runner.turn, self.rows_at) = (self.runner.turn.next(), Some(began));
            self.has_backlog = end == ClaimEnd::Full;
            if self.has_backlog {
                self.standby.claim_time = began.elapsed();
            } else if self.runner.activity() == Activity::Unknown {
                end = ClaimEnd::Unfinished;
            }
        } else if end == ClaimEnd::Contended {
            self.standby.begin();
        }
        Ok(self.outcome(claimed, end))
    }

    async fn wait(&mut self, at_most: Duration) {
        let work = async {
            loop {
                let outlook = self.runner.changed().await;
                if !self.yields(outlook).await {
                    break;
                }
            }
        };
        let _ = timeout(at_most, work).await;
    }

    fn hears_settles(&self) -> bool {
        true
    }

    async fn linger(&mut self, interval: Duration) {
        self.standby.claim_interval = self.standby.claim_interval.max(interval);
        let time_left = self.rows_at.map_or(Duration::ZERO, |at| interval.saturating_sub(at.elapsed()));
        if !time_left.is_zero() {
            let _ = timeout(time_left, self.wait_for_backlog()).await;
        }
    }
}

fn claim(
    conn: &Connection,
    policy: &QueuePolicy,
    limits: BatchLimits,
    searches: &SearchPositions,
    relay: &str,
    sent_at: Instant,
) -> Result<(Claimed, ClaimEnd), Error> {
    let found = match select(conn, policy, limits, searches, None)? {
        Selection::Rows(found) => found,
        Selection::Nothing(reason) => return Ok((reason, ClaimEnd::Exhausted)),
        Selection::Limited(wait) => return Ok((Claimed::Held, ClaimEnd::Limited(wait))),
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
    let end = match (found.more, found.claim_again) {
        (true, _) => ClaimEnd::Full,
        (false, true) => ClaimEnd::Unfinished,
        (false, false) => ClaimEnd::Exhausted,
    };
    Ok((Claimed::Rows(Claim { token, events, claimed_at, sent_at, more: found.more, block_from: 0 }), end))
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
