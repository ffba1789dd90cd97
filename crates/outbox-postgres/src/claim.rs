use std::cmp::Reverse;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::TryStreamExt;
use outbox_store::{Claim, Claimed, Claimer, Ordering, QueuePolicy, StoreError};
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::query::Query;
use sqlx::{PgConnection, Postgres, Row};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::encoding::reject_escaped;
use crate::event::read_event;
use crate::idle_poller::Resting;
use crate::pool::Taken;
use crate::shared::Inner;
use crate::wake_up::{Armed, Sleeper};
use crate::wire::{self, Seqs, Timestamp, Timestamps, Xids, millis};

/// At most one part in this many of the time goes into scans from the beginning.
const SAFETY_SCAN_SHARE: u32 = 100;

/// An idle claimer looks for new rows after this time, and then twice as late each time,
const SHORTEST_PAUSE: Duration = Duration::from_millis(1);

/// until the pauses are this long.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// When the next pause would be this long, it asks to be woken instead.
const SLEEP_FROM: Duration = Duration::from_millis(8);

/// While another relay sleeps on the queue, and so is woken, this one asks for its place after this time at random: it may
/// have gone.
const ANOTHER_TRY: std::ops::Range<Duration> = Duration::from_secs(4)..Duration::from_secs(8);

/// Claims with rows in a row, nothing empty in between, after which producers need not notify any more.
const AWAKE_AFTER: u32 = 3;

/// Where the next scan starts, as the last claim said: two places, and the transactions that may still commit rows
/// before them; and where the blocked keys begin.
#[derive(Clone)]
pub(crate) struct Memory {
    pub(crate) from: i64,
    block_from: i64,
    pub(crate) due_from: Timestamp,
    pub(crate) watch: Xids,
    pub(crate) watch_from: Seqs,
    pub(crate) watch_due_from: Timestamps,
    /// About how many rows the next scan meets first that cannot go: in flight, or of a key that has just been blocked.
    held_rows: i64,
    /// When the server had started.
    pub(crate) server_started: Timestamp,
    /// The file that held the table.
    pub(crate) table_file: i64,
}

impl Memory {
    fn empty() -> Self {
        Self {
            from: 0,
            block_from: 0,
            due_from: Timestamp::minus_infinity(),
            watch: Xids::empty(),
            watch_from: Seqs::empty(),
            watch_due_from: Timestamps::empty(),
            held_rows: 0,
            server_started: Timestamp::minus_infinity(),
            table_file: 0,
        }
    }

    /// What the claim says of its next start; `None` when it leaves the memory as it is (Busy, Paused).
    fn read(outcome: &PgRow) -> Result<Option<Self>, sqlx::Error> {
        let Some(from) = outcome.try_get::<Option<i64>, _>("next_from")? else {
            return Ok(None);
        };
        Ok(Some(Self {
            from,
            block_from: outcome.try_get::<Option<i64>, _>("next_block_from")?.unwrap_or(0),
            due_from: outcome.try_get_unchecked("next_due_from")?,
            watch: outcome.try_get_unchecked("next_watch")?,
            watch_from: outcome.try_get_unchecked("next_watch_from")?,
            watch_due_from: outcome.try_get_unchecked("next_watch_due_from")?,
            held_rows: outcome.try_get::<Option<i64>, _>("held_rows")?.unwrap_or(0),
            server_started: outcome.try_get_unchecked("server_started")?,
            table_file: outcome.try_get("table_file")?,
        }))
    }
}

/// Claims of one queue, and the memory of where its scans start.
pub(crate) struct PostgresClaimer {
    inner: Arc<Inner>,
    policy: Arc<QueuePolicy>,
    memory: Memory,
    /// How often connections had been lost when the memory began.
    losses: u64,
    safety_scan_at: Instant,
    /// A look for rows before the scan's start, on its way.
    looking_back: Option<JoinHandle<Result<LookedBack, StoreError>>>,
    /// The last look failed, and that was said.
    scans_fail: bool,
    /// How long the next wait takes when nobody wakes it.
    pause: Duration,
    /// Claims with rows since the last empty one.
    busy_claims: u32,
    /// `None` where rows are only found by polling.
    sleeper: Option<Sleeper>,
    /// Until when another relay is expected to sleep on the queue.
    another_sleeps: Option<Instant>,
    /// Since the last claim, which found nothing.
    resting: Option<Arc<Resting>>,
    /// The last wait ended without a sign of rows.
    rested: bool,
}

