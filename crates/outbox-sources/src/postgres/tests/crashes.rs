use std::process::Command;

use outbox_tests::HANG_TIMEOUT;
use outbox_tests::postgres::Options;
use tokio::time::{sleep, timeout};

use super::*;

/// Returns a server that writes its WAL only when a commit demands it.
fn server() -> Result<Postgres> {
    let settings = ["autovacuum=off", "wal_writer_delay=10s", "bgwriter_delay=10s"].map(str::to_owned).into();
    Postgres::start(Options { fsync: false, settings, ..Options::installed()? })
}

/// Kills one session, so that the server recovers from its WAL, but keeps its start time. Behind a pooler, the source would see no error.
async fn crash(fixture: &mut Fixture) -> Result<()> {
    fixture.source.pool.close().await;
    let mut victim = fixture.connect().await?;
    let pid: i32 = sqlx::query_scalar("SELECT pg_backend_pid()").fetch_one(&mut victim).await?;
    assert!(Command::new("kill").args(["-KILL", &pid.to_string()]).status()?.success());
    assert!(fixture.run("SELECT pg_sleep(120)").await.is_err());
    let reconnect = async {
        loop {
            match fixture.connect().await {
                Ok(connection) => return connection,
                Err(_) => sleep(Duration::from_millis(20)).await,
            }
        }
    };
    fixture.db = timeout(HANG_TIMEOUT, reconnect).await?;
    Ok(())
}

#[tokio::test]
async fn a_crash_cannot_undo_a_row_that_was_read() -> Result<()> {
    let server = server()?;
    let mut fixture = Fixture::on(&server).await?;
    fixture.run(&format!("SET synchronous_commit = off; {}", insert("a"))).await?;
    let rows = unmarked(&mut fixture.source, 9).await?;
    crash(&mut fixture).await?;
    assert_eq!((rows.len(), unmarked(&mut fixture.source, 9).await?), (1, rows));
    Ok(())
}

#[tokio::test]
async fn a_row_is_found_after_a_crash_has_reused_transaction_ids() -> Result<()> {
    let server = server()?;
    let mut fixture = Fixture::on(&server).await?;
    for _ in 0..50 {
        fixture.run("SELECT pg_current_xact_id()").await?;
    }
    assert!(take(&mut fixture.source).await?.is_empty());
    crash(&mut fixture).await?;
    fixture.run(&insert("a")).await?;
    assert_eq!(take(&mut fixture.source).await?, ["a"]);
    Ok(())
}
