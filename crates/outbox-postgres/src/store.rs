use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::{
    AdminStore, Change, Claim, Claimer, FailedEvent, MAX_RETRIES_EXCEEDED, OrphansFrom, QueueAlarm,
    QueuePolicy, QueueStats, ReadAgain, SINK_IS_DOWN, SchemaState, Selection, Settled, Store, StoreError,
    Swept, SweptRow, Verdict, WalCheckpoint,
};
use sqlx::postgres::PgRow;
use sqlx::{Connection, Row};
use tokio::time::timeout;
use uuid::Uuid;

use crate::admin::dead_letters::selection_arguments;
use crate::claim::PostgresClaimer;
use crate::diagnostics;
use crate::idle_poller::Watch;
use crate::migrations::{self, Migrator};
use crate::options::PostgresOptions;
use crate::pool::Pool;
use crate::server::Server;
use crate::shared::{Inner, ScanStarts};
use crate::sql::{Schema, Statements};
use crate::wake_up::Waker;
use crate::wire::{big_count, count, millis, read, time_at};

/// Long work gets this many times the usual timeout.
const SLOW_TIMEOUT_FACTOR: u32 = 10;

/// Connections for long work, besides the usual ones.
const SLOW_CONNECTIONS: u32 = 2;

/// Statistics count up to this many rows of each kind in a queue: with 200,000 rows to look at they took seconds.
const COUNT_LIMIT: i64 = 10_000;

/// Rows read at once in a look for orphans: a tenth of a second.
const ORPHAN_BATCH_SIZE: i32 = 10_000;

/// The outbox on PostgreSQL 13 or newer.
///
/// Counts in [`Store::stats`] stop at 10,000 of each kind; the ready rows beyond them are estimated from the seqs.
pub struct PostgresStore {
    pub(crate) inner: Arc<Inner>,
    migrator: Migrator,
}

impl PostgresStore {
    /// Opens a first connection, to learn whether the server is there and usable. The tables may still be missing.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] when the server cannot be reached or refuses, [`StoreError::Unfit`] when it is too old,
    /// has another default isolation than READ COMMITTED, or the schema's name cannot be used.
    pub async fn connect(options: PostgresOptions) -> Result<Self, StoreError> {
        let store = Self::new(options)?;
        store.ping().await?;
        Ok(store)
    }

    /// Opens no connection yet: for a relay that shows how it is doing while it waits for its database.
    ///
    /// # Errors
    /// [`StoreError::Unfit`] when the schema's name cannot be used.
    pub fn new(options: PostgresOptions) -> Result<Self, StoreError> {
        Self::build(options, None)
    }

    /// The same with a URL that may change: when the server refuses the login, `url` is asked for it again, and if it says a
    /// new one the connection is tried once more with that.
    ///
    /// # Errors
    /// [`StoreError::Unfit`] when the schema's name cannot be used.
    pub fn renewing(
        options: PostgresOptions,
        url: impl Fn() -> Result<String, String> + Send + Sync + 'static,
    ) -> Result<Self, StoreError> {
        Self::build(options, Some(Arc::new(url)))
    }

    fn build(options: PostgresOptions, url: Option<ReadAgain>) -> Result<Self, StoreError> {
        let schema = Schema::new(&options.schema)?;
        let quick_timeout = options.statement_timeout;
        let slow_timeout = quick_timeout * SLOW_TIMEOUT_FACTOR;
        let statements = Statements::new(&schema);
        let server = Arc::new(Server::new(options.clone(), url));
        let wake_up = (options.wake_up && !options.behind_pooler).then(|| {
            let (lock, unlock) = (statements.wake_up_lock.clone(), statements.wake_up_unlock.clone());
            Arc::new(Waker::new(Arc::clone(&server), lock, unlock))
        });
        let migrator = Migrator::new(Arc::clone(&server), schema.clone(), slow_timeout);
        let inner = Inner {
            statements,
            wake_up,
            quick: Pool::new(Arc::clone(&server), options.max_connections, quick_timeout),
            slow: Pool::new(server, SLOW_CONNECTIONS, slow_timeout).probed(),
            relay: options.relay,
            safety_scan: options.safety_scan,
            watch: Watch::default(),
            scan_starts: ScanStarts::default(),
            schema,
        };
        Ok(Self { inner: Arc::new(inner), migrator })
    }
}

