//! Fills the outbox table with jobs, pending events or already delivered events.

use std::time::Duration;

use anyhow::{Result, ensure};
use sqlx::{Connection, PgConnection};

use crate::engine::{Database, Engine, Server, open_sqlite};
use crate::in_process;
use crate::producers::Writer;
use crate::workload::Workload;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The newest event is delivered last, so this reads one index entry and does not slow the drain.
pub(crate) const NEWEST_UNSETTLED: &str = "
SELECT seq FROM outbox_tasks WHERE settled_at IS NULL AND available_at IS NULL
ORDER BY queue DESC, seq DESC LIMIT 1";

const INSERT_PENDING_POSTGRES: &str = "
INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload)
SELECT 'Order', (i::bigint * 7919 % $2)::text, json_build_object('n', i, 'pad', repeat('x', $3))
FROM generate_series(1, $1::int) i";

const INSERT_PENDING_SQLITE: &str = "
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?1)
INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload)
SELECT printf('%08x-0000-4000-8000-%012x', i, i), 'Order', i * 7919 % ?2,
  json_object('n', i, 'pad', printf('%.*c', ?3, 'x'))
FROM n";

// As after real deliveries, each batch of 500 events has its own `settled_at`.
const INSERT_PUBLISHED_POSTGRES: &str = "
INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload, status, settled_at)
SELECT 'Order', (i::bigint * 7919 % $2)::text, json_build_object('n', i, 'pad', repeat('x', $3)), 'PUBLISHED',
  now() - ($1 - i) / 500 * interval '1 ms'
FROM generate_series(1, $1::int) i";

const INSERT_PUBLISHED_SQLITE: &str = "
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?1)
INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload, status, settled_at)
SELECT printf('%08x-0000-4000-9000-%012x', i, i), 'Order', i * 7919 % ?2,
  json_object('n', i, 'pad', printf('%.*c', ?3, 'x')), 'PUBLISHED', unixepoch() * 1000 - (?1 - i) / 500
FROM n";

// With zero keys, these two statements write the same rows as `outbox_enqueue_job`.
const INSERT_JOBS_POSTGRES: &str = "
SELECT count(outbox_enqueue(CASE $2 WHEN 0 THEN 'outbox-job' ELSE 'Order' END,
  coalesce((i::bigint * 7919 % nullif($2, 0))::text, gen_random_uuid()::text),
  json_build_object('n', i, 'pad', repeat('x', $3)), 'bench'))
FROM generate_series(1, $1::int) i";

const INSERT_JOBS_SQLITE: &str = "
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?1)
INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, payload)
SELECT CASE ?2 WHEN 0 THEN 'outbox-job' ELSE 'Order' END, coalesce(i * 7919 % nullif(?2, 0), lower(hex(randomblob(16)))),
  'bench', json_object('n', i, 'pad', printf('%.*c', ?3, 'x'))
FROM n";

/// Inserts the workload's events, then runs a vacuum on PostgreSQL or a checkpoint on SQLite. Doing this
/// maintenance now keeps it out of the measurement.
pub(crate) async fn fill(engine: Engine, url: &str, work: &Workload) -> Result<()> {
    load(engine, url, work, INSERT_PENDING_POSTGRES, INSERT_PENDING_SQLITE).await?;
    maintain(engine, url).await
}

/// Gives every event the context of a trace that is not sampled. Then maintains the table as in [`fill`].
pub(crate) async fn add_unsampled_trace(engine: Engine, url: &str) -> Result<()> {
    let headers = r#"{"traceparent": "00-0123456789abcdef0123456789abcdef-0123456789abcdef-00"}"#;
    update(engine, url, format!("UPDATE outbox_tasks SET headers = '{headers}'")).await
}

async fn update(engine: Engine, url: &str, sql: String) -> Result<()> {
    let sql = sqlx::raw_sql(sqlx::AssertSqlSafe(sql));
    match engine {
        Engine::Postgres => _ = sql.execute(&mut PgConnection::connect(url).await?).await?,
        Engine::Sqlite => _ = sql.execute(&mut open_sqlite(url).await?).await?,
    }
    maintain(engine, url).await
}

