//! The store contract's test harness for PostgreSQL.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::contract::{Block, Harness, NewRow, Row, When, Writer};
use async_trait::async_trait;
use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_schema::RunAt;
use outbox_store::{Payload, Store};
use sqlx::{AssertSqlSafe, Connection, PgConnection, PgExecutor, Row as _};
use tokio::sync::Mutex;
use uuid::Uuid;

use super::{RESET_QUEUES, SqlHarness, available, delay_ms};
use crate::postgres::Postgres;

/// Idle connections from finished writer transactions, kept for reuse.
type IdleConnections = Arc<std::sync::Mutex<Vec<PgConnection>>>;

/// A test database on a shared PostgreSQL server.
pub struct PostgresHarness {
    server: &'static Postgres,
    url: String,
    admin: Mutex<PgConnection>,
    writers: IdleConnections,
    relays: AtomicU32,
    clears: AtomicU32,
}

/// Opens a store on the `public` schema of the database at `url`.
async fn open(url: &str, relay: &str) -> PostgresStore {
    let mut options = PostgresOptions::from_url(url).expect("options");
    relay.clone_into(&mut options.relay);
    PostgresStore::connect(options).await.expect("connect")
}

async fn run(db: impl PgExecutor<'_>, sql: String) {
    sqlx::query(AssertSqlSafe(sql)).execute(db).await.expect("execute statement");
}

impl PostgresHarness {
    /// Creates a migrated database on `server`.
    pub async fn new(server: &'static Postgres) -> Self {
        let url = server.create_migrated_database().await.expect("database");
        let admin = Mutex::new(PgConnection::connect(&url).await.expect("connect"));
        Self {
            server,
            url,
            admin,
            writers: IdleConnections::default(),
            relays: AtomicU32::new(0),
            clears: AtomicU32::new(0),
        }
    }

    /// Returns the database's connection URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    async fn writer(&self) -> PostgresWriter {
        let idle = self.writers.lock().expect("writers").pop();
        let mut conn = match idle {
            Some(conn) => conn,
            None => PgConnection::connect(&self.url).await.expect("connect"),
        };
        run(&mut conn, "BEGIN".to_owned()).await;
        PostgresWriter { conn, writers: Arc::clone(&self.writers) }
    }

    /// Runs a statement on the harness's own connection.
    pub async fn edit(&self, sql: &str) {
        run(&mut *self.admin.lock().await, sql.to_owned()).await;
    }
}

#[async_trait]
impl SqlHarness for PostgresHarness {
    async fn sql(&self, sql: &str) {
        self.edit(sql).await;
    }

    /// Empties the tables with `DELETE`, which is fast on small tables. Every 64th call also runs `TRUNCATE`
    /// to remove dead rows.
    async fn clear(&self) {
        if self.clears.fetch_add(1, Ordering::Relaxed) % 64 == 63 {
            self.edit("TRUNCATE outbox_tasks, outbox_claims, outbox_blocked_keys, outbox_changed_keys").await;
        }
        self.edit("DELETE FROM outbox_tasks").await;
        self.edit("DELETE FROM outbox_claims").await;
        self.edit("DELETE FROM outbox_blocked_keys").await;
        self.edit("DELETE FROM outbox_changed_keys").await;
        self.edit(RESET_QUEUES).await;
    }

    async fn violations(&self) -> Vec<String> {
        self.texts(&crate::invariants::postgres()).await
    }

    async fn texts(&self, select: &str) -> Vec<String> {
        let query = sqlx::query_scalar(AssertSqlSafe(select));
        query.fetch_all(&mut *self.admin.lock().await).await.expect(select)
    }

    async fn begin_ack(&self, token: &str) -> sqlx::Result<Box<dyn Writer>> {
        let mut writer = self.writer().await;
        let ack = sqlx::query("SELECT outbox_ack($1)").bind(token);
        if let Err(error) = ack.execute(&mut writer.conn).await {
            writer.end("ROLLBACK").await;
            return Err(error);
        }
        Ok(Box::new(writer))
    }
}

#[async_trait]
impl Harness for PostgresHarness {
    async fn store(&self) -> Arc<dyn Store> {
        let name = format!("relay-{}", self.relays.fetch_add(1, Ordering::Relaxed));
        Arc::new(open(&self.url, &name).await)
    }

    async fn unmigrated(&self) -> Arc<dyn Store> {
        let url = self.server.create_database().await.expect("database");
        Arc::new(open(&url, "relay").await)
    }

    fn concurrent_writers(&self) -> bool {
        true
    }

