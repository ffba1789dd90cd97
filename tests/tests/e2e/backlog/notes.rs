//! Tests that a deadline decides only when work pages. Until then, `outbox why` reports the same cause as a note.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::diagnosis::{run, why};
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::http::{free_address, scrape};
use outbox_tests::process::wait_until;
use serde_json::{Value, json};

use super::{HOUR, enqueue, find, hold_a_job, insert, job_queues, json_of, now_plus, work};

const DEADLINE: &str = "alert_after_waiting = '15m'";
const NOT_STALLED: &str = "Nothing has stalled yet.";

/// The queues of [`each_cause_is_a_note_until_the_deadline`], with the code of their cause and a part of its text.
const CAUSES: [(&str, &str, &str); 4] = [
    ("abandoned", "no-worker", "welcome"),
    ("busy", "workers-busy", "bulk_update"),
    ("failing", "retried-key", "10 update_user jobs are being retried"),
    ("unhandled", "snoozed", "new_report"),
];

/// Lets time pass for the waiting jobs.
async fn wait(fixture: &mut Fixture, minutes: u64) -> Result<()> {
    let elapsed = Duration::from_mins(minutes);
    fixture.backdate("outbox_tasks", "created_at", elapsed).await?;
    fixture.backdate("outbox_ages", "first_at", elapsed).await?;
    if fixture.engine() == Engine::Sqlite {
        fixture.execute("UPDATE outbox_ages SET span = last_at - first_at").await?;
    }
    Ok(())
}

