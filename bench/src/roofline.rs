//! Estimates the database's maximum throughput (the roofline) by running claim and settle statements in a
//! loop, without a relay.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use outbox_store::{ClaimLimits, Claimed, Published, QueuePolicy, Settled, Verdict};
use sqlx::{Connection, PgConnection, Row};

use crate::backlog::fill;
use crate::cost::{Cost, Meter};
use crate::engine::Server;
use crate::in_process;
use crate::workload::Workload;

/// Measures a loop that calls the store's `claim` and `settle` methods directly.
pub(crate) async fn store_loop(server: &Server, work: &Workload, published: Published) -> Result<Cost> {
    let database = server.fresh_database().await?;
    let store = in_process::open(server.engine(), &database).await?;
    fill(server.engine(), &database.url, work).await?;
    let mut policy = QueuePolicy::named("default");
    policy.batch = work.baseline_batch();
    policy.published = published;
    let policy = Arc::new(policy);
    let mut claimer = store.claimer(Arc::clone(&policy));
    store.register_queues(&["default"]).await?;
    let meter = Meter::start(server).await?;
    let mut drained = 0;
    while let Claimed::Rows(claim) = claimer.claim(ClaimLimits::of(&policy)).await?.claimed {
        let verdicts = vec![Verdict::Published { receipt: None }; claim.events.len()];
        let settled = store.settle(&policy, &claim, &verdicts, 0).await?;
        ensure!(settled == Settled::Done, "a claim expired before it was settled");
        drained += claim.events.len();
    }
    let cost = meter.stop(server, drained as u64).await?;
    ensure!(drained == work.rows as usize, "the store loop drained {drained} of {} rows", work.rows);
    store.close().await;
    Ok(cost)
}

/// Measures the minimal PostgreSQL protocol in `bench/sketch`, which deletes the rows that it drains.
pub(crate) async fn sketch(server: &Server, work: &Workload) -> Result<Cost> {
    let database = server.fresh_database().await?;
    let mut db = PgConnection::connect(&database.url).await?;
    sqlx::raw_sql(include_str!("../sketch/schema.sql")).execute(&mut db).await?;
    sqlx::query(include_str!("../sketch/load.sql"))
        .bind(i32::try_from(work.rows)?)
        .bind(i64::from(work.keys))
        .bind(i32::try_from(work.pad())?)
        .execute(&mut db)
        .await?;
    sqlx::raw_sql("VACUUM ANALYZE tasks").execute(&mut db).await?;
    let meter = Meter::start(server).await?;
    let drained = drain_sketch(&mut db, work.baseline_batch()).await?;
    let cost = meter.stop(server, drained).await?;
    ensure!(drained == u64::from(work.rows), "the minimal protocol drained {drained} of {} rows", work.rows);
    Ok(cost)
}

async fn drain_sketch(db: &mut PgConnection, batch: u32) -> Result<u64> {
    let (mut token, mut from, mut drained) = (0_i64, 0_i64, 0);
    loop {
        token += 1;
        let claim = sqlx::query(include_str!("../sketch/claim.sql"));
        let rows = claim.bind(token).bind(i32::try_from(batch)?).bind(from).fetch_all(&mut *db).await?;
        if rows.is_empty() {
            return Ok(drained);
        }
        let mut row_ids = Vec::with_capacity(rows.len());
        from = i64::MAX;
        for row in &rows {
            std::hint::black_box(row.try_get::<&str, _>(4)?);
            row_ids.push(row.try_get::<&str, _>(1)?);
            from = from.min(row.try_get(0)?);
        }
        let settle = sqlx::query_scalar::<_, i32>(include_str!("../sketch/settle.sql"));
        let settled = settle.bind(token).bind(&row_ids).fetch_one(&mut *db).await?;
        ensure!(settled == i32::try_from(rows.len())?, "{settled} of {} rows were settled", rows.len());
        drained += rows.len() as u64;
    }
}

/// Measures a minimal SQLite loop that claims a batch in one transaction and deletes it in the next. The loop
/// has no ordering or leases. `synchronous` sets the pragma of the same name.
pub(crate) async fn sql_loop(server: &Server, work: &Workload, synchronous: &str) -> Result<Cost> {
    let database = server.fresh_database().await?;
    in_process::open(server.engine(), &database).await?.close().await;
    fill(server.engine(), &database.url, work).await?;
    let path = database.url.strip_prefix("sqlite://").context("expected a sqlite:// URL")?;
    let mut db = rusqlite::Connection::open(path)?;
    db.pragma_update(None, "synchronous", synchronous)?;
    let meter = Meter::start(server).await?;
    let drained = drain_sqlite(&mut db, work.baseline_batch())?;
    let cost = meter.stop(server, drained).await?;
    ensure!(drained == u64::from(work.rows), "the SQL loop drained {drained} of {} rows", work.rows);
    Ok(cost)
}

fn drain_sqlite(db: &mut rusqlite::Connection, batch: u32) -> Result<u64> {
    let (mut token, mut from, mut drained) = (0_i64, 0_i64, 0);
    loop {
        token += 1;
        let seqs = claim_sqlite(db, token, from, batch)?;
        if seqs.is_empty() {
            return Ok(drained);
        }
        from = seqs.iter().copied().min().unwrap_or(from);
        let tx = db.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate)?;
        let deleted = tx
            .prepare_cached(include_str!("../sketch/sqlite_settle.sql"))?
            .execute((serde_json::to_string(&seqs)?, token))?;
        tx.commit()?;
        ensure!(deleted == seqs.len(), "{deleted} of {} rows were deleted", seqs.len());
        drained += deleted as u64;
    }
}

fn claim_sqlite(db: &mut rusqlite::Connection, token: i64, from: i64, batch: u32) -> Result<Vec<i64>> {
    let tx = db.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate)?;
    let seqs = {
        let mut claim = tx.prepare_cached(include_str!("../sketch/sqlite_claim.sql"))?;
        let rows = claim.query_map((token, from, batch), |row| {
            for column in 1..=4 {
                std::hint::black_box(row.get_ref(column)?.as_str()?);
            }
            row.get(0)
        })?;
        rows.collect::<Result<Vec<i64>, _>>()?
    };
    tx.commit()?;
    Ok(seqs)
}
