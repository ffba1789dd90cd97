//! Implements the store traits for [`SqliteStore`] by running each operation on the read or write connection.

mod admin_store;
mod adoption_store;
mod interrupt;
mod maintenance;
mod routing_store;
mod schedule_store;
mod source_store;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::adoption::AdoptionStore;
use outbox_store::jobs::{
    FinishedJob, JobClaimer, JobQueue, JobReport, JobStore, JobToken, PolicyChange, Reply,
};
use outbox_store::limits::QueueLimits;
use outbox_store::lines::LineId;
use outbox_store::routing::RoutingStore;
use outbox_store::schedules::ScheduleStore;
use outbox_store::sources::SourceStore;
use outbox_store::{
    AdminStore, Claim, Claimer, HEADLESS_KEYS, JobPolicy, OrphansFrom, PurgeBatch, PurgeCursor, QueuePolicy,
    QueueStats, SchemaState, Settled, Store, StoreError, Swept, Verdict, WalCheckpoint,
};
use rusqlite::{Connection, Transaction};
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::claim::SqliteClaimer;
use crate::claim::runner::ClaimRunner;
use crate::error::Error;
use crate::file_identity::FileIdentity;
use crate::jobs::claim::SqliteJobClaimer;
use crate::options::SqliteOptions;
use crate::settle::RowVerdict;
use crate::shared::Shared;
use crate::watch::Watcher;
use crate::writer::{Writer, retry_while_busy, spawn};
use crate::{checkpoint, connection, diagnostics, jobs, limits, migrations, settle, stats, sweep};

/// The maximum number of rows per transaction in operator changes, orphan recovery and retention. It limits
/// how long an application waits for the write lock.
const ROWS_PER_TRANSACTION: u32 = 500;

/// The time allowed for one call, excluding lock waits. SQLite has no statement timeout, so this is a
/// generous estimate for a slow disk.
const MAX_CALL_DURATION: Duration = Duration::from_secs(60);

/// An outbox store in a SQLite file.
///
/// The store has one write connection and two read connections, and calls SQLite on blocking threads. Write
/// transactions are short. While other connections are also writing, the store pauses between transactions so
/// that those connections can get the write lock.
pub struct SqliteStore {
    shared: Arc<Shared>,
    reader: Arc<Mutex<Option<Connection>>>,
}

impl SqliteStore {
    /// Opens the database without checking its schema. Use [`Store::schema_state`] for that check.
    ///
    /// # Errors
    /// Returns [`StoreError::Unfit`] if the file cannot be used or the linked SQLite library is too old.
    pub async fn open(options: SqliteOptions) -> Result<Self, StoreError> {
        spawn(move || {
            connection::check_library().map_err(Error::unfit)?;
            let writer = connection::open(&options)?;
            // Disable SQLite's busy handler. `retry_while_busy` waits for locks instead, because it adds
            // jitter and counts retries in a metric.
            writer.busy_timeout(Duration::ZERO).map_err(Error::from)?;
            let reader = connection::open_reader(&options)?;
            let identity = Arc::new(FileIdentity::new(&options.path, writer.path()));
            if migrations::is_wal(&reader)? {
                identity.record_wal();
            }
            let watcher = Watcher::new(connection::open_reader(&options)?, Arc::clone(&identity))?;
            let writer =
                Writer::new(writer, options.busy_timeout, options.synchronous, Arc::clone(&identity));
            Ok(Self {
                shared: Arc::new(Shared { options, writer, watcher, identity }),
                reader: Arc::new(Mutex::new(Some(reader))),
            })
        })
        .await
    }

    async fn read<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: FnOnce(&Connection) -> Result<T, Error> + Send + 'static,
    {
        let reader = Arc::clone(&self.reader).lock_owned().await;
        let (_guard, work) = interrupt::on_drop(work);
        spawn(move || {
            let conn = reader.as_ref().ok_or_else(|| Error::unavailable("the store is closed"))?;
            // Use a transaction so that all reads see the same snapshot.
            let snapshot = conn.unchecked_transaction()?;
            work(&snapshot)
        })
        .await
    }

    async fn write<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: FnOnce(&Transaction<'_>) -> Result<T, Error> + Send + 'static,
    {
        self.shared.writer.transaction(work).await
    }
}

#[async_trait]
impl Store for SqliteStore {
    async fn schema_state(&self) -> Result<SchemaState, StoreError> {
        self.read(migrations::state).await
    }

