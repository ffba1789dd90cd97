//! Tests `init`, `migrate`, and the commands that exit when their work is done.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::{Engine, on_both_engines};
use outbox_tests::mysql::{self, MySql};
use outbox_tests::postgres;
use serde_json::Value;
use tempfile::TempDir;

use crate::kinds::Kind;
use crate::setup::{PASSWORD, Setup, exits, start_in, stop, until};

/// Runs statements with the server's command-line client.
fn run_client(server: &MySql, database: &str, sql: &str) -> Result<()> {
    let mut client = Command::new(server.flavor().client());
    client.args(["--no-defaults", "--user=root", "--socket"]).arg(server.socket());
    let output = client.arg(database).arg(format!("--execute={sql}")).output()?;
    ensure!(output.status.success(), "{sql}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_four_commands_deliver_an_event_and_need_no_tls_after_a_restart() -> Result<()> {
    let server = MySql::start(&[])?;
    for engine in [Engine::Sqlite, Engine::Postgres] {
        let (directory, shop) = (TempDir::new()?, server.create_database().await?);
        let create =
            format!("CREATE USER {shop} IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON {shop}.* TO {shop}");
        run_client(&server, &shop, &create)?;
        let url = server.url_as(&format!("{shop}:{PASSWORD}"), &shop);
        let mut variables = vec!["OUTBOX_HTTP__LISTEN=off".to_owned()];
        let delivered = || fs::read_to_string(directory.path().join("events.jsonl")).unwrap_or_default();

        exits(start_in(&directory, &[], &["init", "--database", &url])?, 0, &["migrate up"]).await?;
        if engine == Engine::Postgres {
            variables.push(format!("OUTBOX_STORE__URL={}", postgres::shared().create_database().await?));
        }
        exits(start_in(&directory, &variables, &["migrate", "up"])?, 0, &["source: applied 2"]).await?;
        run_client(&server, &shop, &Kind::MySql.insert(&[("event_type", "'BeforeRestart'")]))?;
        let relay = start_in(&directory, &variables, &["run"])?;
        until("the event", async || Ok(delivered().contains("BeforeRestart")))
            .await
            .with_context(|| relay.log())?;
        stop(relay).await?;

        // MySQL forgets its cached logins. Without TLS, the next one must encrypt the password with RSA.
        server.restart()?;
        run_client(&server, &shop, &Kind::MySql.insert(&[("event_type", "'AfterRestart'")]))?;
        variables.push(format!("OUTBOX_SOURCE__URL={url}?ssl-mode=disabled"));
        exits(start_in(&directory, &variables, &["run", "--once"])?, 0, &[]).await?;
        ensure!(delivered().lines().count() == 2 && delivered().contains("AfterRestart"), delivered());
        let count = "SELECT count(*) FROM outbox_tasks";
        assert_eq!(mysql::number(&mut server.connect(&shop).await?, count).await?, 0);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_without_privileges_names_the_script_and_that_script_works() -> Result<()> {
    let mut setup = Setup::without_tables(mysql::shared(), Engine::Sqlite, "").await?;
    let (server, name) = (mysql::shared(), setup.database.clone());
    let create = format!("CREATE USER {name} IDENTIFIED BY '{PASSWORD}'");
    setup.execute(&format!("{create}; GRANT SELECT, UPDATE, DELETE ON {name}.* TO {name}")).await?;
    setup.set_url(server.url_as(&format!("{name}:{PASSWORD}"), &name));
    setup.exits(&["migrate", "up"], 1, &["migrate sql --source"]).await?;

    let script = setup.exits(&["migrate", "sql", "--source"], 0, &["GRANT"]).await?;
    // MySQL cannot roll back DDL, so the script must be repeatable.
    for _ in 0..2 {
        run_client(server, &name, &script)?;
    }
    setup.exits(&["migrate", "up"], 0, &["source: nothing to do"]).await?;
    let status: Value =
        serde_json::from_str(&setup.succeeds(&["migrate", "status", "--format=json"]).await?)?;
    ensure!(status["source"]["state"] == status["state"] && status["source"]["applied"] == 2, "{status}");
    setup.insert(&[]).await?;
    setup.succeeds(&["run", "--once"]).await?;
    assert_eq!(setup.payloads(), ["{}"]);

    setup.set("OUTBOX_STORE__URL", server.url_as(&format!("{name}:{PASSWORD}"), &name));
    setup.exits(&["migrate", "up"], 78, &["[source]", "[store]"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_refuses_another_programs_table_and_leaves_it_alone() -> Result<()> {
    let mut setup = Setup::without_tables(mysql::shared(), Engine::Sqlite, "").await?;
    setup.execute("CREATE TABLE outbox_tasks (id INT PRIMARY KEY, body TEXT)").await?;
    setup.execute("INSERT INTO outbox_tasks VALUES (1, 'theirs')").await?;
    setup.exits(&["migrate", "up"], 1, &["outbox_tasks", "column"]).await?;
    let tables = "SELECT count(*) FROM information_schema.tables WHERE table_schema = DATABASE()";
    assert_eq!(setup.application.number(tables).await?, 1);
    assert_eq!(setup.rows("body = 'theirs'").await?, 1);
    Ok(())
}

/// More rows than two batches hold.
const BACKLOG: i64 = 2100;

const QUEUES: &str = "[queues.bulk]\nsink = \"null\"\n[queues.mail]\nworkers = true";
const RUN_ONCE: &[&str] = &["run", "--once"];
const WORK_ONCE: &[&str] = &["work", "mail", "--once", "--", "cat"];
const JOB: &[(&str, &str)] =
    &[("queue", "'mail'"), ("aggregate_type", "'outbox-job'"), ("aggregate_id", "UUID()")];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn once_finishes_the_committed_rows_and_releases_the_lease() -> Result<()> {
    on_both_engines(async |engine| {
        let mut setup = Setup::new(engine, QUEUES).await?;
        setup.succeeds(RUN_ONCE).await?;

        // The job is behind rows that this worker must copy, but cannot finish.
        setup.insert_many("bulk", BACKLOG, "n").await?;
        setup.insert(JOB).await?;
        setup.succeeds(WORK_ONCE).await?;
        assert_eq!(setup.stored("queue = 'mail' AND receipt = '{}'").await?, 1);
        assert_eq!(setup.rows("queue = 'bulk'").await?, BACKLOG);

        setup.insert(&[("payload", "'1'")]).await?;
        setup.insert(&[("payload", "'2'"), ("aggregate_id", "'later'"), ("delay_seconds", "3600")]).await?;
        setup.succeeds(RUN_ONCE).await?;
        assert_eq!(setup.stored("queue = 'bulk' AND status = 'PUBLISHED'").await?, BACKLOG);
        assert_eq!(setup.payloads(), ["1"]);
        assert_eq!((setup.rows("TRUE").await?, setup.rows("delay_seconds > 0").await?), (1, 1));
        let leases = "SELECT count(*) FROM outbox_reader WHERE lease_until > UTC_TIMESTAMP(6)";
        assert_eq!(setup.application.number(leases).await?, 0);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn once_succeeds_beside_a_relay_of_the_same_store() -> Result<()> {
    on_both_engines(async |engine| {
        let mut setup = Setup::new(engine, QUEUES).await?;
        setup.set("OUTBOX_SOURCE__POLL_INTERVAL", "2s".to_owned());
        let relay = setup.store.relay("relay")?;
        // This row stays in the source, so the relay keeps renewing its lease.
        setup.insert(&[("aggregate_id", "'later'"), ("delay_seconds", "3600")]).await?;
        setup.until_rows("held", 1, &relay).await?;

        setup.insert(&[("payload", "'1'")]).await?;
        setup.succeeds(RUN_ONCE).await?;
        assert_eq!(setup.payloads(), ["1"]);
        setup.insert(JOB).await?;
        setup.succeeds(WORK_ONCE).await?;
        assert_eq!(setup.stored("queue = 'mail' AND receipt = '{}'").await?, 1);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn once_fails_without_access_to_the_source() -> Result<()> {
    on_both_engines(async |engine| {
        let mut setup = Setup::new(engine, QUEUES).await?;
        let owner = setup.empty_store().await?;
        let relay = owner.relay("owner")?;
        setup.insert(&[("delay_seconds", "3600")]).await?;
        setup.until_rows("held", 1, &relay).await?;

        // Each command takes 20 seconds to give up, so they all run at once.
        let denied = setup.server.url_as(&format!("root:{PASSWORD}"), &setup.database);
        let mut commands = Vec::new();
        for (url, cause) in [(setup.server.url(&setup.database), "owner"), (denied, "Access denied")] {
            setup.set_url(url);
            commands.extend([(setup.start(RUN_ONCE)?, cause), (setup.start(WORK_ONCE)?, cause)]);
        }
        for (command, cause) in commands {
            exits(command, 1, &[cause]).await?;
        }
        Ok(())
    })
    .await
}
