//! Applies pending migrations in one transaction, and then builds any new indexes concurrently.

use std::pin::pin;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use outbox_store::{LogLimit, StoreError};
use sqlx::{AssertSqlSafe, Connection, PgConnection, Postgres, Row, raw_sql};
use tokio::time::{Instant, sleep, timeout};

use super::infer_applied;
use super::list::{Index, MIGRATIONS, Migration};
use super::{script, state};
use crate::connection::cancel::Cancellations;
use crate::connection::server::Server;
use crate::error::{store_error, timed_out};
use crate::sql::Schema;

/// Time between attempts to take the migration lock while another process holds it.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The interval between log messages while waiting for the migration lock or an index build.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The extra time that the client waits for a response, beyond the server's `statement_timeout`.
const RESPONSE_GRACE: Duration = Duration::from_secs(5);

/// Runs migrations on dedicated connections. After an error, the connection is dropped, which rolls back its
/// transaction.
pub(crate) struct Migrator {
    server: Arc<Server>,
    schema: Schema,
    statement_timeout: Duration,
    cancellations: Cancellations,
}

impl Migrator {
    pub(crate) fn new(server: Arc<Server>, schema: Schema, statement_timeout: Duration) -> Self {
        Self { server, schema, statement_timeout, cancellations: Cancellations::default() }
    }

    /// Applies the pending migrations and returns their versions. Dropping the future cancels the running
    /// statement.
    pub(crate) async fn migrate(&self) -> Result<Vec<i64>, StoreError> {
        self.apply(&MIGRATIONS).await
    }

    /// Waits until the server has been asked to cancel the statements of any interrupted migrations.
    pub(crate) async fn close(&self) {
        self.cancellations.wait().await;
    }

    pub(super) async fn apply(&self, migrations: &[Migration]) -> Result<Vec<i64>, StoreError> {
        let mut connection = self.server.connect(self.statement_timeout).await?;
        self.begin(&mut connection).await?;
        let (copied, pending) = self.bounded(self.unapplied(&mut connection, migrations)).await?;
        let (transactional, indexes) = script::split(&pending);
        let mut versions: Vec<i64> = copied.iter().chain(&transactional).map(|m| m.version).collect();
        let records: String = copied.into_iter().map(script::record).collect();
        // A migration whose objects are missing is pending although it has a row.
        let deletes: String = pending.iter().copied().map(script::forget).collect();
        let body = script::transaction(&pending, &transactional);

        // Send everything, including the commit, in one message. That way, the server never holds the table
        // locks while it waits for this client.
        let guard = self.cancellations.guard(&self.server);
        let sql = format!("{}\n{records}{deletes}{body}\ncommit", guard.tag);
        let outcome = self.bounded(async { Ok(self.execute(&mut connection, &sql).await) }).await?;
        guard.disarm();
        outcome.map_err(store_error)?;

        for (migration, index) in indexes {
            if self.apply_index(&mut connection, migration, index).await? {
                versions.push(migration.version);
            }
        }
        // Everything is committed, so an error from closing the connection can be ignored.
        let _ = self.bounded(connection.close()).await;
        versions.sort_unstable();
        Ok(versions)
    }

    /// Begins a transaction and takes the migration lock, so that only one process migrates at a time.
    async fn begin(&self, connection: &mut PgConnection) -> Result<(), StoreError> {
        let (started_at, mut log_limit) = (Instant::now(), LogLimit::default());
        loop {
            self.bounded(self.execute(connection, "begin")).await?;
            if self.value(connection, include_str!("../sql/migrations/migrations_lock.sql")).await? {
                return Ok(());
            }
            // If the other process's index build has seen this attempt's snapshot, it waits for this transaction to end.
            self.bounded(self.execute(connection, "rollback")).await?;
            if started_at.elapsed() > REPORT_INTERVAL && log_limit.is_due_every(REPORT_INTERVAL) {
                tracing::warn!("waiting for another process to finish migrating");
            }
            sleep(LOCK_POLL_INTERVAL).await;
        }
    }

