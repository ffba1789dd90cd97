//! Tests the history of each backlog's size, which processes record in their heartbeats.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::job_queue::stop;
use serde_json::{Value, json};
use time::OffsetDateTime;
use tokio::time::{Instant, sleep};

use super::{HOUR, hang_statements, insert, job_queues, now_plus, skip_seq_values};

const COLUMNS: &str = "queue, aggregate_id, created_at";

/// Runs a worker for the queue `idle` until it has reported a history that meets a condition, and returns that history.
async fn record_until(fixture: &mut Fixture, condition: impl Fn(&Value) -> bool) -> Result<Value> {
    fixture.execute("DELETE FROM outbox_relays").await?;
    let mut worker = fixture.start(&["work", "idle", "--", "true"])?;
    let end = Instant::now() + HANG_TIMEOUT;
    loop {
        let report = fixture.texts("SELECT CAST(report AS text) FROM outbox_relays").await?.concat();
        let history =
            serde_json::from_str::<Value>(&report).unwrap_or_default()["observations"]["history"].clone();
        if condition(&history) {
            return stop(&mut worker).map(|_| history);
        }
        ensure!(Instant::now() < end, "unexpected history in {report}");
        sleep(Duration::from_millis(100)).await;
    }
}

/// Returns a queue's size in the last minute that has an entry.
fn latest<'h>(history: &'h Value, queue: &str) -> Option<&'h Value> {
    history["sizes"][queue].as_object()?.values().next_back()
}

/// Returns the points in the history that `outbox backlog` prints, such as `12 (5 min ago)`.
fn printed_points(fixture: &Fixture, queue: &str) -> Result<Vec<String>> {
    let text = fixture.outbox(&["backlog", queue])?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("Waiting over 30 s (peak per minute): ")?.split('.').next());
    Ok(line.into_iter().flat_map(|line| line.split(", ")).map(str::to_owned).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_process_records_the_old_and_due_rows_of_each_queue() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture =
            job_queues(engine, &["idle", "mail", "paused"], "alert_after_waiting = '15m'").await?;
        fixture.outbox(&["pause", "paused"])?;
        let (old, future) = (now_plus(engine, -120), now_plus(engine, HOUR));
        insert(&mut fixture, 11_000, COLUMNS, &format!("'mail', n, {old}")).await?;
        skip_seq_values(&mut fixture).await?;
        insert(&mut fixture, 7, COLUMNS, &format!("'paused', n, {old}")).await?;
        insert(&mut fixture, 5, COLUMNS, &format!("'mail', n, {future}")).await?;
        insert(&mut fixture, 5, &format!("{COLUMNS}, available_at"), &format!("'mail', -n, {old}, {future}"))
            .await?;

        let is_counted = |history: &Value| {
            ["mail", "paused"].iter().all(|queue| latest(history, queue).is_some_and(Value::is_u64))
        };
        let history = record_until(&mut fixture, is_counted).await?;
        let sizes = ["mail", "paused", "idle"].map(|queue| latest(&history, queue));
        assert_eq!(sizes, [Some(&json!(11_000)), Some(&json!(7)), None], "{engine:?}");
        for (queue, size) in [("mail", "11,000 ("), ("idle", "0 (")] {
            let points = printed_points(&fixture, queue)?;
            ensure!(points.last().is_some_and(|point| point.starts_with(size)), "{queue}: {points:?}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_count_that_times_out_leaves_a_gap() -> Result<()> {
    let mut fixture = job_queues(Engine::Postgres, &["idle", "mail"], "").await?;
    insert(&mut fixture, 5, COLUMNS, &format!("'mail', n, {}", now_plus(Engine::Postgres, -120))).await?;
    hang_statements(&mut fixture, "last_ready", i64::MAX).await?;
    let history = record_until(&mut fixture, |history| latest(history, "mail").is_some()).await?;
    assert_eq!(latest(&history, "mail"), Some(&Value::Null));
    assert_eq!(printed_points(&fixture, "mail")?, [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn minutes_without_a_report_or_a_count_are_not_printed_as_zero() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queues(engine, &["mail"], "").await?;
        fixture.wait_for_sessions_to_end().await?;
        let report = fixture.texts("SELECT CAST(report AS text) FROM outbox_relays").await?.concat();
        let mut report: Value = serde_json::from_str(&report).context("no heartbeat")?;
        let minute = || OffsetDateTime::now_utc().unix_timestamp() / 60;
        let now = minute();
        let [expired, empty, flooded, timed_out] = [70, 50, 15, 2].map(|ago| now - ago);
        report["observations"]["history"] = json!({
            "minutes": [expired, empty, flooded, timed_out],
            "sizes": {"mail": {expired.to_string(): 9, flooded.to_string(): 310_000, timed_out.to_string(): null}},
        });
        fixture.execute(&format!("UPDATE outbox_relays SET report = '{report}'")).await?;
        let points = printed_points(&fixture, "mail")?;
        let expected = |passed| [format!("0 ({} min ago)", 50 + passed), format!("310,000 ({} min ago)", 15 + passed)];
        ensure!((0..=minute() - now).any(|passed| points == expected(passed)), "{points:?}");
        ensure!(fixture.outbox(&["backlog", "mail"])?.contains("No process has counted"));
        Ok(())
    })
    .await
}
