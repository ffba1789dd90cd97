//! Constructs [`PostgresStore`] and implements [`Store`] for it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::adoption::AdoptionStore;
use outbox_store::jobs::JobStore;
use outbox_store::limits::QueueLimits;
use outbox_store::routing::RoutingStore;
use outbox_store::schedules::ScheduleStore;
use outbox_store::sources::SourceStore;
use outbox_store::{
    AdminStore, Claim, Claimer, OrphansFrom, PurgeBatch, PurgeCursor, QueuePolicy, QueueStats, ReadAgain,
    SchemaState, Settled, Store, StoreError, Swept, Verdict, WalCheckpoint,
};
use sqlx::Connection;
use tokio::time::timeout;
use uuid::Uuid;

use crate::adoption::Adopter;
use crate::claim::PostgresClaimer;
use crate::claim::idle_poller::IdlePoller;
use crate::claim::wake_up::Waker;
use crate::connection::options::PostgresOptions;
use crate::connection::password::PasswordCache;
use crate::connection::pool::Pool;
use crate::connection::pool_size::ConnectionLimits;
use crate::connection::server::Server;
use crate::jobs::Jobs;
use crate::migrations::{self, Migrator};
use crate::shared::{ScanStarts, Shared};
use crate::sql::{Schema, Statements};
use crate::{diagnostics, limits};

/// The timeout of slow statements, as a multiple of the regular statement timeout.
const SLOW_TIMEOUT_FACTOR: u32 = 10;

/// An outbox store on PostgreSQL 13 or newer.
///
/// [`Store::stats`] counts at most 10,000 rows per queue and state. A larger backlog of ready rows is
/// estimated from their `seq` values.
pub struct PostgresStore {
    pub(crate) shared: Arc<Shared>,
    idle_poller: Arc<IdlePoller>,
    jobs: Jobs,
    migrator: Migrator,
    adopter: Adopter,
    server: Arc<Server>,
}

impl PostgresStore {
    /// Creates a store and connects once to check that the server is usable. The tables do not have to exist
    /// yet.
    ///
    /// # Errors
    /// Returns [`StoreError::Unavailable`] if the server is unreachable or rejects the connection. Returns
    /// [`StoreError::Unfit`] if the server is too old, the default isolation level is not READ COMMITTED, or
    /// the schema name is invalid.
    pub async fn connect(options: PostgresOptions) -> Result<Self, StoreError> {
        let store = Self::new(options)?;
        store.ping().await?;
        Ok(store)
    }

    /// Creates a store without connecting, so that a relay can serve health checks while it waits for the
    /// database.
    ///
    /// # Errors
    /// Returns [`StoreError::Unfit`] if the schema name is invalid.
    pub fn new(options: PostgresOptions) -> Result<Self, StoreError> {
        Self::build(options, None, None)
    }

    pub(crate) fn build(
        options: PostgresOptions,
        url: Option<ReadAgain>,
        password: Option<Arc<PasswordCache>>,
    ) -> Result<Self, StoreError> {
        let schema = Schema::new(&options.schema)?;
        let quick_timeout = options.statement_timeout;
        let slow_timeout = quick_timeout * SLOW_TIMEOUT_FACTOR;
        let statements = Statements::new(&schema);
        let limits = ConnectionLimits::with_quick(options.max_connections);
        let server = Arc::new(Server::new(options.clone(), url).with_password(password));
        let waker = (options.wake_up && !options.behind_pooler).then(|| {
            let (lock, unlock) = (statements.wake_up_lock.clone(), statements.wake_up_unlock.clone());
            Arc::new(Waker::new(Arc::clone(&server), lock, unlock))
        });
        let migrator = Migrator::new(Arc::clone(&server), schema.clone(), slow_timeout);
        let shared = Shared {
            statements,
            quick: Pool::quick(Arc::clone(&server), limits.quick, quick_timeout),
            slow: Pool::slow(Arc::clone(&server), limits.slow, slow_timeout),
            relay: options.relay,
            safety_scan: options.safety_scan,
            scan_starts: ScanStarts::default(),
            standby_wait: tokio::sync::Mutex::default(),
            schema,
        };
        Pool::pair(&shared.quick, &shared.slow);
        let shared = Arc::new(shared);
        let idle_poller = Arc::new(IdlePoller::new(Arc::clone(&shared), waker));
        let jobs = Jobs { shared: Arc::clone(&shared), idle_poller: Arc::clone(&idle_poller) };
        let adopter = Adopter::new(Arc::clone(&shared), Arc::clone(&server));
        Ok(Self { shared, idle_poller, jobs, migrator, adopter, server })
    }
}