    /// Returns the migrations that do not count as applied, in two groups: those that a copied schema
    /// already contains, and those that must be applied.
    async fn unapplied<'a>(
        &self,
        connection: &mut PgConnection,
        migrations: &'a [Migration],
    ) -> Result<(Vec<&'a Migration>, Vec<&'a Migration>), sqlx::Error> {
        let exists = state::exists(connection, &self.schema).await?;
        if !exists.migrations_table {
            self.execute(connection, script::CREATE_MIGRATIONS_TABLE).await?;
        }
        let applied = state::applied(connection, &self.schema, migrations).await?;
        let copied = if applied.is_empty() && exists.tasks_table {
            infer_applied::versions(connection, &self.schema).await?
        } else {
            Vec::new()
        };
        let missing = migrations.iter().filter(|m| applied.iter().all(|(version, _)| *version != m.version));
        Ok(missing.partition(|m| copied.contains(&m.version)))
    }

    /// Builds an index and records its migration. Returns false if another process has already applied that
    /// migration.
    async fn apply_index(
        &self,
        connection: &mut PgConnection,
        migration: &Migration,
        index: &Index,
    ) -> Result<bool, StoreError> {
        self.begin(connection).await?;
        let applied =
            self.bounded(state::applied(connection, &self.schema, slice::from_ref(migration))).await?;
        let is_pending = applied.iter().all(|(version, _)| *version != migration.version);
        if is_pending {
            if !self.value::<bool>(connection, &index.is_valid_sql()).await? {
                self.build_index(connection, index).await?;
            }
            self.bounded(self.execute(connection, &script::record_index(migration))).await?;
        }
        self.bounded(self.execute(connection, "commit")).await?;
        Ok(is_pending)
    }

    /// Builds the index on a second connection that has no timeout. During the build, `lock_holder` keeps the migration
    /// lock. It must run no query, because a build that sees its snapshot would wait for its transaction for ever.
    async fn build_index(&self, lock_holder: &mut PgConnection, index: &Index) -> Result<(), StoreError> {
        const KEEP_OPEN: &str = "set local idle_in_transaction_session_timeout = 0";
        self.bounded(self.execute(lock_holder, KEEP_OPEN)).await?;
        let mut builder = self.server.connect(Duration::ZERO).await?;
        let guard = self.cancellations.guard(&self.server);
        let find_blockers = include_str!("../sql/migrations/index_blockers.sql").replace("{tag}", &guard.tag);
        for sql in [index.drop_sql(), index.sql.to_owned()] {
            let sql = format!("{}\n{sql}", guard.tag);
            let mut statement = pin!(self.execute(&mut builder, &sql));
            loop {
                if let Ok(outcome) = timeout(REPORT_INTERVAL, &mut statement).await {
                    outcome.map_err(store_error)?;
                    break;
                }
                // This takes no snapshot, and keeps the connection from looking idle to a firewall.
                self.bounded(self.execute(lock_holder, KEEP_OPEN)).await?;
                let waiting_for = self.blockers(&find_blockers).await.ok().flatten();
                tracing::warn!(index = index.name, waiting_for, "the migration is still building an index");
            }
        }
        guard.disarm();
        Ok(())
    }

    /// Runs the query for a build's blockers on a connection of its own.
    async fn blockers(&self, sql: &str) -> Result<Option<String>, StoreError> {
        let mut connection = self.server.connect(self.statement_timeout).await?;
        let blockers = self.value(&mut connection, sql).await;
        let _ = self.bounded(connection.close()).await;
        blockers
    }

    async fn execute(&self, connection: &mut PgConnection, sql: &str) -> Result<(), sqlx::Error> {
        raw_sql(AssertSqlSafe(self.schema.render(sql))).execute(connection).await.map(drop)
    }

    /// Runs a query and returns the first column of its first row. The query runs unprepared, because a
    /// prepared query would keep a snapshot open, and a concurrent index build waits for open snapshots.
    async fn value<T>(&self, connection: &mut PgConnection, sql: &str) -> Result<T, StoreError>
    where
        T: for<'r> sqlx::Decode<'r, Postgres> + sqlx::Type<Postgres>,
    {
        let row = self.bounded(raw_sql(AssertSqlSafe(self.schema.render(sql))).fetch_one(connection)).await?;
        row.try_get(0).map_err(store_error)
    }

    async fn bounded<T>(&self, work: impl Future<Output = Result<T, sqlx::Error>>) -> Result<T, StoreError> {
        let response = timeout(self.statement_timeout + RESPONSE_GRACE, work).await;
        response.map_err(|_| timed_out("the migration"))?.map_err(store_error)
    }
}
