//! Tests the groups of retries in `outbox backlog`, and the commands that accept their ids.

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::diagnosis::run;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use serde_json::{Value, json};

use super::{HOUR, column, enqueue, insert, job_queues, json_of, now_plus, work};
use crate::bulk_actions::words;

/// The first word of a job's key decides its outcome.
const HANDLER: &str = r#"case $JOB_AGGREGATE_ID in
    missing*) echo "no such user 7"; code=1 ;; dead*) echo "no such user 7"; code=65 ;;
    *) echo "connection refused"; code=1 ;;
esac >&2; exit $code"#;

/// The first words of the keys, with the queue, the type and the number of their jobs.
const JOBS: [(&str, &str, &str, u32); 5] = [
    ("missing", "mail", "update_user", 6),
    ("refused", "mail", "update_user", 3),
    ("missing-type", "mail", "welcome", 2),
    ("missing-queue", "other", "update_user", 2),
    ("dead", "mail", "update_user", 1),
];

/// Runs each job of [`JOBS`] once.
async fn with_retries(engine: Engine) -> Result<Fixture> {
    let mut fixture = job_queues(engine, &["mail", "other"], "").await?;
    for (word, queue, job_type, count) in JOBS {
        let values = format!("'{queue}', '{word} ' || n, '{job_type}'");
        insert(&mut fixture, count, "queue, aggregate_id, event_type", &values).await?;
    }
    for queue in ["mail", "other"] {
        work(&fixture, queue, HANDLER)?;
    }
    // The errors of a group may differ in their numbers.
    fixture
        .execute("UPDATE outbox_tasks SET last_error = replace(last_error, 'user 7', 'user ' || seq)")
        .await?;
    Ok(fixture)
}

/// Runs a command, and returns the keys of the rows that it has changed.
async fn changed_by(fixture: &mut Fixture, command: &str) -> Result<Vec<String>> {
    let rows = "SELECT aggregate_id || '|' || queue || status || retry_count || coalesce(CAST(available_at AS text), '')
                    || coalesce(CAST(failed_at AS text), '')
                FROM outbox_tasks ORDER BY seq";
    let before = fixture.texts(rows).await?;
    run(fixture, command)?;
    fixture.check_invariants().await?;
    let changed = before.into_iter().zip(fixture.texts(rows).await?).filter(|(old, new)| old != new);
    Ok(changed.map(|(old, _)| old.split('|').take(1).collect()).collect())
}

fn keys(word: &str, count: u32) -> Vec<String> {
    (1..=count).map(|n| format!("{word} {n}")).collect()
}

fn id_of(group: &Value) -> Result<String> {
    Ok(group["group"].as_str().with_context(|| format!("no group: {group}"))?.to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_are_counted_exactly_among_many_other_jobs() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = with_retries(engine).await?;
        let delayed = format!("'mail', n, 'update_user', {}", now_plus(engine, HOUR));
        insert(&mut fixture, 12_000, "queue, aggregate_id, event_type, available_at", &delayed).await?;
        let errors = json_of(&fixture, "backlog mail")?["errors"].take();
        assert_eq!(column(&errors, "count"), json!([6, 3, 2]), "{errors}");
        assert_eq!(column(&errors, "event_type"), json!(["update_user", "update_user", "welcome"]));
        ensure!(errors[1]["error"].to_string().contains("connection refused"), "{errors}");

        let text = fixture.outbox(&["backlog", "mail"])?;
        let id = id_of(&errors[0])?;
        let cancel = text.lines().find(|line| line.contains("$ outbox cancel") && line.contains(&id));
        let cancel = cancel.with_context(|| text.clone())?.trim_start_matches([' ', '$']);
        assert_eq!(changed_by(&mut fixture, cancel).await?, keys("missing", 6), "{engine:?}");
        assert_eq!(column(&json_of(&fixture, "backlog mail")?["errors"], "count"), json!([3, 2]));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_with_a_group_of_retries_affects_only_its_members() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = with_retries(engine).await?;
        enqueue(&mut fixture, "mail", 4, "update_user").await?;
        let errors = json_of(&fixture, "backlog mail")?["errors"].take();
        let (missing, refused) = (id_of(&errors[0])?, id_of(&errors[1])?);
        let listed = json_of(&fixture, &format!("list --group {refused}"))?;
        assert_eq!(
            column(&listed, "aggregate_id"),
            json!(["refused 3", "refused 2", "refused 1"]),
            "{listed}"
        );
        // A retry that has become due still belongs to its group.
        for (command, expected) in [
            (format!("retry-now --group {missing}"), keys("missing", 6)),
            (format!("retry --queue mail --group {refused}"), keys("refused", 3)),
            (format!("move --to other --group {refused}"), keys("refused", 3)),
            (format!("cancel --group {missing} --key 'Tenant/missing 1'"), keys("missing", 1)),
            (format!("cancel --group {missing}"), keys("missing", 6).split_off(1)),
        ] {
            assert_eq!(
                changed_by(&mut fixture, &format!("outbox {command}")).await?,
                expected,
                "{engine:?}: {command}"
            );
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_of_dead_letters_selects_no_retry_with_the_same_error() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = with_retries(engine).await?;
        // The worker records another exit code for a dead letter.
        let same_error =
            "UPDATE outbox_tasks SET last_error = (SELECT last_error FROM outbox_tasks WHERE seq = 1)
                          WHERE failed_at IS NOT NULL";
        fixture.execute(same_error).await?;
        let dead = id_of(&json_of(&fixture, "failed groups")?[0])?;
        let retries = id_of(&json_of(&fixture, "backlog mail")?["errors"][0])?;
        assert_eq!(
            column(&json_of(&fixture, &format!("list --group {dead}"))?, "aggregate_id"),
            json!(["dead 1"])
        );
        let waiting = "SELECT count(*) FROM outbox_tasks WHERE status = 'PENDING' AND available_at > ";
        let waiting = waiting.to_owned() + &now_plus(engine, HOUR / 60);
        for command in [
            format!("retry-now --group {dead}"),
            format!("cancel --group {dead}"),
            format!("failed discard --group {retries}"),
        ] {
            let mut process = fixture.start(&words(&command))?;
            ensure!(matches!(process.wait(HANG_TIMEOUT)?.code(), Some(0 | 1)), "{}", process.log());
            assert_eq!(fixture.number(&waiting).await?, 13, "{engine:?}: {command}");
        }
        assert_eq!(changed_by(&mut fixture, &format!("outbox retry --group {dead}")).await?, ["dead 1"]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_selects_all_members_of_a_group_that_was_sampled() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queues(engine, &["mail"], "ordering = 'none'").await?;
        enqueue(&mut fixture, "mail", 10_500, "update_user").await?;
        let later = now_plus(engine, HOUR);
        fixture
            .execute(&format!(
                "UPDATE outbox_tasks SET retry_count = 1, last_error = 'refused', available_at = {later}"
            ))
            .await?;
        let group = json_of(&fixture, "backlog mail")?["errors"][0].take();
        assert_eq!(group["count"], 10_500, "{engine:?}");
        let output = fixture.outbox(&["cancel", "--dry-run", "--group", &id_of(&group)?])?;
        ensure!(output.contains("10,500"), "{output}");
        Ok(())
    })
    .await
}