    async fn begin(&self) -> Box<dyn Writer> {
        Box::new(self.writer().await)
    }

    async fn rows(&self) -> Vec<Row> {
        let select = "SELECT id, seq, queue, aggregate_id, coalesce(event_type, '') AS label, status::text, \
            retry_count::bigint, lost_count::bigint, last_error, receipt, \
            CASE WHEN isfinite(available_at) THEN extract(epoch FROM available_at)::float8 - extract(epoch FROM clock_timestamp())::float8 \
              WHEN available_at IS NOT NULL THEN 'infinity'::float8 END AS seconds, \
            claim_token, settled_at IS NOT NULL AS settled, failed_at IS NOT NULL AS failed, \
            (extract(epoch FROM updated_at) * 1000000)::bigint AS updated_at FROM outbox_tasks ORDER BY outbox_tasks.seq";
        let rows = sqlx::query(select).fetch_all(&mut *self.admin.lock().await).await.expect("rows");
        rows.iter()
            .map(|row| Row {
                id: row.get("id"),
                seq: row.get("seq"),
                queue: row.get("queue"),
                key: row.get("aggregate_id"),
                label: row.get("label"),
                status: row.get("status"),
                retry_count: row.get("retry_count"),
                lost_count: row.get("lost_count"),
                last_error: row.get("last_error"),
                receipt: row.get("receipt"),
                available: available(row.get("seconds")),
                claim_token: row.get("claim_token"),
                settled: row.get("settled"),
                failed: row.get("failed"),
                updated_at: row.get("updated_at"),
            })
            .collect()
    }

    async fn blocks(&self) -> Vec<Block> {
        let select =
            "SELECT aggregate_id, hold_after, released FROM outbox_blocked_keys ORDER BY queue, aggregate_id";
        let rows = sqlx::query(select).fetch_all(&mut *self.admin.lock().await).await.expect("blocks");
        rows.iter()
            .map(|row| Block { key: row.get(0), hold_after: row.get(1), released: row.get(2) })
            .collect()
    }

    async fn claims(&self) -> Vec<i64> {
        let select = sqlx::query_scalar("SELECT token FROM outbox_claims ORDER BY token");
        select.fetch_all(&mut *self.admin.lock().await).await.expect("claims")
    }

    async fn in_flight(&self) -> Vec<(i64, String, Duration)> {
        let select = "SELECT seq, relay, extract(epoch FROM lease_until - clock_timestamp())::float8 \
            FROM outbox_in_flight ORDER BY seq";
        let rows = sqlx::query(select).fetch_all(&mut *self.admin.lock().await).await.expect("in flight");
        let remaining = |seconds: f64| Duration::from_secs_f64(seconds.max(0.0));
        rows.iter().map(|row| (row.get(0), row.get(1), remaining(row.get(2)))).collect()
    }

    async fn expire_claims(&self) {
        self.edit("UPDATE outbox_claims SET lease_until = clock_timestamp() - interval '1 second'").await;
    }

    /// Makes the events due now. Like the relay, this acquires a transaction ID before reading the clock.
    /// Otherwise a concurrent claim would not know that the transaction is open, and could move its scan
    /// cursor past the new `available_at` and miss the events.
    async fn make_due(&self, seqs: &[i64]) {
        let mut db = self.admin.lock().await;
        let mut tx = db.begin().await.expect("begin");
        run(&mut *tx, "SELECT pg_current_xact_id()".to_owned()).await;
        let update = "UPDATE outbox_tasks SET available_at = clock_timestamp() \
            WHERE settled_at IS NULL AND available_at < 'infinity' AND available_at > clock_timestamp() \
            AND (cardinality($1) = 0 OR seq = ANY($1))";
        sqlx::query(update).bind(seqs.to_vec()).execute(&mut *tx).await.expect("make due");
        tx.commit().await.expect("commit");
    }

    async fn age(&self, by: Duration) {
        let rows = "UPDATE outbox_tasks SET created_at = created_at - x, updated_at = updated_at - x, \
            settled_at = settled_at - x, failed_at = failed_at - x, held_since = held_since - x \
            FROM make_interval(secs => $1) x";
        let blocks = "UPDATE outbox_blocked_keys SET since = since - make_interval(secs => $1)";
        let ages = "UPDATE outbox_ages SET first_at = first_at - x, last_at = last_at - x \
            FROM make_interval(secs => $1) x";
        for update in [rows, blocks, ages] {
            let query = sqlx::query(update).bind(by.as_secs_f64());
            query.execute(&mut *self.admin.lock().await).await.expect("age");
        }
    }

