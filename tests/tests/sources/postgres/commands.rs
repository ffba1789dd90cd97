//! Tests `init`, `migrate` and the URL, and that a store and a source are never mistaken for each other.

use std::fs;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, on_both_engines};
use outbox_tests::pgbouncer::Pgbouncer;
use outbox_tests::postgres::{self, psql, shared};
use tempfile::TempDir;

use crate::kinds::{Kind, on_each};
use crate::setup::{Setup, exits, start_in};

const MIGRATE: &[&str] = &["migrate", "up"];
const STATUS: &[&str] = &["migrate", "status"];
const RUN_ONCE: &[&str] = &["run", "--once"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_four_commands_deliver_an_event() -> Result<()> {
    let pooler = Pgbouncer::start(shared(), "pool_mode = transaction")?;
    on_both_engines(async |engine| {
        let (directory, direct) = (TempDir::new()?, shared().create_database().await?);
        let (store, pooled) = (shared().create_database().await?, pooler.url(&direct));
        let (init, schema): (&[&str], _) = match engine {
            Engine::Sqlite => (&["init", "--source", &direct], "public"),
            // `migrate up` creates this schema, whose name needs quotes.
            Engine::Postgres => {
                (&["init", "--source", &pooled, "--schema", "Shop 'a'", "--database", &store], "Shop 'a'")
            }
        };
        let variables = ["OUTBOX_HTTP__LISTEN=off".to_owned()];
        let succeeds = async |arguments, fragments| {
            exits(start_in(&directory, &variables, arguments)?, 0, fragments).await
        };
        succeeds(init, &["migrate up"][..]).await?;
        succeeds(MIGRATE, &["source: applied 2"]).await?;
        let insert =
            Kind::Postgres.insert(&[("json", r#"'{"total": 42}'"#), ("event_type", "'OrderPlaced'")]);
        psql(&direct, &format!("SET search_path = \"{schema}\"; {insert}"))?;
        succeeds(RUN_ONCE, &[]).await?;
        let delivered = fs::read_to_string(directory.path().join("events.jsonl"))?;
        ensure!(delivered.lines().count() == 1 && delivered.contains("OrderPlaced"), delivered);
        let has_tables = postgres::dump(&store, &["--schema-only"])?.contains("outbox_queues");
        assert_eq!(has_tables, engine == Engine::Postgres);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_without_privileges_names_the_script_and_that_script_works() -> Result<()> {
    let mut setup = Setup::empty(Kind::Postgres, shared(), Engine::Sqlite, "").await?;
    let user = setup.database.clone();
    setup.execute(&format!("CREATE USER {user}; REVOKE CREATE ON SCHEMA public FROM PUBLIC")).await?;
    setup.set_url(setup.server.url_as(&user, &user));
    setup.exits(MIGRATE, 1, &["migrate sql --source"]).await?;

    let script = setup.exits(&["migrate", "sql", "--source"], 0, &["GRANT"]).await?;
    for _ in 0..2 {
        psql(&setup.sources[0].url, &script)?;
    }
    setup.execute(&setup.grants_in_each_source()).await?;
    setup.exits(MIGRATE, 0, &["source: nothing to do"]).await?;
    setup.insert(&[]).await?;
    setup.succeeds(RUN_ONCE).await?;
    assert_eq!(setup.payloads(), ["{}"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_url_that_requires_tls_is_refused_by_a_server_without_it() -> Result<()> {
    on_each(
        [(Kind::Postgres, Engine::Sqlite), (Kind::PostgresDatabases, Engine::Sqlite)],
        async |kind, engine| {
            let mut setup = Setup::of(kind, engine, "").await?;
            let url = setup.server.url(&setup.selector());
            for (url, code, text) in [
                (url.replace("postgres:", "postgresql:"), 0, ""),
                (shared().socket_url(&setup.selector()), 0, ""),
                (format!("{url}?sslmode=require"), 1, "TLS"),
                (format!("{url}?sslmode=verify-full"), 1, "TLS"),
                (format!("{url}?sslmode=strict"), 78, "sslmode"),
            ] {
                setup.set_url(url.clone());
                setup.exits(STATUS, code, &[text]).await.context(url)?;
            }
            Ok(())
        },
    )
    .await
}

/// Returns a database's objects and rows.
fn contents(url: &str) -> Result<String> {
    // The lines that start with a backslash have a random key.
    Ok(postgres::dump(url, &[])?.lines().filter(|line| !line.starts_with('\\')).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_is_given_as_the_source_is_refused_and_stays_unchanged() -> Result<()> {
    let mut setup = Setup::empty(Kind::Postgres, shared(), Engine::Sqlite, "").await?;
    let store = shared().create_migrated_database().await?;
    psql(&store, &Kind::Postgres.insert(&[]))?;
    let before = contents(&store)?;
    setup.set_url(store.clone());
    for command in [MIGRATE, STATUS, &["check"]] {
        setup.exits(command, 1, &["store.url"]).await?;
    }
    setup.store.relay("relay")?.wait_for_log("store.url", HANG_TIMEOUT).await?;

    // `psql` continues after an error by default.
    let script = setup.succeeds(&["migrate", "sql", "--source"]).await?;
    ensure!(format!("{:?}", psql(&store, &script)).contains("store.url"));
    psql(&store, &format!("\\set ON_ERROR_STOP 0\n{script}"))?;
    ensure!(contents(&store)? == before, "the store has changed");
    assert_eq!(setup.sink.arrived(), 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_is_given_as_the_store_is_refused_and_stays_unchanged() -> Result<()> {
    let mut setup = Setup::of(Kind::Postgres, Engine::Sqlite, "").await?;
    setup.insert(&[]).await?;
    let source = setup.sources[0].url.clone();
    let before = contents(&source)?;
    setup.store.environment = vec![("OUTBOX_STORE__URL", source.clone())];
    for command in [MIGRATE, STATUS, &["check"], &["run"], &["status"]] {
        let output = setup.exits(command, 1, &["source.url"]).await?;
        ensure!(!output.contains("adopt"), output);
    }
    ensure!(contents(&source)? == before, "the source has changed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pattern_skips_a_store_that_it_matches() -> Result<()> {
    let cases = [Kind::PostgresDatabases, Kind::PostgresSchemas].map(|kind| (kind, Engine::Sqlite));
    on_each(cases, async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        let mut store = setup.create_tenant("store").await?;
        let name = store.name().to_owned();
        if kind == Kind::PostgresSchemas {
            setup.set("OUTBOX_STORE__URL", setup.server.url(&setup.database));
            setup.set("OUTBOX_STORE__POSTGRES__SCHEMA", name.clone());
        } else {
            setup.set("OUTBOX_STORE__URL", store.url.clone());
        }
        setup.exits(MIGRATE, 0, &["source: 2 tenants"]).await?;
        setup.insert(&[]).await?;
        setup.succeeds(RUN_ONCE).await?;
        assert_eq!((setup.sink.arrived(), store.rows("status = 'PUBLISHED'").await?), (2, 2));
        let output = setup.succeeds(&["check"]).await?;
        ensure!(!output.contains("without tables"), output);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_that_is_cloned_by_renaming_it_in_a_dump_is_recognised_as_a_copy() -> Result<()> {
    let mut setup = Setup::of(Kind::PostgresSchemas, Engine::Sqlite, "").await?;
    setup.succeeds(&["pause", "default"]).await?;
    setup.insert(&[]).await?;
    setup.succeeds(RUN_ONCE).await?;
    let (url, original) = (setup.server.url(&setup.database), setup.sources[0].name());
    let clone = format!("{}_clone", setup.database);
    psql(&url, &postgres::dump(&url, &["--schema", original])?.replace(original, &clone))?;
    setup.exits(&["check"], 1, &[&format!("{clone} was last read as another tenant")]).await.map(drop)
}
