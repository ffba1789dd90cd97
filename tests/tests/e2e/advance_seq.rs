//! Tests `outbox advance-seq` on both engines.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::cli::{connect, sql};
use outbox_tests::fixture::{Database, Engine, Fixture};
use outbox_tests::grants::{documented_grants, unprivileged_role};
use serde_json::Value;

const CONFIG: &str = "[queues.default]\nsink = \"out\"\n[sinks.out]\ntype = \"null\"\n";
const INSERT: &str =
    "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '1') RETURNING seq";

/// Runs the command, and returns the counter before and after.
fn advance(fixture: &Fixture, flag: &str, value: &str) -> Result<(i64, i64)> {
    let output = fixture.outbox(&["advance-seq", flag, value, "--format", "json"])?;
    let result: Value = serde_json::from_str(output.lines().last().unwrap_or_default())?;
    result["previous"].as_i64().zip(result["seq"].as_i64()).context(output)
}

async fn only_moves_forward(engine: Engine) -> Result<()> {
    let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
    assert_eq!(advance(&fixture, "--by", "100")?, (0, 100));
    assert_eq!(fixture.number(INSERT).await?, 101);
    assert_eq!(advance(&fixture, "--to", "50")?, (101, 101));
    assert_eq!(advance(&fixture, "--to", "200")?, (101, 200));
    let error = fixture.outbox_fails(&["advance-seq", "--by", "4503599627370496"])?;
    ensure!(error.contains("is at 200 and cannot be advanced beyond"), "{error}");
    assert_eq!(fixture.number(INSERT).await?, 201);

    // Logical replication and data-only copies leave the counter behind the rows.
    let reset = match engine {
        Engine::Postgres => "ALTER SEQUENCE outbox_tasks_seq_seq RESTART",
        Engine::Sqlite => "DELETE FROM sqlite_sequence WHERE name = 'outbox_tasks'",
    };
    fixture.execute(reset).await?;
    assert_eq!(advance(&fixture, "--by", "10")?, (0, 211));
    fixture.execute("DELETE FROM outbox_tasks").await?;
    assert_eq!(advance(&fixture, "--by", "10")?, (211, 221));
    assert_eq!(fixture.number(INSERT).await?, 222);

    let recorded = fixture.texts("SELECT what || ' ' || filter FROM outbox_actions ORDER BY no").await?;
    let expected = ["--by 100", "--to 50", "--to 200", "--by 10", "--by 10"];
    assert_eq!(recorded, expected.map(|options| format!("advance-seq {options}")));

    assert_eq!(advance(&fixture, "--to", "4503599627370496")?, (222, 1 << 52));
    assert_eq!(fixture.number(INSERT).await?, (1 << 52) + 1);
    fixture.outbox(&["run", "--once"])?;
    assert_eq!(fixture.count("PUBLISHED").await?, 2);
    fixture.outbox(&["check"]).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_counter_only_moves_forward_on_postgres() -> Result<()> {
    only_moves_forward(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_counter_only_moves_forward_on_sqlite() -> Result<()> {
    only_moves_forward(Engine::Sqlite).await
}

/// With a margin of 1, two inserts between reading and setting the counter would be enough to lower it.
async fn concurrently(engine: Engine) -> Result<()> {
    let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
    let relay = fixture.relay("relay")?;
    let mut database = Database::connect(engine, &fixture.url).await?;
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let producer = tokio::spawn(async move {
        let mut seqs = Vec::new();
        while stopped.is_empty() {
            seqs.push(database.number(INSERT).await?);
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        anyhow::Ok(seqs)
    });
    for _ in 0..10 {
        advance(&fixture, "--by", "1")?;
    }
    let _ = stop.send(());
    let seqs = producer.await??;
    ensure!(seqs.is_sorted_by(|earlier, later| earlier < later), "{seqs:?}");
    let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    fixture.until(published, seqs.len().try_into()?, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    fixture.check_invariants().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_and_relays_keep_running_on_postgres() -> Result<()> {
    concurrently(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_and_relays_keep_running_on_sqlite() -> Result<()> {
    concurrently(Engine::Sqlite).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_transaction_stops_the_command_but_not_other_producers() -> Result<()> {
    let mut fixture = Fixture::new(Engine::Postgres, CONFIG.to_owned()).await?;
    let mut open = connect(&fixture.url).await?;
    sql(&mut open, &format!("BEGIN; SET LOCAL outbox.keeps_seq = on; {INSERT}")).await?;
    let mut command = fixture.start(&["advance-seq", "--by", "1000000"])?;
    let mut last = 1;
    while command.try_status()?.is_none() {
        last += 1;
        assert_eq!(fixture.number(INSERT).await?, last);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    ensure!(command.try_status()?.and_then(|status| status.code()) == Some(1), "{}", command.log());
    ensure!(command.log().contains("is still open"), "{}", command.log());
    sql(&mut open, "COMMIT").await?;
    assert_eq!(advance(&fixture, "--by", "5")?, (last, last + 5));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_for_a_missing_privilege_contains_the_grant() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(&mut db, &documented_grants(&role)?).await?;
    let output = cli.fails(&["advance-seq", "--by", "5"], &["permission denied"])?;
    sql(&mut db, output.rsplit("run: ").next().unwrap_or_default()).await?;
    ensure!(cli.succeeds(&["advance-seq", "--by", "5"])?.contains("from 0 to 5"));
    Ok(())
}

/// Logical replication copies rows, but no sequences. Keys with higher numbers than new ones would get no turns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_numbers_of_blocked_keys_and_actions_continue_after_the_existing_rows() -> Result<()> {
    let mut fixture = Fixture::new(Engine::Postgres, CONFIG.to_owned()).await?;
    let copied_rows = [
        "INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, released, no)
         OVERRIDING SYSTEM VALUE VALUES ('default', 'Order', '1', 0, 1, true, 500)",
        "INSERT INTO outbox_actions (no, who, what, filter) OVERRIDING SYSTEM VALUE VALUES (1, 'operator', 'pause', '')",
    ];
    for insert in copied_rows {
        fixture.execute(insert).await?;
    }
    advance(&fixture, "--by", "1")?;
    assert_eq!(fixture.texts("SELECT nextval('outbox_blocked_keys_no_seq')::text").await?, ["501"]);
    assert_eq!(fixture.texts("SELECT no::text FROM outbox_actions ORDER BY no").await?, ["1", "2"]);
    Ok(())
}
