//! Tests which PostgreSQL roles can read the secrets of endpoints.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use outbox_tests::cli::{connect, sql};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::grants::{documented_grants, read_only_grants};
use outbox_tests::postgres::{Options, shared};

use super::receiver::Receiver;
use super::{ENDPOINTS_CONFIG, add_endpoint, drain, event};

const MIGRATION: &str = include_str!("../../../../migrations/postgres/0038_routing.sql");

/// Creates a role with the privileges that `grants` returns for its name. Returns the name and the role's URL.
pub(super) async fn create_role(
    url: &str,
    grants: impl Fn(&str) -> Result<String>,
) -> Result<(String, String)> {
    let role = format!("role_{}", rand::random::<u32>());
    sql(&mut connect(url).await?, &format!("CREATE ROLE {role} LOGIN; {}", grants(&role)?)).await?;
    let url = url.replace("postgres@", &format!("{role}@"));
    Ok((role, url))
}

async fn check_secrets_are_hidden(url: &str) -> Result<()> {
    let mut db = connect(url).await?;
    for column in ["url", "secret", "e"] {
        let result = sql(&mut db, &format!("SELECT {column} FROM outbox_endpoints e")).await;
        ensure!(
            result.is_err_and(|error| format!("{error:#}").contains("permission denied")),
            "{url}: {column}"
        );
    }
    Ok(())
}

fn producer_grants(role: &str) -> Result<String> {
    Ok(format!("GRANT USAGE ON SCHEMA public TO {role}; GRANT INSERT, SELECT ON outbox_tasks TO {role}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_roles_cannot_read_the_secrets_of_a_new_database() -> Result<()> {
    let url = shared().create_migrated_database().await?;
    for grants in [read_only_grants, producer_grants] {
        check_secrets_are_hidden(&create_role(&url, grants).await?.1).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_keeps_backups_working_and_gives_no_role_the_secrets() -> Result<()> {
    let url = shared().create_migrated_database().await?;
    let mut owner = connect(&url).await?;
    sql(&mut owner, "DROP TABLE outbox_endpoints; DROP VIEW outbox_deliveries").await?;
    let grant_all = |role: &str| {
        Ok(format!(
            "GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}; GRANT SELECT ON ALL SEQUENCES IN SCHEMA public TO {role};"
        ))
    };
    let (_, backup) = create_role(&url, grant_all).await?;
    let with_defaults = |role: &str| {
        Ok(format!("{} ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {role}", grant_all(role)?))
    };
    let mut readers = vec![backup.clone(), create_role(&url, with_defaults).await?.1];
    for grants in [read_only_grants, producer_grants] {
        readers.push(create_role(&url, grants).await?.1);
    }
    let (relay_role, relay_url) = create_role(&url, documented_grants).await?;
    sql(&mut owner, &MIGRATION.replace("{schema}", "public").replace("{schema_literal}", "'public'")).await?;
    // The fixture applies the later migrations again.
    sql(&mut owner, "DELETE FROM outbox_migrations WHERE version >= 47").await?;
    let config = format!("{ENDPOINTS_CONFIG}allow_private_addresses = true\n");
    let mut fixture = Fixture::with_url(Engine::Postgres, url, config).await?;
    let dump = Command::new(Options::installed()?.bin.join("pg_dump")).arg(&backup).output()?;
    ensure!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));

    let output = fixture.outbox(&["migrate", "up"])?;
    ensure!(output.contains("outbox_create_endpoints();"), "{output}");

    // Each error of `outbox check` has the next step.
    let owner_url = std::mem::replace(&mut fixture.url, relay_url);
    let output = fixture.outbox_fails(&["check"])?;
    ensure!(output.contains("outbox_create_endpoints();"), "{output}");
    fixture.execute("SELECT outbox_create_endpoints()").await?;
    for reader in &readers {
        check_secrets_are_hidden(reader).await?;
        sql(&mut connect(reader).await?, "SELECT id, failing_since, last_error FROM outbox_endpoints")
            .await?;
    }
    let output = fixture.outbox_fails(&["check"])?;
    let grant = output.split_once("as its owner, run: ").and_then(|(_, rest)| rest.split_once("role_name;"));
    fixture.execute(&format!("{}{relay_role}", grant.with_context(|| output.clone())?.0)).await?;
    fixture.outbox(&["check"])?;

    let receiver = Receiver::start().await?;
    add_endpoint(&mut fixture, "error", "acme", &receiver.url("error"), None).await?;
    fixture.enqueue(vec![event("1", "Paid")]).await?;
    drain(&fixture, &["queues.customers.max_retries=0"])?;
    assert_eq!(receiver.take_types(), ["error Paid"]);
    assert_eq!(fixture.number("SELECT count(paused_until) FROM outbox_endpoints").await?, 1);

    // Scripts for earlier releases do not grant this column.
    let (reader, reader_url) = create_role(&owner_url, read_only_grants).await?;
    let columns = "id, queue, tenant, event_types, created_at, disabled_at, failing_since, last_error";
    fixture.execute(&format!("GRANT SELECT ({columns}) ON outbox_endpoints TO {reader}")).await?;
    fixture.url = reader_url;
    ensure!(fixture.outbox(&["endpoints"])?.contains("failing"));
    Ok(())
}
