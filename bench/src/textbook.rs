//! The textbook baseline: a typical polling outbox that an application might implement itself.
//!
//! It indexes `(status, created_at)`, stores payloads as `jsonb`, and uses one UPDATE to claim a batch and
//! another to settle it. It has no per-key ordering, leases or protection against stale pollers.

use std::time::Duration;

use anyhow::Result;
use sqlx::{Connection, PgConnection, Row, SqliteConnection};

use crate::engine::Engine;
use crate::producers::Writer;
use crate::workload::Workload;

/// The line that [`poll`] and `mysql-poller` print once they are ready.
pub(crate) const STARTED_MESSAGE: &str = "textbook loop started";

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLL_BATCH_SIZE: u32 = 500;

/// Gives a table that starts empty the plans of a large one, and plans each statement only once.
const POSTGRES_PLANNER_SETTINGS: &str = "
SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_hashjoin = off; SET enable_mergejoin = off;
SET enable_material = off; SET plan_cache_mode = force_generic_plan";

const POSTGRES_TABLE: &str = "
DROP TABLE IF EXISTS textbook;
CREATE TABLE textbook (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregate_type text NOT NULL, aggregate_id text NOT NULL,
  payload jsonb, status text NOT NULL DEFAULT 'PENDING', retry_count int NOT NULL DEFAULT 0,
  created_at timestamptz NOT NULL DEFAULT clock_timestamp(), updated_at timestamptz);
CREATE INDEX ON textbook (status, created_at);";

const POSTGRES_LOAD: &str = "
INSERT INTO textbook (aggregate_type, aggregate_id, payload)
SELECT 'Order', (i::bigint * 7919 % $2)::text, jsonb_build_object('n', i, 'pad', repeat('x', $3))
FROM generate_series(1, $1::int) i";

const POSTGRES_CLAIM: &str = "
UPDATE textbook SET status = 'PROCESSING', updated_at = now() WHERE id IN (
  SELECT id FROM textbook WHERE status = 'PENDING' ORDER BY created_at LIMIT $1 FOR UPDATE SKIP LOCKED)
RETURNING id, aggregate_type, aggregate_id, payload::text";

const POSTGRES_SETTLE: &str =
    "UPDATE textbook SET status = 'PUBLISHED', updated_at = now() WHERE id = ANY($1)";

const SQLITE_TABLE: &str = "
DROP TABLE IF EXISTS textbook;
CREATE TABLE textbook (
  id TEXT PRIMARY KEY, aggregate_type TEXT NOT NULL, aggregate_id TEXT NOT NULL, payload TEXT,
  status TEXT NOT NULL DEFAULT 'PENDING', retry_count INTEGER NOT NULL DEFAULT 0,
  created_at INTEGER NOT NULL, updated_at INTEGER);
CREATE INDEX textbook_status ON textbook (status, created_at);";

const SQLITE_LOAD: &str = "
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?1)
INSERT INTO textbook (id, aggregate_type, aggregate_id, payload, created_at)
SELECT lower(hex(randomblob(16))), 'Order', i * 7919 % ?2, json_object('n', i, 'pad', printf('%.*c', ?3, 'x')), i
FROM n";

const SQLITE_CLAIM: &str = "
UPDATE textbook SET status = 'PROCESSING', updated_at = unixepoch() WHERE id IN (
  SELECT id FROM textbook WHERE status = 'PENDING' ORDER BY created_at LIMIT ?1)
RETURNING id, aggregate_type, aggregate_id, payload";

const SQLITE_SETTLE: &str = "
UPDATE textbook SET status = 'PUBLISHED', updated_at = unixepoch('subsec') * 1000
WHERE id IN (SELECT value FROM json_each(?1))";

/// Inserts one event. The parameters are the aggregate id and the payload.
pub(crate) const POSTGRES_INSERT: &str =
    "INSERT INTO textbook (aggregate_type, aggregate_id, payload) VALUES ('Order', $1, $2::jsonb)";

/// Inserts one event. The parameters are the aggregate id, the payload and the event id.
pub(crate) const SQLITE_INSERT: &str = "
INSERT INTO textbook (id, aggregate_type, aggregate_id, payload, created_at)
VALUES (?3, 'Order', ?1, ?2, unixepoch('subsec') * 1000)";

