//! The textbook baseline on MySQL: locks a batch with `SKIP LOCKED`, and deletes it in the same transaction.
//! It has no per-key ordering, retries or dead letters.
//!
//! `outbox-bench` starts this program with the database's URL. It prints each event's delay in microseconds,
//! because the deleted rows cannot be queried afterwards.
#![allow(clippy::print_stdout)]

use std::error::Error;
use std::time::Duration;

use sqlx::types::time::{OffsetDateTime, PrimitiveDateTime};
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, Row};

// These are the same as for the relay's source.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const BATCH_SIZE: u32 = 1_000;

const CLAIM: &str = "
SELECT seq, created_at, payload, id, queue, aggregate_type, aggregate_id FROM outbox_tasks
WHERE status = 'PENDING' ORDER BY seq LIMIT ? FOR UPDATE SKIP LOCKED";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let url = std::env::args().nth(1).ok_or("usage: mysql-poller URL")?;
    let mut db = MySqlConnection::connect(&url).await?;
    // At REPEATABLE READ, the claim's gap locks would block the application's inserts.
    sqlx::raw_sql("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED").execute(&mut db).await?;
    println!("textbook loop started");
    loop {
        if deliver_batch(&mut db).await? < BATCH_SIZE as usize {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Claims and deletes one batch, and returns its size.
async fn deliver_batch(db: &mut MySqlConnection) -> sqlx::Result<usize> {
    let mut tx = db.begin().await?;
    let rows = sqlx::query(CLAIM).bind(BATCH_SIZE).fetch_all(&mut *tx).await?;
    let (now, mut seqs, mut delays) = (OffsetDateTime::now_utc(), Vec::new(), Vec::new());
    for row in &rows {
        std::hint::black_box(row.try_get::<&[u8], _>("payload")?);
        seqs.push(row.try_get::<i64, _>("seq")?.to_string());
        let created_at = row.try_get::<PrimitiveDateTime, _>("created_at")?.assume_utc();
        delays.push((now - created_at).whole_microseconds().to_string());
    }
    if !rows.is_empty() {
        // Print before the commit, so that the output is complete once the table is empty.
        println!("{}", delays.join("\n"));
        let delete = format!("DELETE FROM outbox_tasks WHERE seq IN ({})", seqs.join(","));
        sqlx::raw_sql(AssertSqlSafe(delete)).execute(&mut *tx).await?;
    }
    tx.commit().await?;
    Ok(rows.len())
}