#[async_trait]
impl Store for PostgresStore {
    async fn schema_state(&self) -> Result<SchemaState, StoreError> {
        let shared = &self.shared;
        let mut pooled = shared.quick.acquire().await?;
        let state = migrations::state(pooled.connection(), &shared.schema);
        let response = timeout(shared.quick.deadline(), state).await;
        pooled.finish(response)
    }

    /// Dropping the future cancels the running statement, and [`Store::close`] waits for the cancellation.
    async fn migrate(&self) -> Result<Vec<i64>, StoreError> {
        self.migrator.migrate().await
    }

    async fn register_queues(&self, queues: &[&str]) -> Result<(), StoreError> {
        self.shared.register_queues(queues).await
    }

    fn claimer(&self, policy: Arc<QueuePolicy>) -> Box<dyn Claimer> {
        Box::new(PostgresClaimer::new(Arc::clone(&self.shared), Arc::clone(&self.idle_poller), policy))
    }

    async fn settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        verdicts: &[Verdict],
        remaining: usize,
    ) -> Result<Settled, StoreError> {
        self.shared.settle(policy, claim, verdicts, remaining).await
    }

    async fn snooze_errors(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, StoreError> {
        self.shared.snooze_errors(ids).await
    }

    async fn sweep(&self, policy: &QueuePolicy) -> Result<Option<Swept>, StoreError> {
        self.shared.sweep(policy).await
    }

    async fn recover_some_orphans(
        &self,
        policy: &QueuePolicy,
        from: &OrphansFrom,
    ) -> Result<(u64, Option<OrphansFrom>), StoreError> {
        self.shared.recover_some_orphans(policy, from).await
    }

    async fn purge(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError> {
        self.shared.purge(policy, limit).await
    }

    async fn purge_batch(
        &self,
        policy: &QueuePolicy,
        from: &PurgeCursor,
        limit: u32,
    ) -> Result<PurgeBatch, StoreError> {
        self.shared.purge_batch(policy, from, limit).await
    }

    async fn checkpoint(&self) -> Result<Option<WalCheckpoint>, StoreError> {
        Ok(None)
    }

    async fn stats(&self) -> Result<Vec<QueueStats>, StoreError> {
        self.shared.stats().await
    }

    async fn set_paused(&self, queue: &str, paused: bool) -> Result<(), StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.set_paused).bind(queue).bind(paused);
        shared.rows(&shared.slow, query).await.map(|_| ())
    }

    async fn set_limits(&self, queue: &str, limits: QueueLimits) -> Result<bool, StoreError> {
        limits::set(&self.shared, queue, limits).await
    }

    async fn return_tokens(&self, queue: &str, unsent: u32) -> Result<bool, StoreError> {
        limits::return_tokens(&self.shared, queue, unsent).await
    }

    async fn setup_problems(&self) -> Result<Vec<String>, StoreError> {
        let mut found = diagnostics::missing_privileges(&self.shared).await?;
        if found.is_empty() && matches!(self.schema_state().await?, SchemaState::Current { .. }) {
            found = diagnostics::schema_problems(&self.shared).await?;
            found.extend(crate::role_access::limited_owner(&self.shared).await?);
        }
        Ok(found)
    }

    fn admin(&self) -> &dyn AdminStore {
        self
    }

    fn jobs(&self) -> &dyn JobStore {
        &self.jobs
    }

    fn schedules(&self) -> &dyn ScheduleStore {
        &*self.shared
    }

    fn routing(&self) -> &dyn RoutingStore {
        &*self.shared
    }

    fn sources(&self) -> &dyn SourceStore {
        &*self.shared
    }

    fn adoptions(&self) -> &dyn AdoptionStore {
        &self.adopter
    }

    async fn reopen(&self, relay: &str) -> Result<Arc<dyn Store>, StoreError> {
        let (options, url, password) = self.server.settings();
        Ok(Arc::new(Self::build(PostgresOptions { relay: relay.to_owned(), ..options }, url, password)?))
    }

    async fn ping(&self) -> Result<(), StoreError> {
        let mut pooled = self.shared.quick.acquire().await?;
        let response = timeout(self.shared.quick.deadline(), pooled.connection().ping()).await;
        pooled.finish(response)
    }

    fn longest_call(&self) -> Duration {
        self.shared.slow.longest_call()
    }

    async fn close(&self) {
        self.migrator.close().await;
        self.adopter.close().await;
        self.shared.quick.close().await;
        self.shared.slow.close().await;
    }

    fn in_place(&self) -> Result<(), StoreError> {
        Ok(())
    }
}
