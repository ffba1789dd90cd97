//! Tests the limit on a process's connections to PostgreSQL.

use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use tokio::time::{Instant, sleep};

const JOBS: i64 = 60;
const CONNECTIONS: &str = "SELECT count(*) FROM pg_stat_activity \
    WHERE datname = current_database() AND application_name = 'outbox'";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_worker_with_the_lowest_limit_runs_its_jobs_on_two_connections() -> Result<()> {
    let mut fixture =
        Fixture::new(Engine::Postgres, "[store.postgres]\nmax_connections = 2".to_owned()).await?;
    let mut worker = fixture.start(&["work", "mail", "--concurrency", "20", "--", "sleep", "0.1"])?;
    fixture
        .execute(&format!("SELECT outbox_enqueue_job('mail', 'a') FROM generate_series(1, {JOBS})"))
        .await?;
    fixture.until("SELECT count(*) FROM outbox_relays", 1, HANG_TIMEOUT).await?;
    let deadline = Instant::now() + HANG_TIMEOUT;
    // The server lists a closed connection until its process has exited, so leave out the worker's start.
    fixture.until(&format!("SELECT (({CONNECTIONS}) <= 2)::int::bigint"), 1, HANG_TIMEOUT).await?;
    while fixture.count("PUBLISHED").await? < JOBS {
        let connections = fixture.number(CONNECTIONS).await?;
        ensure!(connections <= 2 && Instant::now() < deadline, "{connections} connections: {}", worker.log());
        sleep(Duration::from_millis(20)).await;
    }
    fixture.until(CONNECTIONS, 2, HANG_TIMEOUT).await?;
    worker.terminate();
    ensure!(worker.wait(HANG_TIMEOUT)?.success(), "{}", worker.log());
    Ok(())
}
