//! Tests that rows with an infinite `available_at` are reported, and wait until an operator releases them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::diagnosis::{apply_fix, why};
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use serde_json::Value;

const PUBLISHED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";

/// Returns a database with two held events of the key `a`, and one of the key `b`.
async fn with_held_events(engine: Engine, ordering: &str) -> Result<Fixture> {
    let config =
        format!("[queues.default]\nsink = 'out'\nordering = '{ordering}'\n[sinks.out]\ntype = 'null'\n");
    let mut fixture = Fixture::new(engine, config).await?;
    fixture.insert("a", 2).await?;
    fixture.insert("b", 1).await?;
    fixture.execute(&format!("UPDATE outbox_tasks SET available_at = {}", engine.infinity())).await?;
    Ok(fixture)
}

fn report(fixture: &Fixture) -> Result<Value> {
    let reasons = why(fixture, &[])?;
    let found =
        Vec::from_iter(reasons.as_array().into_iter().flatten().filter(|one| one["code"] == "no-progress"));
    ensure!(found.len() == 1, "{reasons}");
    Ok(found[0].clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_suggested_command_releases_held_events() -> Result<()> {
    on_both_engines(async |engine| {
        for (ordering, released) in [("key", 2), ("none", 1)] {
            let mut fixture = with_held_events(engine, ordering).await?;
            for command in [&["run", "--once"][..], &["sweep"], &["retry", "--all"], &["run", "--once"]] {
                fixture.outbox(command)?;
            }
            assert_eq!(fixture.number(PUBLISHED).await?, 0);
            assert_eq!(report(&fixture)?["severity"], "can-wait");
            fixture.backdate("outbox_tasks", "updated_at", Duration::from_hours(2)).await?;
            let reason = report(&fixture)?;
            ensure!(reason["severity"] != "can-wait" && reason["waiting"] == 3, "{reason}");

            apply_fix(&fixture, &reason)?;
            fixture.outbox(&["run", "--once"])?;
            assert_eq!(fixture.number(PUBLISHED).await?, released, "{ordering}");

            let relay = fixture.relay("relay")?;
            fixture.insert("c", 1).await?;
            fixture.until(PUBLISHED, released + 1, HANG_TIMEOUT).await?;
            fixture.outbox(&["release", "--all"])?;
            fixture.until(PUBLISHED, 4, HANG_TIMEOUT).await.with_context(|| relay.log())?;
            fixture.check_invariants().await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_fails_if_it_would_also_release_unselected_events() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = with_held_events(engine, "key").await?;
        let ids = fixture.texts("SELECT CAST(id AS TEXT) FROM outbox_tasks ORDER BY seq").await?;
        let error = fixture.outbox_fails(&["release", &ids[0], &ids[2]])?;
        ensure!(error.contains("Order/a"), "{error}");
        assert_eq!(fixture.number("SELECT count(*) FROM outbox_blocked_keys").await?, 0);

        let explanation = why(&fixture, &[&ids[2]])?.to_string();
        ensure!(explanation.contains("is held") && explanation.contains("release --id"), "{explanation}");
        fixture.outbox(&["release", "--id", &ids[2]])?;
        fixture.outbox_fails(&["release", "--id", &ids[2]])?;
        fixture.outbox(&["run", "--once"])?;
        assert_eq!(fixture.number(PUBLISHED).await?, 1);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_events_are_reported_behind_many_delayed_ones() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = with_held_events(engine, "key").await?;
        let distant = if engine == Engine::Postgres { "'3000-01-01'" } else { "32503680000000" };
        let delayed = format!(
            "WITH RECURSIVE n(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 10001)
             INSERT INTO outbox_tasks (aggregate_type, aggregate_id, available_at) SELECT 'A', 'k' || n, {distant} FROM n"
        );
        fixture.execute(&delayed).await?;
        let output = fixture.outbox(&[if engine == Engine::Postgres { "sweep" } else { "why" }])?;
        ensure!(output.contains("are held"), "{output}");
        ensure!(fixture.outbox(&["release", "--all"])?.contains("Released 3 events"));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_jobs_are_released_together_while_a_later_job_of_their_key_runs() -> Result<()> {
    on_both_engines(async |engine| {
        for policy in ["ordering = 'key'", "ordering = 'none'\nmax_in_flight_per_key = 1"] {
            let config = format!("[queues.default]\nworkers = true\nlease = '1h'\n{policy}\n");
            let mut fixture = Fixture::new(engine, config).await?;
            fixture.outbox(&["work", "default", "--once", "--", "true"])?;
            fixture.insert("a", 2).await?;
            fixture.execute(&format!("UPDATE outbox_tasks SET available_at = {}", engine.infinity())).await?;
            let ids = fixture.texts("SELECT CAST(id AS TEXT) FROM outbox_tasks ORDER BY seq").await?;
            fixture.insert("a", 1).await?;
            let (gate, wait) =
                (fixture.path("gate").display().to_string(), r#"until [ -e "$0" ]; do sleep 0.1; done"#);
            let worker =
                fixture.start(&["work", "default", "--concurrency", "3", "--", "sh", "-c", wait, &gate])?;
            fixture.until("SELECT count(*) FROM outbox_claims", 1, HANG_TIMEOUT).await?;

            let error = fixture.outbox_fails(&["release", &ids[0]])?;
            ensure!(error.contains("Order/a"), "{policy}: {error}");
            let output = fixture.outbox(&["release", "--all"])?;
            ensure!(output.contains("Released 2 jobs"), "{policy}: {output}");
            // The claim of another key's job must not start the released ones.
            fixture.insert("b", 1).await?;
            let running = "SELECT count(*) FROM outbox_tasks WHERE status = 'PROCESSING' AND aggregate_id =";
            fixture.until(&format!("{running} 'b'"), 1, HANG_TIMEOUT).await?;
            assert_eq!(fixture.number(&format!("{running} 'a'")).await?, 1, "{policy}");
            std::fs::write(gate, "")?;
            fixture.until(PUBLISHED, 4, HANG_TIMEOUT).await.with_context(|| worker.log())?;
            fixture.check_invariants().await?;
        }
        Ok(())
    })
    .await
}
