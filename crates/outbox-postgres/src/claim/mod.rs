//! Claims batches of events, and schedules safety scans.
//!
//! A claim usually tries the database function `outbox_claim_few_events_v1` first. If that declines, `outbox_claim_v4`
//! selects the rows. `migrations/postgres/functions/claim/README.md` explains both.

pub(crate) mod idle_poller;
pub(crate) mod read_claim;
mod safety_scan;
mod scan_cursor;
pub(crate) mod shortcut_backoff;
mod waiter;
pub(crate) mod wake_up;

use std::borrow::Borrow;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use outbox_store::{
    Claim, ClaimLimits, ClaimOutcome, Claimed, Claimer, Event, Ordering, QueuePolicy, Remainder, StoreError,
};
use sqlx::postgres::PgRow;
use sqlx::{Row, SqlStr};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use self::idle_poller::IdlePoller;
use self::safety_scan::SafetyScanTimer;
use self::scan_cursor::ScanCursor;
use self::shortcut_backoff::ShortcutBackoff;
use self::waiter::Waiter;
use crate::connection::pool::PooledConnection;
use crate::encoding::reject_escaped;
use crate::error::{decode_error, store_error};
use crate::event::read_event;
use crate::shared::{PgQuery, Shared};
use crate::sql::Statements;
use crate::wire::{self, Timestamp, millis};

/// The kinds of row that take turns to go first.
const TURNS: [&str; 6] = ["due", "follower", READY_TURN, "retry", "follower", READY_TURN];
const READY_TURN: &str = "ready";

/// Claims batches from one queue and keeps the queue's scan cursor between claims.
pub(crate) struct PostgresClaimer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) waiter: Waiter,
    pub(crate) policy: Arc<QueuePolicy>,
    pub(crate) backoff: ShortcutBackoff,
    cursor: ScanCursor,
    /// The next claim's index in [`TURNS`].
    turn: usize,
    /// How many connections the store had lost when the scan cursor was last reset. If the store loses
    /// another one, the cursor must be reset again.
    disconnects: u64,
    safety_scan: SafetyScanTimer,
    /// The background task that checks whether the scan cursor has skipped any rows. `None` if no check is in
    /// progress.
    look_back_task: Option<JoinHandle<Result<LookBackResult, StoreError>>>,
    /// Whether a safety scan failure has been logged since the last successful scan.
    scan_failure_logged: bool,
    /// The token of the last claim statement, even if it failed.
    pub(crate) last_token: i64,
    /// The transaction id of the last claim of events.
    transaction_id: Option<String>,
}

/// The result of a claim statement.
pub(crate) struct ClaimResponse {
    /// Why nothing was claimed, or `None` if rows were claimed.
    pub(crate) nothing: Option<Claimed>,
    pub(crate) remainder: Remainder,
    /// See [`ClaimOutcome::limit_wait`].
    pub(crate) limit_wait: Option<Duration>,
    pub(crate) token: i64,
    pub(crate) outcome: PgRow,
    other_rows: Vec<PgRow>,
    sent_at: Instant,
}

impl ClaimResponse {
    pub(crate) fn is_declined(&self) -> bool {
        matches!(self.outcome.try_get("outcome"), Ok("Declined"))
    }

    /// Returns the rows with a claimed event or job, which only the shortcuts return. The outcome's row may be one of them.
    pub(crate) fn events(&self) -> Vec<&PgRow> {
        let has_event = matches!(self.outcome.try_get::<Option<i64>, _>("event_seq"), Ok(Some(_)));
        has_event.then_some(&self.outcome).into_iter().chain(&self.other_rows).collect()
    }
}

impl PostgresClaimer {
    pub(crate) fn new(shared: Arc<Shared>, idle_poller: Arc<IdlePoller>, policy: Arc<QueuePolicy>) -> Self {
        Self {
            safety_scan: SafetyScanTimer::new(shared.safety_scan),
            shared,
            waiter: Waiter::new(idle_poller, Arc::clone(&policy)),
            policy,
            backoff: ShortcutBackoff::default(),
            cursor: ScanCursor::empty(),
            turn: 0,
            disconnects: 0,
            look_back_task: None,
            scan_failure_logged: false,
            last_token: 0,
            transaction_id: None,
        }
    }

    /// Returns whether the next claim can start at the cursor, instead of having to check the rows before it.
    pub(crate) fn can_resume(&self) -> bool {
        self.cursor.from > 0 && self.disconnects == self.shared.disconnects() && !self.safety_scan.is_due()
    }

    pub(crate) fn can_try_shortcut(&self) -> bool {
        self.backoff.has_ended() && self.can_resume()
    }

