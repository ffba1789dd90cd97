//! Tests `migrate up` and `migrate sql` on a database that an application is using.

use anyhow::{Context, Result, ensure};
use outbox_postgres::{migrations_sql, migrations_sql_after};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::cli::{Cli, connect, delivers, sql};
use outbox_tests::fixture::{Database, Engine};
use outbox_tests::postgres::{Postgres, psql, shared, until_true};
use outbox_tests::process::Relay;
use rustix::process::{Pid, Signal, kill_process};
use sqlx::PgConnection;

const INSERT: &str = "insert into outbox_tasks (aggregate_type, aggregate_id) values ('Order', '1')";
const IS_MIGRATING: &str = "exists (select from pg_stat_activity where datname = current_database() \
                            and wait_event in ('PgSleep', 'relation'))";

/// A database with the schema of the first migration, owned by an ordinary role. Another role has a transaction open
/// in it.
struct BusyDatabase {
    owner_url: String,
    cli: Cli,
    admin: PgConnection,
    application: PgConnection,
    application_pid: i32,
}

impl BusyDatabase {
    async fn new(server: &Postgres, statement: &str) -> Result<Self> {
        let url = server.create_database().await?;
        let (mut admin, mut application) = (connect(&url).await?, connect(&url).await?);
        let owner = format!("owner_{}", rand::random::<u32>());
        let script = migrations_sql("public")?;
        // Limit the script's list of migrations.
        let (start, end) = script.split_once("version is not null and").context("the script has changed")?;
        let first_migration = format!("{start}version = 1 and{end}");
        sql(&mut admin, &format!("create role {owner} login; grant all on schema public to {owner}")).await?;
        sql(&mut admin, &format!("set role {owner}; {first_migration} reset role")).await?;
        sql(&mut admin, "set lock_timeout = '20s'").await?;
        let application_pid =
            sqlx::query_scalar("select pg_backend_pid()").fetch_one(&mut application).await?;
        sql(&mut application, &format!("set application_name = shop; begin; {statement}")).await?;
        let owner_url = url.replace("postgres@", &format!("{owner}@"));
        Ok(Self {
            cli: Cli::new(&format!("url = \"{owner_url}\""))?,
            owner_url,
            admin,
            application,
            application_pid,
        })
    }

    fn start_migration(&self) -> Result<Relay> {
        let directory = self.cli.directory.path();
        Relay::start(&directory.join("outbox.toml"), &["migrate", "up"], &directory.join("up.log"))
    }

    /// Inserts one event on the admin connection and one in the application's open transaction, then commits.
    async fn keep_writing(&mut self) -> Result<()> {
        sql(&mut self.admin, INSERT).await?;
        sql(&mut self.application, &format!("{INSERT}; commit")).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn migrate_up_waits_without_blocking_or_aborting_the_application() -> Result<()> {
    for statement in ["select from outbox_tasks", INSERT, "select from outbox_blocked_keys"] {
        let mut database = BusyDatabase::new(shared(), statement).await?;
        let mut migration = database.start_migration()?;
        let blocker = format!("pid {} (role postgres, application 'shop'", database.application_pid);
        migration.wait_for_log(&blocker, HANG_TIMEOUT).await?;
        database.keep_writing().await?;
        ensure!(migration.wait(HANG_TIMEOUT)?.success(), "{}", migration.log());
        delivers(&mut database.admin, &database.cli.relay()?).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_migration_script_waits_without_blocking_the_application() -> Result<()> {
    let mut database = BusyDatabase::new(shared(), "select from outbox_tasks").await?;
    let (url, script) = (database.owner_url.clone(), migrations_sql_after("public", 1)?);
    let migration = tokio::task::spawn_blocking(move || psql(&url, &script));
    until_true(&mut database.admin, IS_MIGRATING).await?;
    database.keep_writing().await?;
    migration.await??;
    ensure!(database.cli.succeeds(&["migrate", "status"])?.contains("current"));
    Ok(())
}

/// Interrupting a migration must cancel its statement on the server. Otherwise the statement would keep
/// blocking producers until its lock timeout expires.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_cancels_the_statement_on_the_server() -> Result<()> {
    let mut database = BusyDatabase::new(shared(), INSERT).await?;
    let url = format!("{}?options[outbox.migration_lock_timeout]=10min", database.owner_url);
    database.cli = Cli::new(&format!("url = \"{url}\""))?;
    for signal in [Signal::INT, Signal::TERM] {
        let mut migration = database.start_migration()?;
        let keeps_waiting = "exists (select from pg_stat_activity where datname = current_database() \
                             and wait_event = 'relation' and query_start < now() - interval '1 s')";
        until_true(&mut database.admin, keeps_waiting).await?;
        kill_process(Pid::from_raw(migration.pid().try_into()?).context("pid")?, signal)?;
        ensure!(migration.wait(HANG_TIMEOUT)?.code() == Some(1), "{}", migration.log());
        ensure!(
            migration.log().contains("interrupted") && !migration.log().contains("WARN"),
            "{}",
            migration.log()
        );
        sql(&mut database.admin, INSERT).await?;
    }
    database.keep_writing().await?;
    ensure!(database.cli.succeeds(&["migrate", "up"])?.contains("\napplied 13"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_applications_own_outbox_tasks_is_left_alone() -> Result<()> {
    let directory = tempfile::TempDir::new()?;
    let file = directory.path().join("app.db");
    std::fs::write(&file, "")?;
    for (engine, url, objects) in [
        (Engine::Postgres, shared().create_database().await?, "pg_class where relname like 'outbox%'"),
        (
            Engine::Sqlite,
            format!("sqlite://{}", file.display()),
            "sqlite_schema, pragma_journal_mode where journal_mode <> 'wal'",
        ),
    ] {
        let mut database = Database::connect(engine, &url).await?;
        database.execute("create table outbox_tasks as select 1 as id, 'PENDING' as status").await?;
        let cli = Cli::new(&format!("url = \"{url}\""))?;
        for command in [&["migrate", "up"][..], &["run"], &["check"]] {
            let output =
                cli.fails(command, &["not created by outbox", "store.postgres.schema"])?.to_lowercase();
            ensure!(!output.contains("drop") && !output.contains("delete"), "{output}");
        }
        ensure!(database.number(&format!("select count(*) from {objects}")).await? == 1);
        ensure!(database.number("select count(*) from outbox_tasks").await? == 1);

        if engine == Engine::Postgres {
            cli.succeeds(&["migrate", "up", "--set", "store.postgres.schema=outbox"])?;
        } else {
            let output = cli.fails(&["migrate", "up"], &[])?;
            database.execute(output.rsplit(": ").next().context("the error suggests no SQL")?).await?;
            cli.succeeds(&["migrate", "up"])?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_table_can_be_cleaned_up_under_a_publication_for_all_tables() -> Result<()> {
    let mut database = connect(&shared().create_database().await?).await?;
    sql(&mut database, "create publication everything for all tables").await?;
    sql(&mut database, &migrations_sql("public")?).await?;
    sql(&mut database, "select outbox_tidy_v1()").await?;
    let deletes = "select string_agg('delete from ' || tablename, ';') from pg_publication_tables";
    let deletes: String = sqlx::query_scalar(deletes).fetch_one(&mut database).await?;
    sql(&mut database, &deletes).await
}