async fn maintain(engine: Engine, url: &str) -> Result<()> {
    match engine {
        Engine::Postgres => {
            let mut db = PgConnection::connect(url).await?;
            sqlx::raw_sql("VACUUM ANALYZE outbox_tasks").execute(&mut db).await?;
        }
        // Closing the last connection checkpoints the WAL.
        Engine::Sqlite => open_sqlite(url).await?.close().await?,
    }
    Ok(())
}

/// Creates a database with empty outbox tables.
pub(crate) async fn empty(server: &Server) -> Result<Database> {
    let database = server.fresh_database().await?;
    in_process::open(server.engine(), &database).await?.close().await;
    Ok(database)
}

/// Like [`fill`], but inserts jobs. If `work.keys` is zero, the jobs have no ordering key.
pub(crate) async fn fill_with_jobs(engine: Engine, url: &str, work: &Workload) -> Result<()> {
    load(engine, url, work, INSERT_JOBS_POSTGRES, INSERT_JOBS_SQLITE).await?;
    maintain(engine, url).await
}

/// Creates a database with a backlog of jobs.
pub(crate) async fn with_jobs(server: &Server, work: &Workload) -> Result<Database> {
    let database = empty(server).await?;
    fill_with_jobs(server.engine(), &database.url, work).await?;
    Ok(database)
}

/// Creates a database that already contains `rows` delivered events.
pub(crate) async fn with_retained_rows(server: &Server, work: &Workload, rows: u32) -> Result<Database> {
    let database = empty(server).await?;
    let kept = Workload { rows, ..*work };
    load(server.engine(), &database.url, &kept, INSERT_PUBLISHED_POSTGRES, INSERT_PUBLISHED_SQLITE).await?;
    Ok(database)
}

async fn load(
    engine: Engine,
    url: &str,
    work: &Workload,
    postgres: &'static str,
    sqlite: &'static str,
) -> Result<()> {
    let (rows, keys, pad) = (i32::try_from(work.rows)?, i64::from(work.keys), i32::try_from(work.pad())?);
    match engine {
        Engine::Postgres => {
            let mut db = PgConnection::connect(url).await?;
            sqlx::query(postgres).bind(rows).bind(keys).bind(pad).execute(&mut db).await?;
        }
        Engine::Sqlite => {
            let mut db = open_sqlite(url).await?;
            sqlx::query(sqlite).bind(rows).bind(keys).bind(pad).execute(&mut db).await?;
        }
    }
    Ok(())
}

/// Counts the events that are pending or in flight.
pub(crate) async fn unsettled(engine: Engine, url: &str) -> Result<i64> {
    count(engine, url, "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL").await
}

/// Waits until no event is ready or in flight. Calls `check` between polls, and stops if it fails.
pub(crate) async fn wait_until_drained(
    engine: Engine,
    url: &str,
    mut check: impl FnMut() -> Result<()>,
) -> Result<()> {
    let mut db = Writer::connect(engine, url).await?;
    while match &mut db {
        Writer::Postgres(db) => sqlx::query(NEWEST_UNSETTLED).fetch_optional(db).await?.is_some(),
        Writer::Sqlite(db) => sqlx::query(NEWEST_UNSETTLED).fetch_optional(db).await?.is_some(),
    } {
        check()?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Fails unless the store has exactly `expected` delivered events.
pub(crate) async fn check_delivered(engine: Engine, url: &str, expected: u32) -> Result<()> {
    let delivered =
        count(engine, url, "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'").await?;
    ensure!(
        delivered == i64::from(expected),
        "the store has {delivered} delivered events instead of {expected}"
    );
    Ok(())
}

/// Counts the retained jobs that succeeded without a failed attempt or an expired lease.
pub(crate) async fn completed_without_retry(engine: Engine, url: &str) -> Result<i64> {
    let sql = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED' AND retry_count + lost_count = 0";
    count(engine, url, sql).await
}

async fn count(engine: Engine, url: &str, sql: &'static str) -> Result<i64> {
    Ok(match engine {
        Engine::Postgres => sqlx::query_scalar(sql).fetch_one(&mut PgConnection::connect(url).await?).await?,
        Engine::Sqlite => sqlx::query_scalar(sql).fetch_one(&mut open_sqlite(url).await?).await?,
    })
}
