//! Adopts a table while producers and the old poller are using it.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Database, Engine};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{ADOPT_EVENTS, App, EVENTS, on_both_engines, run};

on_both_engines!(no_event_is_lost_and_no_producer_fails);

const PRODUCERS: u64 = 3;

/// Writes the numbers that leave the remainder `producer`, under one key. Returns those that it has committed.
async fn produce(mut database: Database, producer: u64, stop: CancellationToken) -> Result<Vec<u64>> {
    let mut committed = Vec::new();
    for n in (producer..).step_by(PRODUCERS as usize).take_while(|_| !stop.is_cancelled()) {
        run(
            &mut database,
            &format!(
                "BEGIN; INSERT INTO events (n, aggregate_id, payload) VALUES ({n}, '{producer}', '{n}')"
            ),
        )
        .await?;
        sleep(Duration::from_millis(1)).await;
        run(&mut database, if n % 11 == 0 { "ROLLBACK" } else { "COMMIT" }).await?;
        committed.extend((n % 11 != 0).then_some(n));
        sleep(Duration::from_millis(10)).await;
    }
    Ok(committed)
}

/// Publishes rows more slowly than they arrive, and gives up on some. Returns those that it has published.
async fn poll(mut database: Database, stop: CancellationToken) -> Result<Vec<u64>> {
    let mut published = Vec::new();
    while !stop.is_cancelled() {
        let next = database
            .number("SELECT CAST(coalesce(min(n), -1) AS bigint) FROM events WHERE status = 'PENDING'")
            .await?;
        database.execute(&format!("UPDATE events SET status = 'PROCESSING' WHERE n = {next}")).await?;
        sleep(Duration::from_millis(15)).await;
        let status = if next % 4 == 0 { "FAILED" } else { "PUBLISHED" };
        published.extend(u64::try_from(next).ok().filter(|_| status == "PUBLISHED"));
        database.execute(&format!("UPDATE events SET status = '{status}' WHERE n = {next}")).await?;
    }
    Ok(published)
}

async fn no_event_is_lost_and_no_producer_fails(engine: Engine) -> Result<()> {
    let mut app = App::new(engine, EVENTS).await?;
    let (stop, mut producers) = (CancellationToken::new(), Vec::new());
    for producer in 0..PRODUCERS {
        producers.push(tokio::spawn(produce(app.connect().await?, producer, stop.clone())));
    }
    let poller = tokio::spawn(poll(app.connect().await?, stop.clone()));
    let has_work = "SELECT count(*) WHERE (SELECT count(*) FROM events WHERE status = 'PENDING') > 50 \
                    AND EXISTS (SELECT 1 FROM events WHERE status = 'FAILED')";
    app.fixture.until(has_work, 1, HANG_TIMEOUT).await?;
    for _ in 0..2 {
        tokio::task::block_in_place(|| app.fixture.outbox(&ADOPT_EVENTS))?;
        sleep(Duration::from_millis(500)).await;
    }
    stop.cancel();
    let committed = try_join_all(producers).await?.into_iter().collect::<Result<Vec<_>>>()?.concat();

    let deliveries = [poller.await??, app.deliver()?].concat();
    let (mut seen, mut latest) = (BTreeSet::new(), HashMap::new());
    for n in deliveries.into_iter().filter(|n| seen.insert(*n)) {
        ensure!(latest.insert(n % PRODUCERS, n) < Some(n), "{n} arrived after a later event of its key");
    }
    let dead_letters =
        app.fixture.texts("SELECT CAST(payload AS text) FROM outbox_tasks WHERE status = 'FAILED'").await?;
    ensure!(!dead_letters.is_empty());
    seen.extend(dead_letters.iter().filter_map(|n| n.parse::<u64>().ok()));
    assert_eq!(seen, committed.into_iter().collect());
    app.fixture.check_invariants().await
}
