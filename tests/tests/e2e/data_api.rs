//! Tests that migrations keep the roles of a data API out of the outbox, despite default privileges.

use anyhow::{Context, Result, ensure};
use outbox_tests::cli::Cli;
use outbox_tests::postgres::{Options, Postgres};
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};

/// The roles and default privileges of an older Supabase project.
const PROJECT: &str = "create role anon; create role authenticated; create role service_role;
    alter default privileges in schema public grant all on tables to anon, authenticated, service_role;
    alter default privileges in schema public grant all on sequences to anon, authenticated, service_role;
    alter default privileges in schema public grant all on functions to anon, authenticated, service_role;
    create table outbox_events (id int)";

const GRANTED: &str = "select coalesce(string_agg(distinct name::text, ' '), '') from (
    select relname as name, relacl as privileges from pg_class union all select proname, proacl from pg_proc) objects,
    aclexplode(privileges) where grantee in ('anon'::regrole, 'authenticated'::regrole)
    and name !~ '^outbox_(enqueue|id_for_key|cancel_job|reschedule_job)'";

const TRIGGER: &str = "create table orders (id int);
    create function on_order() returns trigger language plpgsql
      as $$ begin perform outbox_enqueue('Order', new.id::text, '{}', delay => interval '1 s'); return new; end $$;
    create trigger on_order after insert on orders for each row execute function on_order();
    grant insert on outbox_tasks to authenticated";

const ORDER: &str = "set role authenticated; insert into orders values (1); reset role";
const FORGET_LAST_MIGRATION: &str =
    "delete from outbox_migrations where version = (select max(version) from outbox_migrations)";

async fn sql(db: &mut PgConnection, sql: &str) -> Result<()> {
    Ok(raw_sql(AssertSqlSafe(sql)).execute(db).await.map(drop)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_objects_are_private_and_an_open_outbox_is_not_upgraded() -> Result<()> {
    // Roles belong to the whole server.
    let server = Postgres::start(Options { fsync: false, ..Options::installed()? })?;
    let url = server.create_database().await?;
    let (mut db, cli) = (PgConnection::connect(&url).await?, Cli::new(&format!("url = \"{}\"", &*url))?);
    sql(&mut db, PROJECT).await?;
    cli.succeeds(&["migrate", "up"])?;
    assert_eq!(sqlx::query_scalar::<_, String>(GRANTED).fetch_one(&mut db).await?, "outbox_events");
    sql(&mut db, "set role service_role; select from outbox_tasks; reset role").await?;

    sql(&mut db, &format!("{TRIGGER}; {FORGET_LAST_MIGRATION}")).await?;
    ensure!(cli.succeeds(&["migrate", "up"])?.contains("applied"));
    sql(&mut db, ORDER).await?;

    sql(&mut db, &format!("grant all on all tables in schema public to anon; {FORGET_LAST_MIGRATION}"))
        .await?;
    let (code, refusal) = cli.command(&["--log", "json", "migrate", "up"])?;
    ensure!(
        code == Some(1) && refusal.contains("open to anon,") && !refusal.contains("outbox_events"),
        "{refusal}"
    );
    sql(&mut db, ORDER).await?;
    let (_, fix) = refusal.split_once("as the owner: ").context("no fix")?;
    sql(&mut db, fix.rsplit_once(';').context("no statement")?.0).await?;
    ensure!(cli.succeeds(&["migrate", "up"])?.contains("applied"));
    sql(&mut db, ORDER).await
}