    async fn migrate(&self) -> Result<Vec<i64>, StoreError> {
        // The writer's connection would not wait while another process switches a new file to WAL mode.
        self.read(migrations::reject_foreign_table).await?;
        let (busy_timeout, identity) = (self.shared.options.busy_timeout, Arc::clone(&self.shared.identity));
        self.shared
            .writer
            .run(move |writer| {
                let conn = writer.conn()?;
                migrations::check_wal(&retry_while_busy(busy_timeout, || migrations::set_wal(conn))?)?;
                identity.record_wal();
                Ok(())
            })
            .await?;
        self.write(|conn| migrations::migrate(conn)).await
    }

    async fn register_queues(&self, queues: &[&str]) -> Result<(), StoreError> {
        let queues: Vec<String> = queues.iter().map(ToString::to_string).collect();
        self.write(move |conn| {
            for queue in &queues {
                conn.prepare_cached(include_str!("../sql/claim/queue_register.sql"))?.execute([queue])?;
            }
            Ok(())
        })
        .await
    }

    fn claimer(&self, policy: Arc<QueuePolicy>) -> Box<dyn Claimer> {
        Box::new(SqliteClaimer::new(Arc::clone(&self.shared), policy))
    }

    async fn settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        verdicts: &[Verdict],
        remaining: usize,
    ) -> Result<Settled, StoreError> {
        claim.check(verdicts)?;
        let (policy, token) = (policy.clone(), claim.token);
        let decided: Vec<RowVerdict> = claim
            .events
            .iter()
            .zip(verdicts)
            .map(|(event, verdict)| RowVerdict {
                seq: event.row.0.cast_signed(),
                verdict: verdict.clone(),
                line: LineId::joined_by(event, verdict),
            })
            .collect();
        self.write(move |conn| settle::settle(conn, &policy, token, &decided, remaining)).await
    }