    /// Runs a claim statement and advances the cursor. `batch` is the size of a full batch, and `bind` adds the
    /// parameters that follow the cursor. Returns `None` if the statement returned no outcome.
    pub(crate) async fn run(
        &mut self,
        sql: SqlStr,
        batch: u32,
        limits: ClaimLimits,
        bind: impl FnOnce(PgQuery) -> PgQuery,
    ) -> Result<Option<ClaimResponse>, StoreError> {
        self.waiter.start_claim();
        // The token is random, because a counter could repeat after a failover.
        let token = rand::random_range(1..1_i64 << 62);
        self.last_token = token;
        let full = self.is_safety_scan().await;
        let shared = Arc::clone(&self.shared);
        let sent = async {
            let mut pooled = self.connection(&shared, full).await?;
            let sent_at = Instant::now();
            let query = shared.for_encoding(bind(self.query(sql, token, batch, limits, full)))?;
            let response = timeout(pooled.deadline(), query.fetch_all(pooled.connection())).await;
            Ok((pooled.finish(response)?, sent_at))
        };
        let (rows, sent_at) = sent.await.inspect_err(|error| {
            // A conflict rolls the claim back cleanly. After any other error, the state of the database is
            // unknown, so scan from the beginning next time.
            if !matches!(error, StoreError::Conflict(_)) {
                self.cursor = ScanCursor::empty();
            }
        })?;
        let mut rows = rows.into_iter();
        let Some(outcome) = rows.next() else { return Ok(None) };
        if matches!(outcome.try_get("outcome"), Ok("Unknown")) {
            // The queue's row was deleted while the relay was running, for example by `TRUNCATE`.
            tracing::warn!(queue = self.policy.name, "queue is no longer registered; registering it again");
            shared.register_queues(&[&self.policy.name]).await?;
        }
        self.read_response(outcome, rows.collect(), full, sent_at).map(Some).map_err(store_error)
    }

    /// Acquires a connection, and resets the cursor if any connection has been lost since the last claim.
    ///
    /// The server may have crashed and lost delivery results that were not yet flushed to disk. The affected
    /// rows would then be unsettled again, and the old cursor would skip them.
    async fn connection(&mut self, shared: &Shared, full: bool) -> Result<PooledConnection, StoreError> {
        loop {
            if self.disconnects != shared.disconnects() {
                self.disconnects = shared.disconnects();
                self.cursor = ScanCursor::empty();
            }
            // A scan from the beginning can be slow. With the regular timeout, it might never succeed.
            let from_beginning = full || self.cursor.from == 0;
            let pooled = if from_beginning { &shared.slow } else { &shared.quick }.acquire().await?;
            if self.disconnects == shared.disconnects() {
                return Ok(pooled);
            }
        }
    }

    fn query(&self, sql: SqlStr, token: i64, batch: u32, limits: ClaimLimits, full: bool) -> PgQuery {
        let policy = &self.policy;
        let query = sqlx::query(sql)
            .bind(&policy.name)
            .bind(policy.ordering == Ordering::Key)
            .bind(policy.failed_blocks_key())
            .bind(token)
            .bind(&self.shared.relay)
            .bind(millis(policy.lease))
            .bind(if limits.prefers_new { READY_TURN } else { TURNS[self.turn] })
            .bind(row_count(batch))
            .bind(row_count(limits.rows))
            .bind(row_count(limits.rows_per_key))
            .bind(i64::try_from(policy.batch_bytes).unwrap_or(i64::MAX))
            .bind(full);
        self.cursor.bind_to(query)
    }

