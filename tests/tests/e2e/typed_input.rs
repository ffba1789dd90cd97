//! Tests what commands report about their input on PostgreSQL. The CLI tests cover the details on SQLite.

use anyhow::{Result, ensure};
use outbox_tests::cli::{Cli, connect, sql};
use outbox_tests::grants::{documented_grants, unprivileged_role};
use outbox_tests::postgres::shared;

const ENQUEUE: [&str; 7] =
    ["enqueue", "--aggregate-type", "shop/Order", "--aggregate-id", "7", "--idempotency-key", "order:7"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_idempotency_key_is_reported_with_any_privileges() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(&mut db, &format!("grant insert on outbox_tasks to {role}")).await?;
    cli.succeeds(&ENQUEUE)?;
    let output = cli.succeeds(&ENQUEUE)?;
    ensure!(output.contains("already enqueued") && output.contains("may have been cancelled"), "{output}");

    sql(&mut db, &documented_grants(&role)?).await?;
    cli.succeeds(&["cancel", "--key", "shop/Order/7"])?;
    cli.fails(&ENQUEUE, &["the cancelled event", "will not be delivered", "outbox failed restore --id"])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_output_and_extreme_values_are_accepted() -> Result<()> {
    let url = shared().create_database().await?;
    let cli = Cli::new(&format!("url = \"{}\"", url.replace("postgres@", "postgres:hunter2@")))?;
    let output = cli.succeeds(&["migrate", "up"])?;
    let database = format!("Database: {} (PostgreSQL at ", url.rsplit('/').next().unwrap_or_default());
    ensure!(output.contains(&database) && !output.contains("hunter2"), "{output}");

    cli.succeeds(&ENQUEUE)?;
    let mut db = connect(&url).await?;
    sql(&mut db, "set time zone 'Asia/Kolkata'").await?;
    let created: String =
        sqlx::query_scalar("select created_at::text from outbox_tasks").fetch_one(&mut db).await?;
    for (flag, is_listed) in [("--since", true), ("--until", false)] {
        let output = cli.succeeds(&["list", flag, &created])?;
        ensure!(output.contains("shop/Order/7") == is_listed, "{flag} {created}: {output}");
    }

    let settings = [
        "--set=queues.default.keep_for=forever",
        "--set=queues.default.failed_keep_for=99999y",
        "--set=queues.default.lease=99999y",
        "--set=store.postgres.safety_scan=500000000000y",
        "--set=sweeper.interval=99999y",
    ];
    for command in [&["run", "--once"][..], &["sweep"], &["why"]] {
        cli.succeeds(&[command, &settings].concat())?;
    }
    let output = cli.succeeds(&["list", "--status", "delivered", "--since", "99999y"])?;
    ensure!(output.contains("shop/Order/7"), "{output}");
    Ok(())
}
