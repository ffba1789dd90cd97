//! Tests that a flood of dead letters hides no other error or queue, and that its figures are exact or marked.

use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_tests::console::ConsoleProcess;
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Fixture, on_both_engines};

use crate::bulk_actions::{document, words};

const CONFIG: &str =
    "[queues]\ndefault.sink = \"null\"\nsmall.sink = \"null\"\n[sinks.null]\ntype = \"null\"\n";

/// Adds dead letters that are newer than all others. They have their error as their type.
async fn fail(fixture: &mut Fixture, queue: &str, count: u32, error: &str) -> Result<()> {
    let sql = format!(
        "WITH RECURSIVE g(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM g WHERE i < {count})
         INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, last_error)
         SELECT '{queue}', '{error}', CAST(i AS TEXT), '{error}', '{error}' FROM g"
    );
    fixture.execute(&sql).await?;
    fixture.execute("UPDATE outbox_tasks SET status = 'FAILED' WHERE status = 'PENDING'").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_hides_no_queue_and_no_error() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
        fail(&mut fixture, "small", 3, "elsewhere").await?;
        fail(&mut fixture, "default", 1, "rare").await?;
        fixture.backdate("outbox_tasks", "failed_at", Duration::from_hours(1)).await?;
        fail(&mut fixture, "default", 22_000, "flood").await?;
        fail(&mut fixture, "default", 2, "newest").await?;
        let console = ConsoleProcess::start(&mut fixture)?;

        let page = console.open("/failures")?;
        assert_eq!(page.heading(), "22,006 events failed.");
        let groups: Vec<_> = page
            .between("<strong>", "</strong>")
            .into_iter()
            .zip(page.between("<b class=\"n\">", "</b>"))
            .collect();
        let figure = |error: &str| groups.iter().find(|group| group.0 == error).map_or("", |group| &group.1);
        ensure!(
            figure("flood").starts_with("~2") && figure("elsewhere") == "3" && figure("newest") == "~2",
            "{groups:?}"
        );
        for filter in ["error=rare", "type=rare", "queue=default&until=30m"] {
            assert_eq!(
                console.open(&format!("/failures?{filter}"))?.heading(),
                "1 event failed.",
                "{filter}"
            );
        }
        ensure!(!console.open("/failures?error=other")?.between("id=\"answer\">", "<h1>")[0].contains("#ok"));
        let retry = page.between("<a class=\"btn\" href=\"", "\"").remove(0);
        assert_eq!(console.open(&retry)?.heading(), "Retry 22,000 events?");

        let why = fixture.outbox(&words("why"))?;
        assert_contains(&why, &["flood", "newest", "elsewhere"]);
        let listed = document(&fixture.outbox(&words("failed groups --error newest --format json"))?)?;
        ensure!(listed[0]["count"] == 2 && listed[0]["is_estimate"] == false, "{listed}");
        Ok(())
    })
    .await
}