/// An answer to a claim, read but not yet judged.
struct Answer {
    outcome: String,
    memory: Option<Memory>,
    next_due: Option<Duration>,
    missed: i64,
    took: Duration,
    claim: Option<Claim>,
}

impl PostgresClaimer {
    pub(crate) fn new(inner: Arc<Inner>, policy: Arc<QueuePolicy>) -> Self {
        let sleeper = inner.wake_up.as_ref().map(|wake_up| Sleeper::new(Arc::clone(wake_up), &policy.name));
        Self {
            inner,
            policy,
            memory: Memory::empty(),
            losses: 0,
            safety_scan_at: Instant::now(),
            looking_back: None,
            scans_fail: false,
            pause: SHORTEST_PAUSE,
            busy_claims: 0,
            sleeper,
            another_sleeps: None,
            resting: None,
            rested: false,
        }
    }

    async fn ask(&mut self, full: bool) -> Result<Answer, StoreError> {
        let inner = Arc::clone(&self.inner);
        let mut taken = self.connection(&inner, full).await?;
        // Drawn at random: a counter can repeat after a failover.
        let token = i64::try_from(rand::random::<u64>() >> 1).unwrap_or(1);
        let sent_at = Instant::now();
        let query = inner.for_encoding(self.query(token, full))?;
        let answer = timeout(taken.deadline(), read_answer(query, taken.connection(), token, sent_at)).await;
        let mut answer = taken.answered(answer)?;
        if let Some(claim) = answer.claim.as_mut().filter(|_| !inner.quick.is_utf8()) {
            claim.events.iter_mut().for_each(reject_escaped);
        }
        Ok(answer)
    }

