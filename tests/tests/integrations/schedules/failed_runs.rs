//! Tests what later ticks do about a run that waits for its retry.

use anyhow::Result;
use outbox_tests::fixture::on_both_engines;
use outbox_tests::schedules::{Site, schedule, short, tick_of};
use serde_json::Value;

const CONFIG: &str = "[queues.ticks]\nworkers = true\nmax_retries = 9\nretry = { initial = \"12m\", factor = 1, jitter = 0 }\n";

/// Fires and runs the schedule at 10:`minute`, with jobs that exit with `code`. Returns the minutes of the jobs' ticks.
fn attempts(site: &Site, minute: u32, settings: &[String], code: i32) -> Result<Vec<String>> {
    let file = site.fixture.path("attempts");
    std::fs::write(&file, "")?;
    let script = format!("echo \"$JOB_HEADERS\" >> '{}'; exit {code}", file.display());
    site.outbox_at(
        &format!("01-01T10:{minute:02}"),
        settings,
        &["work", "ticks", "--once", "--", "sh", "-c", &script],
    )?;
    std::fs::read_to_string(file)?
        .lines()
        .map(|headers| Ok(short(tick_of(headers)?)[9..].to_owned()))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_tick_retries_a_failed_run_without_using_up_its_attempts() -> Result<()> {
    on_both_engines(async |engine| {
        let mut site = Site::new(engine, CONFIG).await?;
        let settings = schedule("sync", &["cron=*/5 * * * *", "max_retries=2"]);
        attempts(&site, 1, &settings, 1)?;
        // The counted attempts are the first, and those at the first ticks after each backoff: at :20 and :35.
        for (minute, retry_count) in [(5, 1), (10, 1), (15, 1), (20, 2), (25, 2), (30, 2)] {
            assert_eq!(attempts(&site, minute, &settings, 1)?, ["05"], "at :{minute}");
            assert_eq!(
                site.fixture.number("SELECT CAST(max(retry_count) AS BIGINT) FROM outbox_tasks").await?,
                retry_count
            );
        }
        assert_eq!(attempts(&site, 35, &settings, 1)?, ["05", "10"]);
        assert_eq!(attempts(&site, 40, &settings, 0)?, ["10", "15", "20", "25", "30", "35", "40"]);

        let runs: Vec<Value> = serde_json::from_str(&site.fixture.outbox(&[
            "schedules",
            "runs",
            "sync",
            "--format",
            "json",
        ])?)?;
        let results: Vec<_> = runs.iter().map(|run| run["result"].as_str().unwrap_or_default()).collect();
        assert_eq!(results, [["completed"; 7].as_slice(), &["failed"]].concat());

        let skipping = schedule("sync", &["cron=*/5 * * * *", "overlap=skip"]);
        attempts(&site, 41, &skipping, 1)?;
        assert_eq!(attempts(&site, 45, &skipping, 1)?, ["45"]);
        assert_eq!(attempts(&site, 50, &skipping, 0)?, ["45"], "a skipped tick also ends the backoff");
        site.fixture.check_invariants().await
    })
    .await
}