#[async_trait]
impl Store for PostgresStore {
    async fn schema_state(&self) -> Result<SchemaState, StoreError> {
        let inner = &self.inner;
        let mut pooled = inner.quick.acquire().await?;
        let state = migrations::state(pooled.connection(), &inner.schema);
        let response = timeout(inner.quick.deadline(), state).await;
        pooled.finish(response)
    }

    /// Dropping the future cancels the running statement, and [`Store::close`] waits for that.
    async fn migrate(&self) -> Result<Vec<i64>, StoreError> {
        self.migrator.migrate().await
    }

    async fn register_queues(&self, queues: &[&str]) -> Result<(), StoreError> {
        self.inner.register_queues(queues).await
    }

    fn claimer(&self, policy: Arc<QueuePolicy>) -> Box<dyn Claimer> {
        Box::new(PostgresClaimer::new(Arc::clone(&self.inner), policy))
    }

    async fn settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        verdicts: &[Verdict],
    ) -> Result<Settled, StoreError> {
        self.inner.settle(policy, claim, verdicts).await
    }

    async fn split(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        apart: &[bool],
    ) -> Result<Option<(Claim, Claim)>, StoreError> {
        self.inner.split(policy, claim, apart).await
    }

    async fn sweep(&self, policy: &QueuePolicy) -> Result<Option<Swept>, StoreError> {
        let inner = &self.inner;
        let query = inner
            .query(&inner.statements.sweep)
            .bind(&policy.name)
            .bind(policy.failed_blocks_key())
            .bind(i32::try_from(policy.max_retries).unwrap_or(i32::MAX))
            .bind(MAX_RETRIES_EXCEEDED);
        let rows = inner.rows(&inner.slow, query).await?;
        Ok(read(&rows, read_swept)?.pop())
    }

    async fn recover_orphans(&self, policy: &QueuePolicy) -> Result<u64, StoreError> {
        outbox_store::recover_in_parts(self, policy).await
    }

    async fn recover_some_orphans(
        &self,
        policy: &QueuePolicy,
        from: &OrphansFrom,
    ) -> Result<(u64, Option<OrphansFrom>), StoreError> {
        let inner = &self.inner;
        let query = inner
            .query(&inner.statements.recover_orphans)
            .bind(&policy.name)
            .bind(millis(policy.lease))
            .bind(policy.failed_blocks_key())
            .bind(from.step)
            .bind(&from.aggregate_type)
            .bind(&from.aggregate_id)
            .bind(from.seq)
            .bind(ORPHAN_BATCH_SIZE);
        let rows = inner.rows(&inner.slow, query).await?;
        Ok(read(&rows, read_orphans)?.pop().unwrap_or_default())
    }

    async fn purge(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError> {
        let inner = &self.inner;
        let query = inner
            .query(&inner.statements.purge)
            .bind(&policy.name)
            .bind(millis(policy.keep_for))
            .bind(policy.failed_keep_for.map(millis))
            .bind(i32::try_from(limit).unwrap_or(i32::MAX));
        inner.count(&inner.slow, query).await
    }

    async fn checkpoint(&self) -> Result<Option<WalCheckpoint>, StoreError> {
        Ok(None)
    }

    async fn stats(&self) -> Result<Vec<QueueStats>, StoreError> {
        let inner = &self.inner;
        // A look now and then is enough to tell an empty outbox from one that the role cannot see.
        diagnostics::require_visible_tables(inner).await?;
        let (queues, starts) = inner.scan_starts.recent();
        let query = inner.query(&inner.statements.stats).bind(COUNT_LIMIT).bind(queues).bind(starts);
        let rows = inner.rows(&inner.slow, query).await?;
        read(&rows, read_stats)
    }

    async fn set_paused(&self, queue: &str, paused: bool) -> Result<(), StoreError> {
        let inner = &self.inner;
        let query = inner.query(&inner.statements.set_paused).bind(queue).bind(paused);
        inner.rows(&inner.slow, query).await.map(|_| ())
    }

    async fn failed(&self, selection: &Selection, limit: u32) -> Result<Vec<FailedEvent>, StoreError> {
        let inner = &self.inner;
        let (ids, queue) = selection_arguments(selection);
        let query = inner.query(&inner.statements.failed).bind(ids).bind(queue).bind(i64::from(limit));
        read(&inner.rows(&inner.slow, query).await?, read_failed)
    }

    async fn retry_failed(&self, selection: &Selection) -> Result<u64, StoreError> {
        self.inner.change_failed(selection, &Change::Retry).await
    }

    async fn discard_failed(&self, selection: &Selection) -> Result<u64, StoreError> {
        self.inner.change_failed(selection, &Change::Discard).await
    }

    async fn flaws(&self) -> Result<Vec<String>, StoreError> {
        let mut found = diagnostics::missing_privileges(&self.inner).await?;
        if found.is_empty() && matches!(self.schema_state().await?, SchemaState::Current { .. }) {
            found = diagnostics::schema_problems(&self.inner).await?;
        }
        Ok(found)
    }

    async fn alarms(&self, overdue: Duration) -> Result<Vec<QueueAlarm>, StoreError> {
        let inner = &self.inner;
        let query = inner.query(&inner.statements.alarms).bind(millis(overdue)).bind(SINK_IS_DOWN);
        read(&inner.rows(&inner.slow, query).await?, read_alarm)
    }

    fn operate(&self) -> Option<&dyn AdminStore> {
        Some(self)
    }

    async fn ping(&self) -> Result<(), StoreError> {
        let mut pooled = self.inner.quick.acquire().await?;
        let response = timeout(self.inner.quick.deadline(), pooled.connection().ping()).await;
        pooled.finish(response)
    }

    fn longest_call(&self) -> Duration {
        self.inner.slow.longest_call()
    }

    async fn close(&self) {
        self.migrator.close().await;
        self.inner.quick.close().await;
        self.inner.slow.close().await;
    }
}

