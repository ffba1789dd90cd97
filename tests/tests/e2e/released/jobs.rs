//! Checks the jobs and limits in the saved databases after an upgrade.

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::Relay;
use outbox_tests::released::{LEASES_EXPIRED, LEASES_HELD};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::databases::{JOB_QUEUES, JOB_RELEASES, JobRelease, id_of, token_of, upgraded, upgraded_with};
use super::routes::Listeners;
use super::{ENGINES, check_sequences, databases_since, json_of};

/// The jobs that must run exactly once. The jobs in each list must run in that order.
const EXPECTED_RUNS: [&[&str]; 17] = [
    &["keyed-retrying", "parked-behind-retry"],
    &["keyed-running", "parked-1", "parked-2"],
    &["keyed-cancelled-running", "parked-behind-cancel"],
    &["job-urgent", "job-ordinary"],
    &["job-cancelled-running"],
    &["job-dead"],
    &["job-delayed-due"],
    &["job-lost-once"],
    &["job-retrying"],
    &["job-running-http"],
    &["job-running-killed"],
    &["job-snoozed"],
    &["job-waiting"],
    &["job-without-policy"],
    &["limited-running"],
    &["limited-waiting"],
    &["tick"],
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_jobs_run_once_and_in_order() -> Result<()> {
    for release in JOB_RELEASES {
        for engine in ENGINES {
            run_stored_jobs(release, engine)
                .await
                .with_context(|| format!("{}, {engine:?}", release.name))?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_defaults_become_the_new_ones_and_other_policies_stay() -> Result<()> {
    const POLICIES: &str =
        "SELECT queue || ' ' || job_policy FROM outbox_queues WHERE job_policy IS NOT NULL ORDER BY queue";
    for engine in ENGINES {
        let directory = TempDir::new()?;
        let mut fixture = upgraded("477eae71", engine, &directory, LEASES_EXPIRED).await?;
        let before = fixture.texts(POLICIES).await?;
        let queues = Vec::from_iter(before.iter().filter_map(|line| line.split(' ').next()));
        let config = directory.path().join("listed.toml");
        std::fs::write(&config, format!("store.url = {:?}\nworkers.queues = {queues:?}", fixture.url))?;
        let mut run = Relay::start(&config, &["run", "--once"], &directory.path().join("log"))?;
        ensure!(run.wait(HANG_TIMEOUT)?.success(), "{}", run.log());
        let after = fixture.texts(POLICIES).await?;
        let changed = Vec::from_iter(before.iter().zip(&after).filter(|(old, new)| old != new));
        ensure!(!changed.is_empty() && changed.len() < before.len(), "{before:#?} {after:#?}");
        let new_defaults = outbox_store::JobPolicy::default().to_json();
        for (old, new) in changed {
            ensure!(
                old.ends_with(&new_defaults.replace("block", "skip").replace(",\"version\":2", "")),
                "{old}"
            );
            ensure!(new.ends_with(&new_defaults), "{new}");
        }
    }
    Ok(())
}

async fn run_stored_jobs(release: JobRelease, engine: Engine) -> Result<()> {
    let directory = TempDir::new()?;
    let mut fixture = upgraded(release.name, engine, &directory, LEASES_EXPIRED).await?;
    for command in [
        &["sweep"][..],
        &["actions", "undo", release.cancels[0]],
        &["actions", "undo", release.cancels[1]],
        &["failed", "retry", "--queue", "mail"],
    ] {
        fixture.outbox(command)?;
    }
    let file = directory.path().join("runs");
    let record = format!("echo $JOB_TYPE >>'{}'", file.display());
    for queue in JOB_QUEUES {
        fixture.outbox(&["work", queue, "--once", "--lease", "1h", "--", "sh", "-c", &record])?;
    }
    let runs = std::fs::read_to_string(file)?;
    check_sequences(&runs.lines().collect::<Vec<_>>(), &EXPECTED_RUNS)?;
    let unfinished = format!(
        "SELECT event_type FROM outbox_tasks WHERE status <> 'PUBLISHED' AND queue IN ('{}')",
        JOB_QUEUES.join("', '")
    );
    ensure!(fixture.texts(&unfinished).await? == ["job-delayed-far"]);
    fixture.check_invariants().await
}

/// HTTP workers keep running while their relay is upgraded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_jobs_keep_their_tokens_keys_and_slots() -> Result<()> {
    for release in JOB_RELEASES {
        for engine in ENGINES {
            continue_running_jobs(release, engine)
                .await
                .with_context(|| format!("{}, {engine:?}", release.name))?;
        }
    }
    Ok(())
}

async fn continue_running_jobs(release: JobRelease, engine: Engine) -> Result<()> {
    let directory = TempDir::new()?;
    let mut fixture = upgraded(release.name, engine, &directory, LEASES_HELD).await?;
    // Only the default of `on_failed` and the version differ from what the same configuration has stored.
    let stored =
        "SELECT replace(replace(job_policy, 'block', 'skip'), ',\"version\":2', '') FROM outbox_queues
        WHERE job_policy IS NOT NULL ORDER BY queue";
    let (policies, last_action) =
        (fixture.texts(stored).await?, fixture.number("SELECT max(no) FROM outbox_actions").await?);
    fixture.environment.push(("OUTBOX_SWEEPER__INTERVAL", "500ms".to_owned()));
    let relay = Listeners::start(&mut fixture)?;
    ensure!(relay.wait_for_types("mail")? == ["job-waiting"]);
    ensure!(relay.claim("limited", 0)?.is_empty(), "the only slot is taken");
    for (route, name, status) in [
        ("heartbeat", "job-running-http", "ok"),
        ("heartbeat", "keyed-cancelled-running", "cancelled"),
        ("ack", "keyed-running", "ok"),
        ("ack", "limited-running", "ok"),
    ] {
        let found = relay.report(route, &json!({ "token": token_of(&mut fixture, name).await? }))?;
        ensure!(found == status, "{route} of {name}: {found}");
    }
    ensure!(relay.wait_for_types("mail")? == ["parked-1"]);
    ensure!(relay.wait_for_types("limited")? == ["limited-waiting"]);
    // The relay counts the job that was acked in SQL.
    fixture.until("SELECT count(*) FROM outbox_acked", 0, HANG_TIMEOUT).await?;
    assert_eq!(fixture.texts(stored).await?, policies);
    let changes =
        format!("SELECT filter FROM outbox_actions WHERE no > {last_action} AND filter NOT LIKE '%version%'");
    let changes = fixture.texts(&changes).await?;
    ensure!(changes.is_empty(), "the stored limits differ from the same configuration: {changes:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snoozed_job_keeps_counting_its_snoozes() -> Result<()> {
    for engine in ENGINES {
        let directory = TempDir::new()?;
        let mut fixture = upgraded("5e9f2d13", engine, &directory, LEASES_HELD).await?;
        let id = id_of(&mut fixture, "job-snoozed").await?;
        let snoozes = |fixture: &Fixture| -> Result<Value> {
            let shown = json_of(&fixture.outbox(&["show", &id, "--format", "json"])?)?;
            Ok(json!([shown["job"]["snooze_count"], shown["job"]["snooze_reason"]]))
        };
        assert_eq!(snoozes(&fixture)?, json!([2, "quota still used up"]), "{engine:?}");
        fixture.outbox(&["cancel", "--type", "job-waiting"])?;
        fixture.outbox(&["retry-now", "--id", &id])?;
        let relay = Listeners::start(&mut fixture)?;
        assert_eq!(relay.wait_for_types("mail")?, ["job-snoozed"], "{engine:?}");
        let token = token_of(&mut fixture, "job-snoozed").await?;
        let item =
            json!({ "token": token, "delay_seconds": 3600, "reason": "again", "reset_lost_count": true });
        assert_eq!(relay.report("snooze", &item)?, "ok", "{engine:?}");
        assert_eq!(snoozes(&fixture)?, json!([3, "again"]), "{engine:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_keep_their_interruptions_and_the_workers_of_their_attempts() -> Result<()> {
    for (release, engine) in databases_since("d180041f") {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(release, engine, &directory, LEASES_HELD).await?;
        for (name, pointer, expected) in [
            ("job-retrying", "/tries/0/worker", json!("worker")),
            ("job-interrupted", "/job/interrupted", json!(true)),
        ] {
            let id = id_of(&mut fixture, name).await?;
            let shown = json_of(&fixture.outbox(&["show", &id, "--format", "json"])?)?;
            assert_eq!(shown.pointer(pointer), Some(&expected), "{release}, {engine:?}: {shown}");
        }
        fixture.outbox(&["work", "interrupted", "--once", "--lease", "1h", "--", "true"])?;
        let completed = "SELECT event_type FROM outbox_tasks
                         WHERE queue = 'interrupted' AND status = 'PUBLISHED' AND retry_count = 0";
        assert_eq!(fixture.texts(completed).await?, ["job-interrupted"], "{release}, {engine:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_wait_during_the_upgrade_keep_their_ages() -> Result<()> {
    for (release, engine) in ENGINES.map(|engine| ("d180041f", engine)) {
        let directory = tempfile::tempdir()?;
        let mut fixture = upgraded(release, engine, &directory, LEASES_HELD).await?;
        // A process of the earlier release may lose a lease before the first sweep.
        fixture
            .execute("UPDATE outbox_tasks SET lost_count = 1 WHERE queue = 'mail' AND retry_count > 0")
            .await?;
        fixture.outbox(&["sweep"])?;
        for history in [
            "SELECT seq, 'failed' AS kind, min(at) AS first_at FROM outbox_tries GROUP BY seq",
            "SELECT seq, 'snoozed' AS kind, first_at FROM outbox_snoozes",
        ] {
            let waiting = format!(
                "SELECT count(*) FROM ({history}) AS history JOIN outbox_tasks USING (seq)
                 WHERE queue IN ('mail', 'hooks', 'interrupted') AND status = 'PENDING'
                   AND (retry_count > 0 OR kind = 'snoozed')"
            );
            let stored = format!(
                "{waiting} AND (seq, kind, first_at) IN (SELECT seq, kind, first_at FROM outbox_ages)"
            );
            let (waiting, stored) = (fixture.number(&waiting).await?, fixture.number(&stored).await?);
            ensure!(waiting > 0 && stored == waiting, "{engine:?}: {stored} of {waiting} rows of {history}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_ages_continue_until_their_jobs_complete() -> Result<()> {
    let queue = "[queues.ages]\nworkers = true\nlease = \"1h\"\n";
    let ages =
        "SELECT seq || ' ' || kind || ' ' || first_at FROM outbox_ages WHERE queue = 'ages' ORDER BY 1";
    let current = "SELECT event_type || ': ' || kind FROM outbox_ages JOIN outbox_tasks USING (seq, queue)
                   WHERE queue = 'ages' AND is_current ORDER BY seq";
    for (release, engine) in databases_since("c840a1a1") {
        let directory = TempDir::new()?;
        let mut fixture = upgraded_with(release, engine, &directory, LEASES_HELD, queue).await?;
        let stored = fixture.texts(ages).await?;
        assert_eq!(stored.len(), 6, "{release}, {engine:?}");

        fixture.outbox(&["sweep"])?;
        let relay = Listeners::start(&mut fixture)?;
        let token = token_of(&mut fixture, "failed-then-running").await?;
        let failure = json!({ "token": token, "error": "again", "delay_seconds": 3600 });
        assert_eq!(relay.report("nack", &failure)?, "ok", "{release}, {engine:?}");
        assert_eq!(fixture.texts(ages).await?, stored, "{release}, {engine:?}");
        let expected = [
            "failed-twice: failed",
            "failed-then-snoozed: snoozed",
            "snoozed-then-failed: failed",
            "failed-then-running: failed",
        ];
        assert_eq!(fixture.texts(current).await?, expected, "{release}, {engine:?}");

        fixture.outbox(&["retry-now", "--queue", "ages"])?;
        fixture.outbox(&["work", "ages", "--once", "--lease", "1h", "--", "true"])?;
        let left = fixture.texts(ages).await?;
        assert!(left.is_empty(), "{release}, {engine:?}: {left:?}");
        fixture.check_invariants().await?;
    }
    Ok(())
}