/// Fails `count` jobs. A later job of another type succeeds, because a queue in which everything fails pages at once.
async fn fail(fixture: &mut Fixture, queue: &str, count: u32) -> Result<()> {
    enqueue(fixture, queue, count, "update_user").await?;
    enqueue(fixture, queue, 1, "ping").await?;
    work(fixture, queue, r#"[ "$JOB_TYPE" = ping ] || { echo "missing argument" >&2; exit 1; }"#)
}

fn paragraph(reason: &Value) -> String {
    ["title", "text", "command"].map(|key| reason[key].as_str().unwrap_or_default()).join(" ")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_cause_is_a_note_until_the_deadline() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queues(engine, &CAUSES.map(|(queue, ..)| queue), DEADLINE).await?;
        enqueue(&mut fixture, "abandoned", 20, "welcome").await?;
        enqueue(&mut fixture, "busy", 20, "bulk_update").await?;
        let _worker = hold_a_job(&mut fixture, "busy").await?;
        fail(&mut fixture, "failing", 10).await?;
        enqueue(&mut fixture, "unhandled", 1, "new_report").await?;
        for delay in [0, 0, HOUR] {
            work(&fixture, "unhandled", "echo 'no handler for job type' >&2; exit 75")?;
            let due = now_plus(engine, delay);
            fixture
                .execute(&format!("UPDATE outbox_tasks SET available_at = {due} WHERE queue = 'unhandled'"))
                .await?;
        }

        // Without a deadline, most of these causes would page after 5 minutes.
        for minutes in [1, 6] {
            wait(&mut fixture, minutes).await?;
            let reasons = why(&fixture, &[])?;
            for (queue, code, text) in CAUSES {
                let note = find(&reasons, "queue", queue)?;
                ensure!(note["code"] == code && note["severity"] == "can-wait", "{reasons}");
                assert_contains(&paragraph(note), &[text]);
                let output = fixture.outbox(&["why", queue])?;
                ensure!(output.starts_with(NOT_STALLED) && !output.contains("problems found"), "{output}");
            }
            for queue in ["busy", "failing"] {
                assert_contains(
                    &paragraph(find(&reasons, "queue", queue)?),
                    &[&format!("outbox backlog {queue}")],
                );
            }
            let status = json_of(&fixture, "status")?;
            for (queue, ..) in CAUSES {
                assert_eq!(find(&status, "queue", queue)?["stalled_seconds"], Value::Null, "{status}");
            }
            fixture.outbox(&["check"])?;
        }
        let address = free_address()?;
        let _exporter = fixture.start(&["work", "failing", "--metrics", &address, "--", "true"])?;
        let is_calm = |text: String| {
            CAUSES
                .iter()
                .all(|(queue, ..)| text.contains(&format!("outbox_stalled_seconds{{queue=\"{queue}\"}} 0\n")))
        };
        wait_until("the gauges", HANG_TIMEOUT, || scrape(&address).is_ok_and(is_calm))
            .with_context(|| format!("{:?}", scrape(&address)))?;

        wait(&mut fixture, 10).await?;
        let reasons = why(&fixture, &[])?;
        for (queue, code, text) in CAUSES {
            let problem = find(&reasons, "queue", queue)?;
            ensure!(problem["code"] == code && problem["severity"] != "can-wait", "{reasons}");
            assert_contains(&paragraph(problem), &[text]);
        }
        ensure!(!fixture.outbox(&["why"])?.contains(NOT_STALLED));
        fixture.outbox_fails(&["check"]).map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_offered_cancel_removes_only_the_failing_jobs() -> Result<()> {
    on_both_engines(async |engine| {
        // Ten jobs are a note at once. One job pages at the deadline.
        for (count, minutes, severity) in [(10, 0, "can-wait"), (1, 16, "needs-you")] {
            let mut fixture = job_queues(engine, &["mail"], DEADLINE).await?;
            fail(&mut fixture, "mail", count).await?;
            wait(&mut fixture, minutes).await?;
            let later = format!("'mail', 'later', 'update_user', {}", now_plus(engine, HOUR));
            insert(&mut fixture, 2, "queue, aggregate_id, event_type, available_at", &later).await?;
            let reason = why(&fixture, &[])?[0].take();
            ensure!(reason["code"] == "retried-key" && reason["severity"] == severity, "{reason}");
            let text = paragraph(&reason);
            run(
                &fixture,
                text.split('`')
                    .find(|part| part.starts_with("outbox cancel"))
                    .with_context(|| text.clone())?,
            )?;
            let waiting =
                fixture.texts("SELECT aggregate_id FROM outbox_tasks WHERE settled_at IS NULL").await?;
            assert_eq!(waiting, ["later", "later"], "{engine:?}: {text}");
            assert_eq!(why(&fixture, &[])?, json!([]), "{engine:?}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_do_not_hide_a_flood_with_many_keys_or_with_one() -> Result<()> {
    on_both_engines(async |engine| {
        for key in ["'t' || n", "'acme'"] {
            let mut fixture = job_queues(engine, &["mail"], DEADLINE).await?;
            fail(&mut fixture, "mail", 10).await?;
            let values = format!("'mail', {key}, 'bulk_update'");
            insert(&mut fixture, 200, "queue, aggregate_id, event_type", &values).await?;
            wait(&mut fixture, 1).await?;
            let _worker = hold_a_job(&mut fixture, "mail").await?;
            // A second worker parks the jobs behind the running one.
            let _idle =
                (key == "'acme'").then(|| fixture.start(&["work", "mail", "--", "true"])).transpose()?;
            let is_first = |reasons: Value| {
                reasons[0]["waiting"].as_u64() >= Some(200) && reasons[1]["code"] == "retried-key"
            };
            wait_until("the flood's note", HANG_TIMEOUT, || why(&fixture, &[]).is_ok_and(is_first))
                .with_context(|| format!("{key}: {:?}", why(&fixture, &[])))?;
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_waits_and_a_few_retries_leave_a_queue_healthy() -> Result<()> {
    on_both_engines(async |engine| {
        for limit in ["", "max_in_flight = 1", "rate_limit = '1/h'"] {
            let mut fixture = job_queues(engine, &["mail"], &format!("{DEADLINE}\n{limit}")).await?;
            if limit.is_empty() {
                fail(&mut fixture, "mail", 9).await?;
            }
            let started = Instant::now();
            enqueue(&mut fixture, "mail", 20, "welcome").await?;
            let _worker = hold_a_job(&mut fixture, "mail").await?;
            let output = fixture.outbox(&["why"])?;
            let is_healthy = !output.contains(NOT_STALLED) && output.contains("delivery problems found");
            // On a very slow machine, the waits are no longer short.
            ensure!(is_healthy || started.elapsed() >= Duration::from_secs(30), "{limit}: {output}");

            wait(&mut fixture, 1).await?;
            let cause = limit.split_once(' ').map_or("a free worker", |(setting, _)| setting);
            assert_contains(&fixture.outbox(&["why"])?, &[NOT_STALLED, cause]);
        }
        Ok(())
    })
    .await
}