    /// A connection under which the memory holds. A server that has crashed since may have undone settles that were not
    /// flushed yet, and so put rows back below the place where the next scan would start.
    async fn connection<'a>(&mut self, inner: &'a Inner, full: bool) -> Result<Taken<'a>, StoreError> {
        loop {
            if self.losses != inner.losses() {
                self.losses = inner.losses();
                self.memory = Memory::empty();
            }
            // A scan from far back may take long: with the usual timeout it could fail forever.
            let from_far_back = full || self.memory.from == 0;
            let taken = if from_far_back { &inner.slow } else { &inner.quick }.take().await?;
            if self.losses == inner.losses() {
                return Ok(taken);
            }
        }
    }

    /// How many ready rows to look at first: a batch beyond what is in flight where the scan starts.
    fn window(&self, batch: i32) -> i32 {
        i32::try_from(self.memory.held_rows.saturating_add(batch.into())).unwrap_or(i32::MAX)
    }

    fn query(&self, token: i64, full: bool) -> Query<'_, Postgres, PgArguments> {
        let policy = &self.policy;
        let statements = &self.inner.statements;
        let sql = match policy.ordering {
            Ordering::Key => &statements.claim,
            Ordering::None => &statements.claim_unordered,
        };
        let batch = i32::try_from(policy.batch.max(1)).unwrap_or(i32::MAX / 64).min(i32::MAX / 64);
        let query = sqlx::query(sql.clone())
            .bind(&policy.name)
            .bind(token)
            .bind(&self.inner.relay)
            .bind(millis(policy.lease))
            .bind(batch)
            .bind(i64::try_from(policy.batch_bytes).unwrap_or(i64::MAX))
            .bind(full)
            .bind(self.memory.from)
            .bind(&self.memory.due_from)
            .bind(&self.memory.watch)
            .bind(&self.memory.watch_from)
            .bind(&self.memory.watch_due_from);
        match policy.ordering {
            Ordering::Key => {
                query.bind(self.memory.block_from).bind(policy.failed_blocks_key()).bind(self.window(batch))
            }
            Ordering::None => query,
        }
        .bind(&self.memory.server_started)
        .bind(self.memory.table_file)
    }

    fn judge(&mut self, answer: Answer, full: bool) -> Result<Claimed, StoreError> {
        if answer.memory.is_some() && full {
            self.scanned(answer.took);
        }
        if let Some(memory) = answer.memory {
            self.memory = memory;
            self.inner.starts.note(&self.policy.name, self.memory.from);
        }
        if answer.missed > 0 {
            let rows = u64::try_from(answer.missed).unwrap_or(0);
            tracing::error!(
                queue = self.policy.name,
                rows,
                "rows below the scan's start: only the safety scan found them"
            );
            metrics::counter!("outbox_scan_misses_total", "queue" => self.policy.name.clone())
                .increment(rows);
        }
        match (answer.outcome.as_str(), answer.claim) {
            ("Rows", Some(claim)) => {
                self.stay_awake();
                Ok(Claimed::Rows(claim))
            }
            ("Empty", _) => {
                self.busy_claims = 0;
                Ok(Claimed::Empty { next_due: answer.next_due })
            }
            ("Busy", _) => Ok(Claimed::Busy),
            ("Held", _) => Ok(Claimed::Held),
            ("Paused", _) => Ok(Claimed::Paused),
            (other, _) => Err(StoreError::Failed(format!("a claim answered {other:?}").into())),
        }
    }

    /// Whether this claim is to look from the first row on, whatever the memory says. In an ordered queue all other
    /// claims would wait for it, so a look without the queue's lock comes first.
    async fn is_safety_scan(&mut self) -> bool {
        if let Some(looked) = self.looking_back.take_if(|looking| looking.is_finished()) {
            let looked = match looked.await {
                Ok(Ok(looked)) => looked,
                Ok(Err(error)) => {
                    self.not_scanned(&error);
                    return false;
                }
                Err(_) => return false,
            };
            if !looked.found {
                self.scanned(looked.took);
            }
            return looked.found;
        }
        let is_due = self.safety_scan_is_due() && self.looking_back.is_none();
        if !is_due || self.policy.ordering == Ordering::None || self.memory.from == 0 {
            return is_due;
        }
        let (inner, queue) = (Arc::clone(&self.inner), self.policy.name.clone());
        let (from, due_from) = (self.memory.from, self.memory.due_from.clone());
        self.looking_back = Some(tokio::spawn(look_back(inner, queue, from, due_from)));
        false
    }

    fn safety_scan_is_due(&self) -> bool {
        Instant::now() >= self.safety_scan_at
    }

    /// What only such a scan finds stays where it is: somebody must know.
    fn not_scanned(&mut self, error: &StoreError) {
        self.safety_scan_at = Instant::now() + self.inner.safety_scan;
        if !std::mem::replace(&mut self.scans_fail, true) {
            tracing::warn!(queue = self.policy.name, %error, "no safety scan is possible; it is tried again each time it is due");
        }
    }

    fn scanned(&mut self, took: Duration) {
        self.scans_fail = false;
        self.safety_scan_at = Instant::now() + self.inner.safety_scan.max(took * SAFETY_SCAN_SHARE);
        metrics::counter!("outbox_safety_scans_total", "queue" => self.policy.name.clone()).increment(1);
    }

    /// There is work. When it goes on, notifications would only cost the producers.
    fn stay_awake(&mut self) {
        self.pause = SHORTEST_PAUSE;
        self.busy_claims = self.busy_claims.saturating_add(1);
        if self.busy_claims >= AWAKE_AFTER
            && let Some(sleeper) = &self.sleeper
        {
            sleeper.disarm();
        }
    }
}

#[async_trait]
impl Claimer for PostgresClaimer {
    async fn claim(&mut self) -> Result<Claimed, StoreError> {
        if std::mem::take(&mut self.rested)
            && self.losses == self.inner.losses()
            && !self.safety_scan_is_due()
        {
            return Ok(Claimed::Empty { next_due: None });
        }
        self.resting = None;
        let full = self.is_safety_scan().await;
        match self.ask(full).await {
            Ok(answer) if answer.outcome == "Unknown" => {
                // Somebody has emptied the tables under the relay.
                tracing::warn!(
                    queue = self.policy.name,
                    "the queue was not registered any more; it is again"
                );
                self.inner.register_queues(&[&self.policy.name]).await.map(|()| Claimed::Busy)
            }
            Ok(answer) => self.judge(answer, full),
            Err(error) => {
                // Whatever has happened meanwhile, the next scan will see it. After a conflict nothing has.
                if !matches!(error, StoreError::Conflict(_)) {
                    self.memory = Memory::empty();
                }
                Err(error)
            }
        }
    }

