//! Tests that `outbox work --once` leaves no job behind because the worker itself has set another one aside.

use anyhow::Result;
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::job_queue::config;

const WORK: [&str; 6] = ["work", "jobs", "--once", "--concurrency=8", "--", "true"];
const UNREADABLE: &str = "('jobs', 'Order', '1', '[]', 0)";
const VALID: &str = "('jobs', 'Order', '1', NULL, 0)";

async fn setup(engine: Engine, jobs: &[&str]) -> Result<Fixture> {
    let mut fixture = Fixture::new(engine, config("on_failed = \"skip\"")).await?;
    let columns = "queue, aggregate_type, aggregate_id, headers, lost_count";
    fixture.execute(&format!("INSERT INTO outbox_tasks ({columns}) VALUES {}", jobs.join(", "))).await?;
    Ok(fixture)
}

/// Makes the database reject a new dead letter. On PostgreSQL, it does so only the first `times`.
async fn reject_dead_letters(fixture: &mut Fixture, times: i64) -> Result<()> {
    let trigger =
        "CREATE TRIGGER reject BEFORE UPDATE ON outbox_tasks FOR EACH ROW WHEN (NEW.status = 'FAILED')";
    if fixture.engine() == Engine::Sqlite {
        return fixture.execute(&format!("{trigger} BEGIN SELECT RAISE(ABORT, 'not now'); END")).await;
    }
    let function = format!(
        "CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql
         AS $$ BEGIN IF nextval('public.tries') <= {times} THEN RAISE 'not now'; END IF; RETURN NEW; END $$"
    );
    fixture.execute("CREATE SEQUENCE tries").await?;
    fixture.execute(&function).await?;
    fixture.execute(&format!("{trigger} EXECUTE FUNCTION reject()")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_job_behind_unreadable_ones_runs() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = setup(engine, &[&[UNREADABLE; 10][..], &[VALID]].concat()).await?;
        if engine == Engine::Postgres {
            reject_dead_letters(&mut fixture, 2).await?;
        }
        fixture.outbox(&WORK)?;
        assert_eq!(
            (fixture.count("FAILED").await?, fixture.count("PUBLISHED").await?),
            (10, 1),
            "{engine:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_dead_letter_fails_the_run_after_the_jobs_of_other_keys() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = setup(engine, &[UNREADABLE, VALID, "('jobs', 'Order', '2', NULL, 0)"]).await?;
        reject_dead_letters(&mut fixture, i64::MAX).await?;
        assert_contains(&fixture.outbox_fails(&WORK)?, &["cannot record job outcomes", "not now"]);
        assert_eq!(fixture.count("PUBLISHED").await?, 1, "{engine:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suspects_that_wait_for_each_other_all_run() -> Result<()> {
    on_both_engines(async |engine| {
        let suspects = [
            "('jobs', 'Order', '1', NULL, 2)",
            "('jobs', 'Order', '2', NULL, 2)",
            "('jobs', 'Order', '3', NULL, 2)",
        ];
        let mut fixture = setup(engine, &suspects).await?;
        fixture.outbox(&WORK)?;
        assert_eq!(fixture.count("PUBLISHED").await?, 3, "{engine:?}");
        Ok(())
    })
    .await
}
