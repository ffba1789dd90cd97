//! Tests the relay and workers with PgBouncer in front of PostgreSQL.

use anyhow::{Context, Result, ensure};
use outbox_tests::cli::{Cli, connect, delivers, runs_a_job, sql};
use outbox_tests::pgbouncer::Pgbouncer;
use outbox_tests::postgres::shared;

const POOLER_SETTING: &str = "postgres.pooler = \"transaction\"";

/// Even session pooling needs the `pooler` setting, because PgBouncer rejects unknown startup parameters by
/// default.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_relay_and_commands_work_through_a_configured_pooler() -> Result<()> {
    let server = shared();
    let direct = server.create_database().await?;
    let pooler = Pgbouncer::start(server, "pool_mode = session")?;
    let cli = Cli::new(&format!("url = \"{}\"\n{POOLER_SETTING}", pooler.url(&direct)))?;
    cli.succeeds(&["migrate", "up"])?;
    cli.succeeds(&["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1"])?;
    sql(&mut connect(&direct).await?, "create table jobs (id serial, queue text, payload json, status text)")
        .await?;
    cli.succeeds(&["adopt", "jobs", "--preset", "jobs"])?;
    cli.succeeds(&["check"])?;
    runs_a_job(&mut connect(&direct).await?, &cli).await?;
    let relay = cli.relay()?;
    delivers(&mut connect(&direct).await?, &relay).await
}

/// If `store.postgres.pooler` is not set, PgBouncer rejects the connection. Commands must fail immediately
/// and name that setting, instead of treating the rejection as an outage.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_startup_parameters_suggest_the_pooler_setting() -> Result<()> {
    let server = shared();
    let direct = server.create_database().await?;
    let pooler = Pgbouncer::start(server, "pool_mode = transaction")?;
    let cli = Cli::new(&format!("url = \"{}\"", pooler.url(&direct)))?;
    for arguments in
        [&["run"][..], &["check"], &["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1"]]
    {
        cli.fails(arguments, &["startup parameter", "set store.postgres.pooler"])?;
    }
    Ok(())
}

/// The test makes PgBouncer use a different server connection from one transaction to the next, as happens
/// under load. If this PgBouncer version supports prepared statements, events must be delivered. Otherwise
/// the relay must name the missing PgBouncer setting.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_pooler_needs_prepared_statement_support() -> Result<()> {
    let server = shared();
    let direct = server.create_database().await?;
    Cli::new(&format!("url = \"{direct}\""))?.succeeds(&["migrate", "up"])?;
    let settings = "pool_mode = transaction\ndefault_pool_size = 4\nserver_round_robin = 1";
    let prepared_statements = "max_prepared_statements = 200";
    let pooler = Pgbouncer::start(server, &format!("{settings}\n{prepared_statements}"));
    let (pooler, prepared_statements) = match pooler {
        Ok(pooler) if !pooler.log().contains("max_prepared_statements") => (pooler, true),
        _ => (Pgbouncer::start(server, settings)?, false),
    };
    let cli = Cli::new(&format!("url = \"{}\"\n{POOLER_SETTING}", pooler.url(&direct)))?;
    let relay = cli.relay()?;
    let mut db = connect(&direct).await?;
    if prepared_statements {
        for _ in 0..20 {
            delivers(&mut db, &relay).await?;
        }
        cli.succeeds(&["check"])?;
        return runs_a_job(&mut db, &cli).await;
    }
    let output = relay.wait_for_log("max_prepared_statements", std::time::Duration::from_secs(60)).await?;
    ensure!(output.contains("prepared statement"), "{output}");
    cli.command(&["check"]).map(drop).context("`outbox check` did not finish")
}
