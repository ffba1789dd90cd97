//! Leaves an event queue to another relay for as long as that relay keeps up.
//!
//! Two relays that take turns would halve each other's batches. They would also drain a backlog more slowly than
//! one, because each pauses between transactions for the other. A claimer that loses a race therefore stands by.
//! It only checks that waiting rows get claimed, and claims again when one of them stays.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::{QueuePolicy, StoreError};
use rusqlite::{Connection, params};
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::rows;
use crate::watch::Watcher;
use crate::watch::outlook::waiting_seqs;

/// The other relay keeps up if it claims this many of the waiting rows within [`TAKEOVER_TIMEOUT`]. A slower relay
/// is usually limited by its sink, so a second one helps.
const SAMPLE_ROWS: usize = 500;
const TAKEOVER_TIMEOUT: Duration = Duration::from_millis(100);

/// With a backlog on a slow machine, the timeout is this multiple of the time that this claimer has needed for
/// as many rows, up to [`MAX_OBSERVATION_WAIT`].
const CLAIM_TIME_FACTOR: u32 = 3;

/// The longest wait inside one claim. A longer observation continues in the next claim.
const MAX_OBSERVATION_WAIT: Duration = Duration::from_millis(250);

/// How long a claimer stays active after a takeover. This limits the time that it loses to observations.
const MIN_ACTIVE_DURATION: Duration = Duration::from_secs(2);

/// A standby ends if the other relay has not been seen for this long, plus the claim interval.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Standby {
    /// How long the other relay may let events accumulate.
    pub(super) claim_interval: Duration,
    /// The duration of this claimer's last claim from a backlog, including its wait for the write lock.
    pub(super) claim_time: Duration,
    /// How many events the sink of one relay sends at once.
    pub(super) concurrency: u32,
    /// When another relay was last seen to claim. `None` while this claimer is active.
    rival_seen_at: Option<Instant>,
    /// The seq of the row that the other relay has to claim, and when it was chosen.
    sample: Option<(i64, Instant)>,
    took_over_at: Option<Instant>,
}

impl Standby {
    pub(super) fn may_begin(&self) -> bool {
        self.took_over_at.is_none_or(|at| at.elapsed() >= MIN_ACTIVE_DURATION)
    }

    pub(super) fn begin(&mut self) {
        (self.rival_seen_at, self.sample) = (Some(Instant::now()), None);
    }

    fn take_over(&mut self) {
        (self.rival_seen_at, self.took_over_at) = (None, Some(Instant::now()));
    }

    /// Returns whether to leave the waiting rows to another relay. Call this only after seeing a waiting row.
    pub(super) async fn yields(
        &mut self,
        watcher: &Watcher,
        policy: &Arc<QueuePolicy>,
        events_in_flight: u64,
    ) -> Result<bool, StoreError> {
        let timeout = STANDBY_TIMEOUT.saturating_add(self.claim_interval);
        if self.rival_seen_at.is_none_or(|at| at.elapsed() >= timeout) {
            return Ok(false);
        }
        let (queue, batch) = (Arc::clone(policy), policy.batch as usize);
        let seqs =
            watcher.read(move |conn| waiting_seqs(conn, &queue.name, SAMPLE_ROWS.max(batch + 1))).await?;
        let Some(&last) = seqs.get(SAMPLE_ROWS - 1).or(seqs.last()) else { return Ok(true) };
        let (seq, chosen_at) = *self.sample.get_or_insert((last, Instant::now()));
        let allowance = if seqs.len() > batch {
            let claims = SAMPLE_ROWS.div_ceil(batch.max(1)) as u32;
            (self.claim_time * claims * CLAIM_TIME_FACTOR).clamp(TAKEOVER_TIMEOUT, MAX_OBSERVATION_WAIT)
        } else if events_in_flight > u64::from(self.concurrency) {
            // The other relay claims events that its sink cannot send yet.
            self.take_over();
            return Ok(false);
        } else {
            TAKEOVER_TIMEOUT.saturating_add(self.claim_interval)
        };
        let time_left = allowance.saturating_sub(chosen_at.elapsed());
        sleep(time_left.min(MAX_OBSERVATION_WAIT)).await;
        if watcher.read(move |conn| is_taken(conn, seq)).await? {
            self.begin();
        } else if time_left <= MAX_OBSERVATION_WAIT {
            self.take_over();
        }
        Ok(self.rival_seen_at.is_some())
    }
}

/// Returns whether another relay has taken the row that prompted this claim, or has claimed while this claim
/// waited for the write lock.
pub(super) fn has_lost_race(
    conn: &Connection,
    queue: &str,
    relay: &str,
    seen_seq: Option<i64>,
    waited: Duration,
) -> Result<bool, Error> {
    if let Some(seq) = seen_seq
        && is_taken(conn, seq)?
    {
        return Ok(true);
    }
    let now = rows::now(conn)?;
    // Rounding must not make an earlier claim look concurrent.
    let began_at = now - rows::milliseconds(waited) + 2;
    let mut overtaken = conn.prepare_cached(include_str!("../sql/claim/overtaken.sql"))?;
    Ok(overtaken.exists(params![queue, relay, began_at, now])?)
}

fn is_taken(conn: &Connection, seq: i64) -> Result<bool, Error> {
    Ok(!conn
        .prepare_cached("SELECT 1 FROM outbox_tasks WHERE seq = ?1 AND status = 'PENDING'")?
        .exists([seq])?)
}