    /// Updates the cursor and the polling state from a claim's outcome row.
    fn read_response(
        &mut self,
        outcome: PgRow,
        other_rows: Vec<PgRow>,
        full: bool,
        sent_at: Instant,
    ) -> Result<ClaimResponse, sqlx::Error> {
        let number =
            |column| outcome.try_get::<Option<i64>, _>(column).map(|n| n.map(|n| n.max(0).cast_unsigned()));
        if let Some(cursor) = ScanCursor::read(&outcome)? {
            if full {
                self.record_scan(sent_at.elapsed());
            }
            self.cursor = cursor;
            self.shared.scan_starts.record(&self.policy.name, self.cursor.from);
        }
        if let Some(rows @ 1..) = number("missed")? {
            tracing::error!(
                queue = self.policy.name,
                rows,
                "safety scan found events that regular claims had missed"
            );
            metrics::counter!("outbox_scan_misses_total", "queue" => self.policy.name.clone())
                .increment(rows);
        }
        let outcome_name = outcome.try_get("outcome")?;
        let remainder = match (outcome_name, outcome.try_get("more")?) {
            ("Empty", _) | ("Rows" | "Held", Some(false)) => Remainder::Nothing,
            ("Rows" | "Held", None) => Remainder::Held,
            _ => Remainder::Claimable,
        };
        let next_due = number("next_due_us")?.map(Duration::from_micros);
        self.waiter.record_remainder(remainder == Remainder::Nothing, outcome_name == "Held", next_due);
        let limit_wait = number("limit_wait_us")?.map(Duration::from_micros);
        let nothing = match outcome_name {
            "Rows" => {
                self.turn = (self.turn + 1) % TURNS.len();
                None
            }
            "Empty" => {
                self.waiter.record_nothing();
                Some(Claimed::Empty { next_due })
            }
            "Busy" | "Declined" | "Unknown" => Some(Claimed::Busy),
            "Held" | "Limited" => {
                self.waiter.record_nothing();
                Some(Claimed::Held)
            }
            "Paused" => Some(Claimed::Paused),
            other => {
                return Err(decode_error(format!(
                    "the claim function returned an unexpected outcome: {other:?}"
                )));
            }
        };
        Ok(ClaimResponse {
            nothing,
            remainder,
            limit_wait,
            token: self.last_token,
            outcome,
            other_rows,
            sent_at,
        })
    }

    /// Returns whether the next claim should ignore the cursor and scan from the first row.
    ///
    /// In an ordered queue, a scan from the first row would hold the queue lock and delay all other claims. A
    /// background task therefore first checks, without the lock, whether the cursor has skipped any rows.
    async fn is_safety_scan(&mut self) -> bool {
        if let Some(result) = self.look_back_task.take_if(|task| task.is_finished()) {
            let result = match result.await {
                Ok(Ok(result)) => result,
                Ok(Err(error)) => {
                    self.record_scan_failure(&error);
                    return false;
                }
                Err(_) => return false,
            };
            if !result.found {
                self.record_scan(result.elapsed);
            }
            return result.found;
        }
        let is_due = self.safety_scan.is_due() && self.look_back_task.is_none();
        if !is_due || self.policy.ordering == Ordering::None || self.cursor.from == 0 {
            return is_due;
        }
        let (shared, queue) = (Arc::clone(&self.shared), self.policy.name.clone());
        let (from, due_from) = (self.cursor.from, self.cursor.due_from.clone());
        self.look_back_task = Some(tokio::spawn(look_back(shared, queue, from, due_from)));
        false
    }

    /// Reschedules a failed safety scan. The first failure is logged, because any missed rows stay
    /// undelivered until a scan succeeds.
    fn record_scan_failure(&mut self, error: &StoreError) {
        self.safety_scan.restart_after_failure();
        if !std::mem::replace(&mut self.scan_failure_logged, true) {
            tracing::warn!(
                queue = self.policy.name,
                %error,
                "safety scan failed; retrying at the next interval"
            );
        }
    }

    fn record_scan(&mut self, elapsed: Duration) {
        self.scan_failure_logged = false;
        self.safety_scan.restart_after_scan(elapsed);
        metrics::counter!("outbox_safety_scans_total", "queue" => self.policy.name.clone()).increment(1);
    }

    /// Runs the statements that claim events. Returns `None` if a periodic claim has left the queue to another relay.
    async fn claim_events(&mut self, limits: ClaimLimits) -> Result<Option<ClaimResponse>, StoreError> {
        let shared = Arc::clone(&self.shared);
        let Statements { claim, claim_periodic, claim_few_events, claim_few_events_periodic, .. } =
            &shared.statements;
        let mut previous_id = self.transaction_id.take().filter(|_| self.waiter.is_periodic_claim());
        let tries_shortcut = self.policy.ordering == Ordering::Key
            && self.waiter.expects_only_new_rows()
            && self.can_try_shortcut();
        // Only the first statement can be periodic, because a second would mistake its lock for another relay's claim.
        let mut run = async |claimer: &mut Self, regular: &SqlStr, periodic: &SqlStr| {
            let batch = claimer.policy.batch;
            let Some(id) = previous_id.take() else {
                return claimer.run(regular.clone(), batch, limits, |query| query).await;
            };
            let light_load = i64::from(limits.light_load());
            claimer.run(periodic.clone(), batch, limits, |query| query.bind(id).bind(light_load)).await
        };
        if tries_shortcut {
            let Some(response) = run(self, claim_few_events, claim_few_events_periodic).await? else {
                return Ok(None);
            };
            self.backoff.record_shortcut(response.is_declined());
            if !response.is_declined() {
                return Ok(Some(response));
            }
        }
        self.backoff.record_fallback();
        run(self, claim, claim_periodic).await
    }