fn read_swept(row: &PgRow) -> Result<Swept, sqlx::Error> {
    let failed = match row.try_get::<Option<Uuid>, _>("failed_id")? {
        Some(id) => Some(SweptRow {
            id,
            event_type: row.try_get("failed_event_type")?,
            lost_count: count(row, "failed_lost_count")?,
        }),
        None => None,
    };
    Ok(Swept {
        token: row.try_get("swept_token")?,
        relay: row.try_get("swept_relay")?,
        recovered: big_count(row, "recovered")?,
        event_types: row.try_get("event_types")?,
        most_lost: count(row, "most_lost")?,
        failed,
    })
}

/// How many a part has recovered, and where the next one begins.
fn read_orphans(row: &PgRow) -> Result<(u64, Option<OrphansFrom>), sqlx::Error> {
    let next = match row.try_get("next_step")? {
        Some(step) => Some(OrphansFrom {
            step,
            aggregate_type: row.try_get("next_type")?,
            aggregate_id: row.try_get("next_id")?,
            seq: row.try_get("next_seq")?,
        }),
        None => None,
    };
    Ok((big_count(row, "recovered")?, next))
}

fn read_alarm(row: &PgRow) -> Result<QueueAlarm, sqlx::Error> {
    let mut alarm = QueueAlarm::of(row.try_get::<String, _>("queue")?);
    alarm.snoozed = big_count(row, "snoozed")?;
    alarm.reason = row.try_get("reason")?;
    alarm.expired_claims = big_count(row, "expired")?;
    Ok(alarm)
}

fn read_stats(row: &PgRow) -> Result<QueueStats, sqlx::Error> {
    let oldest: Option<f64> = row.try_get("oldest")?;
    Ok(QueueStats {
        queue: row.try_get("queue")?,
        pending: big_count(row, "pending")?,
        processing: big_count(row, "processing")?,
        failed: big_count(row, "failed")?,
        blocked_keys: big_count(row, "blocked_keys")?,
        // A created_at in the future is somebody else's clock: no age.
        oldest_pending_age: oldest.map(|seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default()),
        last_seq: row.try_get("last_seq")?,
        paused: row.try_get("paused")?,
    })
}

fn read_failed(row: &PgRow) -> Result<FailedEvent, sqlx::Error> {
    Ok(FailedEvent {
        id: row.try_get("id")?,
        seq: row.try_get("seq")?,
        queue: row.try_get("queue")?,
        aggregate_type: row.try_get("aggregate_type")?,
        aggregate_id: row.try_get("aggregate_id")?,
        event_type: row.try_get("event_type")?,
        retry_count: count(row, "retry_count")?,
        lost_count: count(row, "lost_count")?,
        last_error: row.try_get("last_error")?,
        failed_at: time_at(row, "failed_at")?,
    })
}