    async fn delete_row(&self, seq: i64) {
        self.edit(&format!("DELETE FROM outbox_tasks WHERE seq = {seq}")).await;
    }

    async fn forget_claims(&self) {
        self.edit("DELETE FROM outbox_claims").await;
    }

    async fn set_counts(&self, seq: i64, retry_count: i64, lost_count: i64) {
        let set = format!("retry_count = {retry_count}, lost_count = {lost_count}");
        self.edit(&format!("UPDATE outbox_tasks SET {set} WHERE seq = {seq}")).await;
    }

    async fn park(&self, seq: i64, when: When, error: Option<&str>) {
        let update = "UPDATE outbox_tasks SET last_error = $2, \
            available_at = coalesce(clock_timestamp() + $3 * interval '1 ms', 'infinity') WHERE seq = $1";
        let query = sqlx::query(update).bind(seq).bind(error).bind(delay_ms(when));
        query.execute(&mut *self.admin.lock().await).await.expect("park");
    }

    async fn put_block(&self, key: &str, hold_after: i64, released: bool) {
        let insert = "INSERT INTO outbox_blocked_keys \
            (queue, aggregate_type, aggregate_id, hold_after, released, follow_from) \
            VALUES ('default', 'Order', $1, $2, $3, $2)";
        let query = sqlx::query(insert).bind(key).bind(hold_after).bind(released);
        query.execute(&mut *self.admin.lock().await).await.expect("block");
    }
}

struct PostgresWriter {
    conn: PgConnection,
    writers: IdleConnections,
}

impl PostgresWriter {
    async fn end(mut self, statement: &str) {
        run(&mut self.conn, statement.to_owned()).await;
        self.writers.lock().expect("writers").push(self.conn);
    }
}

// Compute delays from now(), the transaction's start time, as applications typically do.
const INSERT: &str = "INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, \
    content_type, headers, destination, max_retries, priority, available_at) \
    VALUES ($1, $2, $3, $4, $5, $6::text::json, $7, $8, $9::text::json, $10, $11, $12, \
      now() + $13 * interval '1 ms') RETURNING seq";

#[async_trait]
impl Writer for PostgresWriter {
    async fn insert(&mut self, row: &NewRow) -> i64 {
        let (json, bytes) = match &row.payload {
            Payload::Json(text) | Payload::Text(text) => {
                (Some(std::str::from_utf8(text).expect("UTF-8")), None)
            }
            Payload::Binary(bytes) => (None, Some(&bytes[..])),
            Payload::Tombstone => (None, None),
        };
        let seq = sqlx::query_scalar(INSERT)
            .bind(row.id)
            .bind(&row.queue)
            .bind(&row.aggregate_type)
            .bind(&row.aggregate_id)
            .bind(&row.event_type)
            .bind(json)
            .bind(bytes)
            .bind(&row.content_type)
            .bind(&row.headers)
            .bind(&row.destination)
            .bind(row.max_retries.map(|n| i32::try_from(n).expect("max_retries fits in i32")))
            .bind(row.priority)
            .bind(delay_ms(row.when).map(|ms| ms as f64))
            .fetch_one(&mut self.conn)
            .await
            .expect("insert");
        if row.when == When::Parked {
            let park = sqlx::query("UPDATE outbox_tasks SET available_at = 'infinity' WHERE id = $1");
            park.bind(row.id).execute(&mut self.conn).await.expect("park");
        }
        seq
    }

    async fn cancel_job(&mut self, id: Uuid) -> bool {
        outbox_schema::cancel_job(&mut self.conn, id).await.expect("cancel")
    }

    async fn reschedule_job(&mut self, id: Uuid, run_at: RunAt) -> bool {
        outbox_schema::reschedule_job(&mut self.conn, id, run_at).await.expect("reschedule")
    }

    async fn keep_seqs(&mut self) {
        run(&mut self.conn, "SET LOCAL outbox.keeps_seq = on".to_owned()).await;
    }

    async fn lock_row(&mut self, seq: i64) {
        run(&mut self.conn, format!("SELECT FROM outbox_tasks WHERE seq = {seq} FOR UPDATE")).await;
    }

    async fn lock_queue(&mut self, queue: &str) {
        run(&mut self.conn, format!("SELECT FROM outbox_queues WHERE queue = '{queue}' FOR UPDATE")).await;
    }

    async fn commit(self: Box<Self>) {
        self.end("COMMIT").await;
    }

    async fn rollback(self: Box<Self>) {
        self.end("ROLLBACK").await;
    }
}