    /// Completes a claim that has returned rows, and reads its events unless the response has them.
    async fn read_claim(
        &mut self,
        response: ClaimResponse,
        limits: ClaimLimits,
    ) -> Result<Claimed, StoreError> {
        let ClaimResponse { remainder, token, ref outcome, sent_at, .. } = response;
        let count = outcome.try_get::<i32, _>("row_count").map_err(store_error)? as usize;
        let more = remainder == Remainder::Claimable;
        self.waiter.record_events(count, more, sent_at.into());
        if limits.is_saturated {
            // Another relay may be able to send new events at once.
            self.waiter.disarm();
        }
        let claimed_at = wire::time_at(outcome, "made_at").map_err(store_error)?;
        let block_from = outcome.try_get("next_block_from").map_err(store_error)?;
        let (included, ordering) = (response.events(), self.policy.ordering);
        let events = if included.is_empty() {
            let read = read_claim::events(&self.shared, &self.policy, token, count, outcome);
            let Some(rows) = read.await? else { return Ok(Claimed::Busy) };
            decode_events(rows, ordering)
        } else {
            decode_events(included, ordering)
        };
        let mut events = events.map_err(store_error)?;
        if !self.shared.quick.is_utf8() {
            events.iter_mut().for_each(reject_escaped);
        }
        Ok(Claimed::Rows(Claim { token, events, claimed_at, sent_at, more, block_from }))
    }
}

#[async_trait]
impl Claimer for PostgresClaimer {
    async fn claim(&mut self, limits: ClaimLimits) -> Result<ClaimOutcome, StoreError> {
        if self.waiter.take_known_empty()
            && self.disconnects == self.shared.disconnects()
            && !self.safety_scan.is_due()
        {
            return Ok(ClaimOutcome::new(Claimed::Empty { next_due: None }));
        }
        let Some(response) = self.claim_events(limits).await? else {
            self.waiter.restart_interval();
            return Ok(ClaimOutcome {
                is_contended: self.waiter.try_yield(),
                ..ClaimOutcome::new(Claimed::Busy)
            });
        };
        self.transaction_id = response.outcome.try_get("transaction_id").map_err(store_error)?;
        let is_contended: bool = response.outcome.try_get("is_contended").map_err(store_error)?;
        let is_contended = is_contended && self.waiter.try_yield();
        let ClaimResponse { remainder, limit_wait, .. } = response;
        let claimed = match response.nothing {
            Some(reason) => reason,
            None => self.read_claim(response, limits).await?,
        };
        Ok(ClaimOutcome { claimed, remainder, limit_wait, is_contended })
    }

    async fn wait(&mut self, at_most: Duration) {
        self.waiter.wait(at_most, &self.cursor).await;
    }

    async fn linger(&mut self, interval: Duration) {
        self.waiter.linger(interval, &self.cursor).await;
    }

    fn hears_settles(&self) -> bool {
        false
    }
}

/// Converts a row limit to an argument that the claim functions can multiply without overflow.
fn row_count(rows: u32) -> i32 {
    i32::try_from(rows.max(1)).unwrap_or(i32::MAX).min(i32::MAX / 64)
}

/// The result of checking whether the scan cursor has skipped any claimable rows.
struct LookBackResult {
    found: bool,
    elapsed: Duration,
}

async fn look_back(
    shared: Arc<Shared>,
    queue: String,
    from: i64,
    due_from: Timestamp,
) -> Result<LookBackResult, StoreError> {
    let query = sqlx::query(shared.statements.look_back.clone()).bind(queue).bind(from).bind(due_from);
    let mut pooled = shared.slow.acquire().await?;
    // Start timing only now, because connecting can take longer than the scan.
    let started_at = Instant::now();
    let response = timeout(pooled.deadline(), query.fetch_all(pooled.connection())).await;
    let rows = pooled.finish(response)?;
    let found = rows.first().is_some_and(|row| row.try_get(0).unwrap_or(false));
    Ok(LookBackResult { found, elapsed: started_at.elapsed() })
}

fn decode_events(rows: Vec<impl Borrow<PgRow>>, ordering: Ordering) -> Result<Vec<Event>, sqlx::Error> {
    // Each row is freed as soon as it is decoded, so that the payloads are not held twice.
    let mut events = rows.into_iter().map(|row| read_event(row.borrow())).collect::<Result<Vec<_>, _>>()?;
    // Sort on the client, because sorting on the server would copy every payload again.
    let has_priorities = ordering == Ordering::None;
    events
        .sort_unstable_by_key(|(priority, event)| (Reverse(has_priorities.then_some(*priority)), event.seq));
    Ok(events.into_iter().map(|(_, event)| event).collect())
}