pub(crate) async fn create_postgres_table(db: &mut PgConnection) -> Result<()> {
    sqlx::raw_sql(POSTGRES_TABLE).execute(db).await?;
    Ok(())
}

pub(crate) async fn create_sqlite_table(db: &mut SqliteConnection) -> Result<()> {
    sqlx::raw_sql(SQLITE_TABLE).execute(db).await?;
    Ok(())
}

/// Creates the PostgreSQL table and inserts the workload's events.
pub(crate) async fn load_postgres(db: &mut PgConnection, work: &Workload) -> Result<()> {
    create_postgres_table(db).await?;
    sqlx::query(POSTGRES_LOAD)
        .bind(i32::try_from(work.rows)?)
        .bind(i64::from(work.keys))
        .bind(i32::try_from(work.pad())?)
        .execute(&mut *db)
        .await?;
    sqlx::raw_sql("VACUUM ANALYZE textbook").execute(db).await?;
    Ok(())
}

async fn deliver_postgres_batch(db: &mut PgConnection, batch: u32) -> Result<u64> {
    let rows = sqlx::query(POSTGRES_CLAIM).bind(i64::from(batch)).fetch_all(&mut *db).await?;
    if rows.is_empty() {
        return Ok(0);
    }
    let ids = rows
        .iter()
        .map(|row| {
            std::hint::black_box(row.try_get::<&str, _>(3)?);
            row.try_get::<sqlx::types::Uuid, _>(0)
        })
        .collect::<Result<Vec<_>, _>>()?;
    sqlx::query(POSTGRES_SETTLE).bind(ids).execute(&mut *db).await?;
    Ok(rows.len() as u64)
}

/// Creates the SQLite table and inserts the workload's events.
pub(crate) async fn load_sqlite(db: &mut SqliteConnection, work: &Workload) -> Result<()> {
    create_sqlite_table(db).await?;
    sqlx::query(SQLITE_LOAD)
        .bind(i64::from(work.rows))
        .bind(i64::from(work.keys))
        .bind(i64::from(work.pad()))
        .execute(db)
        .await?;
    Ok(())
}

async fn deliver_sqlite_batch(db: &mut SqliteConnection, batch: u32) -> Result<u64> {
    let mut tx = db.begin_with("BEGIN IMMEDIATE").await?;
    let rows = sqlx::query(SQLITE_CLAIM).bind(i64::from(batch)).fetch_all(&mut *tx).await?;
    tx.commit().await?;
    if rows.is_empty() {
        return Ok(0);
    }
    let ids = rows
        .iter()
        .map(|row| {
            std::hint::black_box(row.try_get::<&str, _>(3)?);
            row.try_get::<String, _>(0)
        })
        .collect::<Result<Vec<_>, _>>()?;
    let ids = serde_json::to_string(&ids)?;
    let mut tx = db.begin_with("BEGIN IMMEDIATE").await?;
    sqlx::query(SQLITE_SETTLE).bind(ids).execute(&mut *tx).await?;
    tx.commit().await?;
    Ok(rows.len() as u64)
}

/// Claims and settles one batch, and returns its size.
async fn deliver_batch(db: &mut Writer, batch: u32) -> Result<u64> {
    match db {
        Writer::Postgres(db) => deliver_postgres_batch(db, batch).await,
        Writer::Sqlite(db) => deliver_sqlite_batch(db, batch).await,
    }
}

/// Drains the table and returns the number of rows processed.
pub(crate) async fn drain(db: &mut Writer, batch: u32) -> Result<u64> {
    let mut drained = 0;
    while let rows @ 1.. = deliver_batch(db, batch).await? {
        drained += rows;
    }
    Ok(drained)
}

/// Creates the table, and polls it until the process is killed.
pub(crate) async fn poll(engine: Engine, url: &str) -> Result<()> {
    let mut db = Writer::connect(engine, url).await?;
    match &mut db {
        Writer::Postgres(db) => {
            create_postgres_table(db).await?;
            sqlx::raw_sql(POSTGRES_PLANNER_SETTINGS).execute(db).await?;
        }
        Writer::Sqlite(db) => create_sqlite_table(db).await?,
    }
    println!("{STARTED_MESSAGE}");
    loop {
        if deliver_batch(&mut db, POLL_BATCH_SIZE).await? < POLL_BATCH_SIZE.into() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
