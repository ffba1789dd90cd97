//! Compares the schema of each upgraded database with that of a new installation.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Result, ensure};
use outbox_tests::cli::{Cli, connect, sql};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::postgres::{Options, psql, shared};
use outbox_tests::released::{RELEASES, released, restore};
use tempfile::TempDir;

/// Helpers of 0.1.4 whose parameters have changed since. No migration drops them yet, because a call that is running
/// during the upgrade may still need them.
const REPLACED_HELPERS: [&str; 2] = [
    "outbox_merge_jobs_v1(text, tid[], boolean)",
    "outbox_take_jobs_skip_locked_v1(text, boolean, integer, bigint, bigint, xid8[])",
];

/// Parts of the names of an adopted table, and of the objects that `outbox adopt` has created for it.
const ADOPTION_NAMES: [&str; 2] = ["app_outbox", "outbox_adopt"];

const PUBLIC_FUNCTIONS: [&str; 7] = [
    "outbox_cancel_job",
    "outbox_enqueue",
    "outbox_enqueue_job",
    "outbox_enqueue_unique_job",
    "outbox_id_for_key",
    "outbox_is_visible",
    "outbox_reschedule_job",
];

fn migrate(url: &str) -> Result<String> {
    Cli::new(&format!("url = \"{url}\""))?.succeeds(&["migrate", "up"])
}

fn check_same_objects(release: &str, upgraded: &BTreeSet<String>, new: &BTreeSet<String>) -> Result<()> {
    let names = |from: &BTreeSet<String>, other| -> Vec<String> {
        from.difference(other).filter_map(|object| object.lines().next()).map(str::to_owned).collect()
    };
    ensure!(
        upgraded == new,
        "{release}: only after the upgrade: {:#?}\nonly in a new installation: {:#?}",
        names(upgraded, new),
        names(new, upgraded)
    );
    Ok(())
}

fn without_adoption(objects: impl IntoIterator<Item = String>) -> BTreeSet<String> {
    let is_adoption = |heading: &str| ADOPTION_NAMES.iter().any(|name| heading.contains(name));
    objects.into_iter().filter(|object| !object.lines().next().is_some_and(is_adoption)).collect()
}