    async fn wait(&mut self, at_most: Duration) {
        self.rested = false;
        if self.pause >= SLEEP_FROM {
            match self.fall_asleep(at_most).await {
                // The claim after this one is the last look before the sleep.
                Asleep::JustNow => return,
                Asleep::Yes => return self.rest(at_most).await,
                Asleep::No => {}
            }
        }
        tokio::time::sleep(self.pause.min(at_most)).await;
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
    }
}

/// Whether a claimer may stop to claim until it is woken.
enum Asleep {
    Yes,
    /// Producers notify from now on, but did not before.
    JustNow,
    /// A transaction that does not notify is open, or there is no connection for notifications.
    No,
}

impl PostgresClaimer {
    async fn fall_asleep(&mut self, at_most: Duration) -> Asleep {
        let Some(sleeper) = &self.sleeper else { return Asleep::Yes };
        if sleeper.is_armed() || self.another_sleeps.is_some_and(|until| Instant::now() < until) {
            return Asleep::Yes;
        }
        self.another_sleeps = None;
        match timeout(at_most, sleeper.arm()).await {
            Ok(Armed::Yes) => Asleep::JustNow,
            Ok(Armed::Another) => {
                self.another_sleeps = Some(Instant::now() + rand::random_range(ANOTHER_TRY));
                Asleep::Yes
            }
            Ok(Armed::No) | Err(_) => Asleep::No,
        }
    }

    /// Until there may be rows, after `at_most` at the latest.
    async fn rest(&mut self, at_most: Duration) {
        let resting = self
            .resting
            .get_or_insert_with(|| self.inner.rest(Resting::new(&self.policy.name, self.memory.clone())));
        let woken = async {
            match &self.sleeper {
                Some(sleeper) => sleeper.woken().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = woken => {}
            () = resting.rows() => {}
            () = tokio::time::sleep(at_most) => self.rested = resting.is_empty(),
        }
    }
}

/// What a look for rows before the scan's start came to.
struct LookedBack {
    found: bool,
    took: Duration,
}

async fn look_back(
    inner: Arc<Inner>,
    queue: String,
    from: i64,
    due_from: Timestamp,
) -> Result<LookedBack, StoreError> {
    let query = sqlx::query(inner.statements.look_back.clone()).bind(queue).bind(from).bind(due_from);
    let mut taken = inner.slow.take().await?;
    // Not before: to connect may take longer than to look.
    let begun = Instant::now();
    let answer = timeout(taken.deadline(), query.fetch_all(taken.connection())).await;
    let rows = taken.answered(answer)?;
    let found = rows.first().is_some_and(|row| row.try_get(0).unwrap_or(false));
    Ok(LookedBack { found, took: begun.elapsed() })
}

async fn read_answer(
    query: Query<'_, Postgres, PgArguments>,
    connection: &mut PgConnection,
    token: i64,
    sent_at: Instant,
) -> Result<Answer, sqlx::Error> {
    let mut rows = query.fetch(connection);
    let first = rows.try_next().await?.ok_or(sqlx::Error::RowNotFound)?;
    let mut answer = Answer {
        outcome: first.try_get("outcome")?,
        memory: Memory::read(&first)?,
        next_due: first
            .try_get::<Option<i64>, _>("next_due_us")?
            .map(|micros| Duration::from_micros(u64::try_from(micros).unwrap_or(0))),
        missed: first.try_get::<Option<i64>, _>("missed")?.unwrap_or(0),
        took: Duration::ZERO,
        claim: None,
    };
    let mut events = Vec::new();
    while let Some(row) = rows.try_next().await? {
        events.push(read_event(&row)?);
    }
    if !events.is_empty() {
        // Sorted here: the server would copy every payload once more.
        events.sort_unstable_by_key(|(priority, event)| (Reverse(*priority), event.seq));
        answer.claim = Some(Claim {
            token,
            events: events.into_iter().map(|(_, event)| event).collect(),
            claimed_at: wire::time_at(&first, "made_at")?,
            sent_at,
            more: first.try_get::<Option<bool>, _>("more")?.unwrap_or(false),
            block_from: first.try_get::<Option<i64>, _>("next_block_from")?.unwrap_or(0),
        });
    }
    answer.took = sent_at.elapsed();
    Ok(answer)
}
