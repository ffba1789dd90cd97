//! Tests the size of a backlog in `outbox status` and in `outbox_pending`.

use anyhow::{Context, Result};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::http::{free_address, scrape};
use outbox_tests::process::wait_until;
use serde_json::{Value, json};

use super::{HOUR, column, find, hang_statements, insert, job_queues, json_of, now_plus, skip_seq_values};

const CONFIG: &str = "[queues.served]\nsink = 'null'\n[sinks.null]\ntype = 'null'\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_size_depends_only_on_the_queues_own_rows() -> Result<()> {
    on_both_engines(async |engine| {
        // Each queue has more than the 10,000 rows that PostgreSQL's statistics read.
        let sizes =
            [("delayed", 12_000), ("early", 12_000), ("gap", 11_000), ("one-key", 13_000), ("woven", 14_000)];
        let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
        insert(&mut fixture, 12_000, "queue, aggregate_id", "'early', n").await?;
        insert(&mut fixture, 10_500, "queue, aggregate_id", "'gap', n").await?;
        skip_seq_values(&mut fixture).await?;
        insert(&mut fixture, 500, "queue, aggregate_id", "'gap', n").await?;
        // The first rows of `woven` are adjacent, and the rest lie between those of another queue.
        insert(&mut fixture, 10_000, "queue, aggregate_id", "'woven', n").await?;
        let (columns, later) = ("queue, aggregate_id, available_at", now_plus(engine, HOUR));
        let values = format!(
            "CASE n % 4 WHEN 0 THEN 'woven' ELSE 'delayed' END, n, CASE WHEN n % 4 > 0 THEN {later} END"
        );
        insert(&mut fixture, 16_000, columns, &values).await?;
        insert(&mut fixture, 13_000, columns, "'one-key', 'acme', NULL").await?;
        let park =
            format!("UPDATE outbox_tasks SET available_at = {} WHERE queue = 'one-key'", engine.infinity());
        fixture.execute(&park).await?;
        skip_seq_values(&mut fixture).await?;

        // A count can time out on a busy machine, but then its figure must be marked.
        let mut status = Value::Null;
        wait_until("exact sizes", HANG_TIMEOUT, || {
            status = json_of(&fixture, "status").unwrap_or_default();
            column(&status, "is_estimate")
                .as_array()
                .is_some_and(|marks| !marks.is_empty() && marks.iter().all(|mark| mark == false))
        })
        .with_context(|| status.to_string())?;
        for (queue, size) in sizes {
            assert_eq!(find(&status, "queue", queue)?["pending"], json!(size), "{engine:?}: {queue}");
        }

        let address = free_address()?;
        let _relay = fixture.relay_listening("relay", &address)?;
        let is_exact = |text: String| {
            sizes
                .iter()
                .all(|(queue, size)| text.contains(&format!("outbox_pending{{queue=\"{queue}\"}} {size}\n")))
        };
        wait_until("exact gauges", HANG_TIMEOUT, || scrape(&address).is_ok_and(is_exact))
            .with_context(|| format!("{:?}", scrape(&address)))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_size_is_marked_as_an_estimate_if_its_count_times_out() -> Result<()> {
    let mut fixture = job_queues(Engine::Postgres, &["large", "small"], "").await?;
    for (queue, count) in [("large", 12_000), ("small", 30)] {
        let values = format!("'{queue}', n, {}", now_plus(Engine::Postgres, -HOUR));
        insert(&mut fixture, count, "queue, aggregate_id, created_at", &values).await?;
    }
    hang_statements(&mut fixture, ") unsettled", i64::MAX).await?;
    let status = json_of(&fixture, "status")?;
    for (queue, pending, is_estimate) in [("large", 12_000, true), ("small", 30, false)] {
        let row = find(&status, "queue", queue)?;
        assert!(row["pending"] == pending && row["is_estimate"] == is_estimate, "{row}");
    }
    let table = fixture.outbox(&["status"])?;
    assert_contains(&table, &["~12,000", "estimate"]);
    assert!(!table.contains("~30"), "{table}");
    let reasons = json_of(&fixture, "why")?;
    for (queue, is_estimate) in [("large", true), ("small", false)] {
        assert_eq!(
            find(&reasons, "queue", queue)?["text"].to_string().contains("estimate"),
            is_estimate,
            "{reasons}"
        );
    }
    Ok(())
}
