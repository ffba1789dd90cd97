//! Tests PostgreSQL authentication failures, password rotation, and role settings that could stop a relay.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::postgres::{Options, Postgres, shared};
use sqlx::PgConnection;

use crate::cli::{Cli, connect, delivers, sql};

const TIMEOUT: Duration = Duration::from_secs(60);

const DISCONNECT_RELAY: &str =
    "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'relay'";

/// Starts a server that requires a password from the role `relay`, and creates a database owned by that role.
async fn server_with_password() -> Result<(Postgres, PgConnection, String)> {
    let hba = tempfile::Builder::new().prefix("outbox-hba").tempfile()?.keep()?.1;
    fs::write(&hba, "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n")?;
    // Make the file world-readable, because the server may run as another user.
    fs::set_permissions(&hba, fs::Permissions::from_mode(0o644))?;
    let options = Options {
        settings: vec![format!("hba_file={}", hba.display())],
        fsync: false,
        ..Options::installed()?
    };
    let server = Postgres::start(options)?;
    fs::remove_file(hba)?;
    let url = server.create_database(None).await?;
    let mut db = connect(&url).await?;
    let name = url.rsplit('/').next().unwrap_or_default();
    sql(&mut db, &format!("create role relay login password 'first'; alter database {name} owner to relay"))
        .await?;
    Ok((server, db, url))
}

fn with_password(url: &str, password: &str) -> String {
    url.replace("postgres@", &format!("relay:{password}@"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotated_password_needs_no_restart() -> Result<()> {
    let (_server, mut db, url) = server_with_password().await?;
    let directory = tempfile::TempDir::new()?;
    let file = directory.path().join("url");
    fs::write(&file, with_password(&url, "first"))?;
    let cli = Cli::new(&format!("url_file = \"{}\"", file.display()))?;
    cli.succeeds(&["migrate", "up"])?;
    let relay = cli.relay()?;
    delivers(&mut db, &relay).await?;

    fs::write(&file, with_password(&url, "second") + "\n")?;
    sql(&mut db, &format!("alter role relay password 'second'; {DISCONNECT_RELAY}")).await?;
    delivers(&mut db, &relay).await?;

    // Change the password in the database, but not yet in the relay's secret file. The log and /readyz must
    // report the authentication failure until the file is updated.
    sql(&mut db, &format!("alter role relay password 'third'; {DISCONNECT_RELAY}")).await?;
    let output = relay.wait_for_log("database rejected the connection; retrying", TIMEOUT).await?;
    ensure!(output.contains("ERROR") && output.contains("password authentication failed"), "{output}");
    cli.wait_for_readyz(&["503", "password authentication failed"]).await?;
    fs::write(&file, with_password(&url, "third"))?;
    delivers(&mut db, &relay).await?;
    cli.wait_for_readyz(&["200 OK"]).await?;
    let output = relay.log();
    ensure!(!["first", "second", "third"].iter().any(|password| output.contains(password)), "{output}");
    Ok(())
}

/// Retrying cannot fix a wrong password at startup, so the relay exits with an error immediately.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authentication_failure_at_startup_is_fatal() -> Result<()> {
    let (_server, _db, url) = server_with_password().await?;
    let cli = Cli::new(&format!("url = \"{}\"", with_password(&url, "hunter2")))?;
    for arguments in [&["run"][..], &["check"]] {
        let output = cli.fails(arguments, &["password authentication failed", "store.url"])?;
        ensure!(!output.contains("hunter2") && !output.contains("at line"), "{output}");
        ensure!(output.matches("postgres://").count() == 1, "the URL must appear exactly once: {output}");
    }
    Ok(())
}

/// The relay reports an error if its database role is read-only. The relay also overrides any session
/// timeouts that are set on the role.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_settings_are_reported_or_overridden() -> Result<()> {
    for server in shared() {
        let url = server.create_database(None).await?;
        let mut db = connect(&url).await?;
        let name = url.rsplit('/').next().unwrap_or_default().to_owned();
        let cli = Cli::new(&format!("url = \"{url}\""))?;
        cli.succeeds(&["migrate", "up"])?;
        sql(
            &mut db,
            &format!("alter role postgres in database {name} set default_transaction_read_only = on"),
        )
        .await?;
        for command in ["run", "check"] {
            cli.fails(&[command], &["default_transaction_read_only = off"])?;
        }
        let mut settings = format!(
            "set default_transaction_read_only = off; alter role postgres in database {name} reset default_transaction_read_only;"
        );
        let known = "select string_agg(name, ' ') from pg_settings where name in ('idle_session_timeout', 'transaction_timeout')";
        let known: Option<String> = sqlx::query_scalar(known).fetch_one(&mut db).await?;
        for setting in
            known.context("PostgreSQL 14 and later should have a session timeout setting")?.split(' ')
        {
            settings.push_str(&format!("alter database {name} set {setting} = '300ms';"));
        }
        sql(&mut db, &settings).await?;
        let relay = cli.relay()?;
        delivers(&mut db, &relay).await?;
        tokio::time::sleep(Duration::from_secs(2)).await;
        delivers(&mut db, &relay).await?;
        ensure!(!relay.log().contains("WARN") && !relay.log().contains("ERROR"), "{}", relay.log());
    }
    Ok(())
}
