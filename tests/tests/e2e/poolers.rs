//! pgbouncer between the relay and its database.

use anyhow::{Context, Result, ensure};
use outbox_tests::pgbouncer::Pgbouncer;
use outbox_tests::postgres::shared;

use crate::cli::{Way, connect, delivers};

const TOLD: &str = "postgres.pooler = \"transaction\"";

/// A pooler that lends a connection for a session, and refuses start-up parameters as it does by default.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_and_commands_go_through_a_pooler_that_they_are_told_of() -> Result<()> {
    let server = &shared()[0];
    let direct = server.create_database(None).await?;
    let pooler = Pgbouncer::start(server, "pool_mode = session")?;
    let way = Way::new(&format!("url = \"{}\"\n{TOLD}", pooler.url(&direct)))?;
    way.succeeds(&["migrate", "up"])?;
    way.succeeds(&["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1"])?;
    way.succeeds(&["check"])?;
    let relay = way.relay()?;
    delivers(&mut connect(&direct).await?, &relay).await
}

/// One that nobody has told of is no server that is away: no command waits, and each names the setting.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pooler_is_named_where_it_refuses_start_up_parameters() -> Result<()> {
    let server = &shared()[0];
    let direct = server.create_database(None).await?;
    let pooler = Pgbouncer::start(server, "pool_mode = transaction")?;
    let way = Way::new(&format!("url = \"{}\"", pooler.url(&direct)))?;
    for arguments in
        [&["run"][..], &["check"], &["enqueue", "--aggregate-type", "Order", "--aggregate-id", "1"]]
    {
        way.fails(arguments, &["startup parameter", "set store.postgres.pooler"])?;
    }
    Ok(())
}

/// Server connections that take turns, as in a busy pool: delivered, where the pooler carries prepared statements over, and
/// else the relay says what it lacks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_pooler_delivers_or_is_told_what_it_lacks() -> Result<()> {
    let server = &shared()[0];
    let direct = server.create_database(None).await?;
    Way::new(&format!("url = \"{direct}\""))?.succeeds(&["migrate", "up"])?;
    let settings = "pool_mode = transaction\ndefault_pool_size = 4\nserver_round_robin = 1";
    let carries = "max_prepared_statements = 200";
    let pooler = Pgbouncer::start(server, &format!("{settings}\n{carries}"));
    let (pooler, carries) = match pooler {
        Ok(pooler) if !pooler.log().contains("max_prepared_statements") => (pooler, true),
        _ => (Pgbouncer::start(server, settings)?, false),
    };
    let way = Way::new(&format!("url = \"{}\"\n{TOLD}", pooler.url(&direct)))?;
    let relay = way.relay()?;
    let mut db = connect(&direct).await?;
    if carries {
        for _ in 0..20 {
            delivers(&mut db, &relay).await?;
        }
        way.succeeds(&["check"])?;
        return Ok(());
    }
    let said = relay.says("max_prepared_statements", std::time::Duration::from_secs(60)).await?;
    ensure!(said.contains("prepared statement"), "{said}");
    way.command(&["check"]).map(drop).context("check ends")
}
