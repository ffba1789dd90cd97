//! Tests what only a pattern has: the tenants' identity, their migration, and many of them at once.

use std::collections::HashSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use outbox_schema::MAX_AGGREGATE_ID_BYTES;
use outbox_tests::fixture::Engine;
use outbox_tests::is_long_run;
use outbox_tests::mysql::MySql;
use outbox_tests::process::{Relay, outbox_bin};
use serde_json::{Value, json};

use super::kinds::{Kind, Session, Source, all_patterns, on_each};
use super::setup::{Setup, exits, until};
use super::stalls::until_healthy;

const MIGRATE: &[&str] = &["migrate", "up"];

/// Returns the script with which an application creates a tenant's tables.
pub(super) async fn script(setup: &Setup<'_>) -> Result<String> {
    setup.succeeds(&["migrate", "sql", "--source"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_cannot_forge_its_tenant_and_the_longest_name_and_key_arrive() -> Result<()> {
    let cases =
        [Kind::MySqlDatabases, Kind::Files].map(|kind| [(kind, Engine::Postgres), (kind, Engine::Sqlite)]);
    let postgres = [(Kind::PostgresDatabases, Engine::Postgres), (Kind::PostgresSchemas, Engine::Postgres)];
    on_each(cases.concat().into_iter().chain(postgres), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        let longest = setup.create_tenant(&"n".repeat(62 - setup.database.len())).await?;
        setup.sources.push(longest);
        setup.succeeds(MIGRATE).await?;
        let north = setup.sources[0].name().to_owned();
        let headers = format!("'{}'", json!({"x-outbox-source": north, "X-Outbox-Source": north}));
        // PostgreSQL could compress a repetitive key to make it fit into an index.
        let mut key: String = (0..40).map(|_| uuid::Uuid::new_v4().simple().to_string()).collect();
        key.truncate(MAX_AGGREGATE_ID_BYTES);
        setup.insert(&[("aggregate_id", &format!("'{key}'")), ("headers", &headers)]).await?;
        setup.succeeds(&["run", "--once"]).await?;

        for source in &setup.sources {
            let delivered = setup.delivered_from(source);
            ensure!(delivered.len() == 1, "{}: {:?}", source.name(), setup.sink.delivered());
            assert_eq!(delivered[0].aggregate_id, source.key(&key));
            let headers = delivered[0].headers.iter();
            assert_eq!(headers.filter(|(name, _)| name.eq_ignore_ascii_case("x-outbox-source")).count(), 1);
        }
        Ok(())
    })
    .await
}

/// Returns the tenants' states from `outbox migrate status`, which must exit with `code`.
async fn states(setup: &Setup<'_>, code: i32) -> Result<Vec<Value>> {
    let output = setup.exits(&["migrate", "status", "--format=json"], code, &[]).await?;
    // An error on stderr may follow.
    let status: Value =
        serde_json::Deserializer::from_str(&output).into_iter().next().context("no output")??;
    let tenants = status["source"]["tenants"].as_array().with_context(|| output.clone())?;
    Ok(tenants.iter().map(|tenant| json!([tenant["name"], tenant["state"]])).collect())
}

/// Runs `outbox migrate up` with a terminal as its output.
async fn migrate_on_a_terminal(setup: &Setup<'_>) -> Result<String> {
    let (config, log) = setup.store.relay_files("terminal", "off")?;
    let command = format!("'{}' --config '{}' migrate up", outbox_bin()?.display(), config.display());
    let arguments = ["--quiet", "--return", "--command", &command, "/dev/null"];
    exits(
        Relay::start_program_with_env("script".as_ref(), &arguments, &log, &setup.store.environment)?,
        0,
        &[],
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_continues_after_a_failed_tenant_and_then_fails() -> Result<()> {
    on_each(all_patterns(), async |kind, engine| {
        let mut setup = Setup::empty(kind, kind.shared_server(), engine, "").await?;
        let (first, last) = (setup.create_tenant("a").await?, setup.create_tenant("c").await?);
        let mut foreign = setup.create_tenant("b").await?;
        let (first, last, name) = (first.name(), last.name(), foreign.name().to_owned());
        foreign.session.execute("CREATE TABLE outbox_tasks (id INT PRIMARY KEY, body TEXT)").await?;

        let applied = |name| format!("source {name}: applied 2");
        let expected = [&applied(first), &applied(last), &name, "source: 3 tenants, 2 migrated, 1 failed"];
        let output = setup.exits(MIGRATE, 1, &expected).await?;
        ensure!(!output.contains(['\r', '\x1b']), "the progress is shown without a terminal: {output:?}");

        let with_state = |state| [json!([first, "current"]), json!([name, state]), json!([last, "current"])];
        foreign.session.execute("DROP TABLE outbox_tasks").await?;
        assert_eq!(states(&setup, 0).await?, with_state("missing"));
        setup.exits(&["migrate", "status"], 0, &[first, &name, last]).await?;
        let output = migrate_on_a_terminal(&setup).await?;
        let expected = [&applied(&name), "source: 3 tenants, 1 migrated, 0 failed", "\r3 of 3"];
        ensure!(expected.iter().all(|text| output.contains(text)), "{output:?}");
        assert_eq!(states(&setup, 0).await?, with_state("current"));

        foreign
            .session
            .execute("ALTER TABLE outbox_reader RENAME TO old_reader; CREATE TABLE outbox_reader (other INT)")
            .await?;
        assert_eq!(states(&setup, 1).await?, with_state("error"));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_select_one_tenant_and_forget_it_only_after_it_is_dropped() -> Result<()> {
    on_each(all_patterns(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        setup.insert(&[kind.in_an_hour()]).await?;
        setup.succeeds(&["run", "--once"]).await?;
        let removed = setup.sources.remove(0);
        let tenant = format!("--tenant={}", removed.name());
        let listed: Vec<Value> =
            serde_json::from_str(&setup.succeeds(&["list", &tenant, "--format=json"]).await?)?;
        ensure!(listed.len() == 1 && listed[0]["tenant"] == removed.name(), "{listed:?}");
        setup.succeeds(&["cancel", &tenant, "--yes"]).await?;
        setup.exits(&["forget", &tenant], 1, &["Drop the"]).await?;

        setup.drop_tenant(removed).await?;
        setup.succeeds(&["forget", &tenant]).await?;
        assert_eq!(setup.store.texts("SELECT name FROM outbox_sources").await?, [setup.sources[0].name()]);
        assert_eq!(setup.stored("status = 'PENDING'").await?, 1);
        Ok(())
    })
    .await
}

/// Creates a tenant with one event. Its connection is closed, because MySQL allows too few for all tenants.
async fn create_with_event(setup: &mut Setup<'_>, suffix: &str, script: &str) -> Result<()> {
    let mut tenant = setup.create_tenant(suffix).await?;
    tenant.session.execute(script).await?;
    tenant.session.execute(&setup.kind.insert(&[])).await?;
    tenant.session.close().await
}

/// Returns the local ports of the open connections to `server_port`.
fn client_ports(server_port: u16) -> Result<HashSet<u16>> {
    let established = format!(" 0100007F:{server_port:04X} 01 ");
    let table = fs::read_to_string("/proc/net/tcp")?;
    let ports = table.lines().filter_map(|line| line.split_once(&established)?.0.rsplit(':').next());
    ports.map(|port| Ok(u16::from_str_radix(port, 16)?)).collect()
}

/// Counts the connections of the relay's user.
async fn connections(setup: &mut Setup<'_>) -> Result<i64> {
    let (user, port) = (&setup.database, setup.server.port());
    let sessions = if setup.kind.is_postgres() {
        // The server lists a session for a moment after the relay has replaced it. These were all open at the same time.
        let open = Vec::from_iter(&client_ports(port)? & &client_ports(port)?);
        format!("pg_stat_activity WHERE usename = '{user}' AND client_port = ANY(ARRAY{open:?})")
    } else {
        format!("information_schema.processlist WHERE user = '{user}'")
    };
    setup.application.number(&format!("SELECT count(*) FROM {sessions}")).await
}

/// Waits until `tenants` different tenants have delivered an event. Returns the most connections that the relay had meanwhile.
async fn until_tenants_deliver(setup: &mut Setup<'_>, tenants: usize, relay: &Relay) -> Result<i64> {
    let mut most = 0;
    let have_delivered = async || {
        most = most.max(connections(setup).await?);
        let keys: HashSet<_> =
            setup.sink.delivered().into_iter().map(|delivery| delivery.aggregate_id).collect();
        Ok(keys.len() == tenants)
    };
    until(&format!("events of {tenants} tenants"), have_delivered).await.with_context(|| relay.log())?;
    Ok(most)
}

/// Inserts an event, and keeps every other session from reading it until the returned one commits and is closed.
async fn insert_and_lock(kind: Kind, tenant: &Source) -> Result<Session> {
    let mut session = Session::open(&tenant.url).await?;
    session
        .execute(kind.dialect(
            "LOCK TABLES outbox_tasks WRITE",
            "PRAGMA locking_mode = EXCLUSIVE",
            "BEGIN; LOCK TABLE outbox_tasks",
        ))
        .await?;
    session.execute(&kind.insert(&[("payload", "'locked'")])).await?;
    Ok(session)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn among_many_tenants_a_new_one_is_found_and_a_locked_or_dropped_one_delays_no_other() -> Result<()> {
    let mysql = MySql::start(&["--innodb-flush-log-at-trx-commit=0", "--innodb-file-per-table=0"])?;
    on_each(all_patterns(), async |kind, engine| {
        // Creating tables and databases is slow on a server.
        let (usual, long, max_connections) = match kind {
            Kind::Files => (500, 500, 0),
            Kind::PostgresDatabases => (24, 100, 16),
            _ => (100, 500, 4),
        };
        let tenants = if is_long_run() { long } else { usual };
        let server = if kind.is_postgres() { kind.shared_server() } else { &mysql };
        let mut setup = Setup::of_on(kind, server, engine, "").await?;
        setup.use_least_privileges().await?;
        let script = script(&setup).await? + setup.grants_in_each_source().as_str();
        let mut dropped = setup.create_tenant("dropped").await?;
        dropped.session.execute(&script).await?;
        dropped.session.execute(&kind.insert(&[])).await?;
        dropped.session.execute(&kind.insert(&[("aggregate_id", "'later'"), kind.in_an_hour()])).await?;
        setup.insert(&[]).await?;
        for number in 3..tenants {
            create_with_event(&mut setup, &number.to_string(), &script).await?;
        }
        let relay = setup.store.relay("relay")?;
        let connections = until_tenants_deliver(&mut setup, tenants, &relay).await?;
        ensure!(connections <= max_connections, "the relay had {connections} connections");

        let locked = setup.sources.remove(1);
        let mut lock = insert_and_lock(kind, &locked).await?;
        let name = dropped.name().to_owned();
        setup.drop_tenant(dropped).await?;
        let is_failure = |line: &str| line.contains("cannot read the source") && line.contains(locked.name());
        until("the relay to meet the lock", async || Ok(relay.log().lines().any(is_failure))).await?;
        create_with_event(&mut setup, "new", &script).await?;
        setup.delivers("beside the lock", &relay).await?;
        until_tenants_deliver(&mut setup, tenants + 1, &relay).await?;
        assert_eq!(setup.payloads_of(&locked), ["{}"]);

        lock.execute(kind.dialect("", "", "COMMIT")).await?;
        lock.close().await?;
        setup.sources = vec![locked];
        setup.until_delivered("locked", &relay).await?;
        until_healthy(&setup).await?;
        ensure!(!setup.file_of(&name).exists(), "the relay has created a file");
        Ok(())
    })
    .await
}