    async fn snooze_errors(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, StoreError> {
        let ids = ids.to_vec();
        self.read(move |conn| settle::snooze_errors(conn, &ids)).await
    }

    async fn sweep(&self, policy: &QueuePolicy) -> Result<Option<Swept>, StoreError> {
        self.in_place()?;
        let queue = policy.name.clone();
        let future = self.read(move |conn| sweep::find_future_claims(conn, &queue)).await?;
        if !future.is_empty() {
            self.write(move |conn| sweep::restart_leases(conn, &future)).await?;
        }
        self.recover_expired_claim(policy).await
    }

    async fn recover_some_orphans(
        &self,
        policy: &QueuePolicy,
        from: &OrphansFrom,
    ) -> Result<(u64, Option<OrphansFrom>), StoreError> {
        if from.step == HEADLESS_KEYS {
            self.release_headless_keys(policy).await?;
            return Ok((0, None));
        }
        let (search, from) = (policy.clone(), from.clone());
        let (orphans, next) = self.read(move |conn| sweep::scan_orphans(conn, &search, &from)).await?;
        let mut recovered = 0;
        for orphans in orphans.chunks(ROWS_PER_TRANSACTION as usize) {
            let (policy, orphans) = (policy.clone(), orphans.to_vec());
            recovered += self.write(move |conn| sweep::recover_orphans(conn, &policy, &orphans)).await?;
        }
        Ok((recovered, Some(next)))
    }

    async fn purge(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError> {
        self.purge_up_to(policy, limit).await
    }

    async fn purge_batch(
        &self,
        policy: &QueuePolicy,
        from: &PurgeCursor,
        limit: u32,
    ) -> Result<PurgeBatch, StoreError> {
        self.purge_page(policy, from, limit, limit.into()).await
    }

    async fn checkpoint(&self) -> Result<Option<WalCheckpoint>, StoreError> {
        checkpoint::run(&self.shared.options, &self.shared.identity).await.map(Some)
    }

    async fn stats(&self) -> Result<Vec<QueueStats>, StoreError> {
        self.read(stats::stats).await
    }

    async fn set_paused(&self, queue: &str, paused: bool) -> Result<(), StoreError> {
        let queue = queue.to_owned();
        self.write(move |conn| {
            conn.prepare_cached(include_str!("../sql/actions/queue_pause.sql"))?
                .execute(rusqlite::params![queue, paused])?;
            Ok(())
        })
        .await
    }

    async fn set_limits(&self, queue: &str, limits: QueueLimits) -> Result<bool, StoreError> {
        let queue = queue.to_owned();
        self.write(move |conn| limits::set(conn, &queue, limits)).await
    }

    async fn return_tokens(&self, queue: &str, unsent: u32) -> Result<bool, StoreError> {
        let queue = queue.to_owned();
        // Most queues have no rate limit, and then the write lock is not needed.
        let name = queue.clone();
        let stored = self.read(move |conn| limits::list(conn, Some(&name))).await?;
        let has_rate_limit = stored.iter().any(|stored| stored.limits.rate_limit.is_some());
        if has_rate_limit {
            self.write(move |conn| limits::spend_tokens(conn, &queue, -i64::from(unsent))).await?;
        }
        Ok(has_rate_limit)
    }

    async fn setup_problems(&self) -> Result<Vec<String>, StoreError> {
        match self.schema_state().await? {
            SchemaState::Current { .. } => {
                let sequence = self.read(diagnostics::sequence_set_back).await?;
                Ok(sequence.into_iter().chain(self.read(diagnostics::missing_triggers).await?).collect())
            }
            _ => Ok(Vec::new()),
        }
    }

    fn admin(&self) -> &dyn AdminStore {
        self
    }

    fn jobs(&self) -> &dyn JobStore {
        self
    }

    fn schedules(&self) -> &dyn ScheduleStore {
        self
    }

    fn routing(&self) -> &dyn RoutingStore {
        self
    }

    fn sources(&self) -> &dyn SourceStore {
        self
    }

    fn adoptions(&self) -> &dyn AdoptionStore {
        self
    }

    async fn reopen(&self, relay: &str) -> Result<Arc<dyn Store>, StoreError> {
        let options = SqliteOptions { relay: relay.to_owned(), create: false, ..self.shared.options.clone() };
        Ok(Arc::new(Self::open(options).await?))
    }

    async fn ping(&self) -> Result<(), StoreError> {
        self.read(|conn| Ok(conn.query_row("SELECT count(*) FROM sqlite_master", [], |_| Ok(()))?)).await
    }

    fn in_place(&self) -> Result<(), StoreError> {
        Ok(self.shared.identity.check()?)
    }

    fn longest_call(&self) -> Duration {
        // Count the busy timeout twice, because a call may first have to wait for another call to time out.
        self.shared.options.busy_timeout * 2 + MAX_CALL_DURATION
    }

    async fn close(&self) {
        self.shared.writer.close().await;
        self.shared.watcher.close().await;
        if let Some(reader) = self.reader.lock().await.take() {
            connection::close(reader, &self.shared.identity);
        }
    }
}

#[async_trait]
impl JobStore for SqliteStore {
    async fn job_queues(&self) -> Result<Vec<JobQueue>, StoreError> {
        self.read(jobs::policy::list).await
    }

    async fn replace_policy(
        &self,
        queue: &str,
        expected: Option<&str>,
        policy: Option<&JobPolicy>,
    ) -> Result<PolicyChange, StoreError> {
        let (queue, expected, policy) = (queue.to_owned(), expected.map(str::to_owned), policy.cloned());
        self.write(move |conn| jobs::policy::replace(conn, &queue, expected.as_deref(), policy.as_ref()))
            .await
    }

    fn job_claimer(&self, queue: &JobQueue) -> Result<Box<dyn JobClaimer>, StoreError> {
        let policy = queue.policy()?;
        let policy_json: Arc<str> = queue.policy_json.as_str().into();
        let queue_policy = Arc::new(policy.for_queue(&queue.name));
        Ok(Box::new(SqliteJobClaimer {
            runner: ClaimRunner::new(Arc::clone(&self.shared), queue_policy, Some(Arc::clone(&policy_json))),
            policy_json,
            max_in_flight_per_key: policy.max_in_flight_per_key,
            expects_jobs: false,
        }))
    }

    async fn report(&self, reports: &[(JobToken, JobReport)]) -> Result<Vec<Reply>, StoreError> {
        let reports = reports.to_vec();
        let has_heartbeat = reports.iter().any(|(_, report)| *report == JobReport::Heartbeat);
        let record = move |conn: &Transaction<'_>| jobs::report::record(conn, &reports);
        if has_heartbeat {
            // A worker on another machine relies on its new lease even if this one loses power.
            self.shared.writer.run(move |writer| writer.transaction(crate::Synchronous::Full, record)).await
        } else {
            self.write(record).await
        }
    }

    async fn take_sql_acks(&self, queue: &str, limit: u32) -> Result<Vec<FinishedJob>, StoreError> {
        let (name, queue) = (queue.to_owned(), queue.to_owned());
        // Usually there are none, so avoid taking the write lock.
        if !self.read(move |conn| jobs::report::has_sql_acks(conn, &name)).await? {
            return Ok(Vec::new());
        }
        self.write(move |conn| jobs::report::take_sql_acks(conn, &queue, limit)).await
    }

    fn quoted_schema(&self) -> Option<String> {
        None
    }
}