/// Returns the entries of a schema dump. Each starts with a line that has the object's name, type and owner.
fn postgres_objects(url: &str) -> Result<BTreeSet<String>> {
    let output =
        Command::new(Options::installed()?.bin.join("pg_dump")).args(["--schema-only", url]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let dump = String::from_utf8(output.stdout)?;
    // The end of a dump has a random key.
    let entries = dump.split("--\n-- PostgreSQL database dump complete").take(1);
    let entries = entries.flat_map(|text| text.split("--\n-- Name: ").skip(1));
    Ok(without_adoption(entries.map(|entry| entry.trim().to_owned())))
}

/// Returns the definitions without their comments, which SQLite stores. Each starts with a line that names the object.
async fn sqlite_objects(mut fixture: Fixture) -> Result<BTreeSet<String>> {
    let query = "SELECT format('%s %s on %s', type, name, tbl_name) || char(10) || coalesce(sql, '') FROM sqlite_schema";
    let without_comments = |object: &String| {
        Vec::from_iter(object.lines().filter(|line| !line.trim_start().starts_with("--"))).join("\n")
    };
    Ok(without_adoption(fixture.texts(query).await?.iter().map(without_comments)))
}

async fn public_functions(url: &str) -> Result<Vec<String>> {
    let query = "select proname::text from pg_proc
        where pronamespace = 'public'::regnamespace and has_function_privilege('public', oid, 'EXECUTE') order by 1";
    Ok(sqlx::query_scalar(query).fetch_all(&mut connect(url).await?).await?)
}

/// An ordinary role owns each database, another role can call its versioned functions, and a superuser upgrades it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_postgres_an_upgrade_gives_the_objects_owners_and_grants_of_a_new_installation() -> Result<()> {
    let number = rand::random::<u32>();
    let (owner, relay) = (format!("owner_{number}"), format!("relay_{number}"));
    let allow_owner = format!("grant all on schema public to {owner};");
    let allow_relay = format!(
        "select format('grant execute on function %s to {relay}', oid::regprocedure) from pg_proc
         where proname ~ '^outbox_.*_v[0-9]+$' \\gexec"
    );
    let url = shared().create_database().await?;
    psql(&url, &format!("create role {owner} login; create role {relay}; {allow_owner}"))?;
    migrate(&url.replace("postgres@", &format!("{owner}@")))?;
    psql(&url, &allow_relay)?;
    let new = postgres_objects(&url)?;
    ensure!(new.iter().any(|object| object.starts_with("outbox_tasks; Type: TABLE")), "{new:?}");

    for release in RELEASES {
        let url = shared().create_database().await?;
        let dump = std::fs::read_to_string(released(release, "postgres.sql"))?;
        psql(&url, &format!("{allow_owner} set role {owner};\n{dump}\n{allow_relay}"))?;
        migrate(&url)?;
        assert_eq!(public_functions(&url).await?, PUBLIC_FUNCTIONS, "{release}");
        let if_exists = if release == "477eae71" { "" } else { "if exists" };
        psql(&url, &format!("drop function {if_exists} {}", REPLACED_HELPERS.join(", ")))?;
        check_same_objects(release, &postgres_objects(&url)?, &new)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_sqlite_an_upgrade_gives_the_objects_of_a_new_installation() -> Result<()> {
    let new = sqlite_objects(Fixture::new(Engine::Sqlite, String::new()).await?).await?;
    for release in RELEASES {
        let directory = TempDir::new()?;
        let url = restore(release, Engine::Sqlite, directory.path()).await?;
        let upgraded = Fixture::with_url(Engine::Sqlite, url, String::new()).await?;
        check_same_objects(release, &sqlite_objects(upgraded).await?, &new)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn public_can_execute_only_the_intended_functions_whatever_the_default_privilege() -> Result<()> {
    for default in ["", "alter default privileges revoke execute on functions from public"] {
        let first_release = restore(RELEASES[0], Engine::Postgres, &std::env::temp_dir()).await?;
        for url in [shared().create_database().await?, first_release] {
            psql(&url, default)?;
            migrate(&url)?;
            assert_eq!(public_functions(&url).await?, PUBLIC_FUNCTIONS, "{default}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_keeps_an_unused_function_that_the_application_depends_on() -> Result<()> {
    let url = restore("477eae71", Engine::Postgres, &std::env::temp_dir()).await?;
    let mut db = connect(&url).await?;
    let application = "create view history as select * from outbox_actions_v1(10);
        create function outbox_guard(int) returns int language sql as 'select 1'";
    sql(&mut db, application).await?;
    let output = migrate(&url)?;
    ensure!(output.contains("DROP FUNCTION") && output.contains("outbox_actions_v1(bigint)"), "{output}");
    sql(&mut db, "table history; select outbox_guard(1)").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_installation_keeps_the_applications_functions() -> Result<()> {
    let url = shared().create_database().await?;
    psql(&url, "create function outbox_wake_up() returns int language sql as 'select 1'")?;
    migrate(&url)?;
    psql(&url, "select outbox_wake_up()")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_installation_grants_nothing_to_the_owner_of_leftover_functions() -> Result<()> {
    let url = restore("477eae71", Engine::Postgres, &std::env::temp_dir()).await?;
    let role = format!("former_{}", rand::random::<u32>());
    let leave_functions = format!(
        "create role {role};
         select format('alter function %s owner to {role}', oid::regprocedure) from pg_proc where proname ^@ 'outbox_' \\gexec
         select format('drop table if exists %I cascade', tablename) from pg_tables where schemaname = 'public' \\gexec"
    );
    psql(&url, &leave_functions)?;
    migrate(&url)?;
    let query = "select relname::text from pg_class, aclexplode(relacl) where grantee = $1::regrole";
    let granted: Vec<String> =
        sqlx::query_scalar(query).bind(role).fetch_all(&mut connect(&url).await?).await?;
    ensure!(granted.is_empty(), "{granted:?}");
    Ok(())
}
