//! Tests that views and SECURITY DEFINER functions follow their caller's privileges and row-level security, and
//! that `outbox check` names the roles that have access.

use anyhow::{Context, Result, ensure};
use outbox_tests::cli::{Cli, connect, sql};
use outbox_tests::grants::{documented_grants, unprivileged_role};
use sqlx::{AssertSqlSafe, PgConnection};

/// Gives every view and function something to reveal or to do.
const ROWS: &str = "
    select outbox_create_endpoints();
    insert into outbox_endpoints (id, queue, tenant, url, secret, failing_since, paused_until)
    values ('probed', 'q', 't', 'u', 's', now(), 'infinity');
    insert into outbox_changed_keys (queue, aggregate_type, aggregate_id, seq) values ('q', 'Order', '1', 1);
    insert into outbox_claims (token, queue, relay, lease_until, task_count) values (7, 'q', 'r', 'infinity', 2);
    insert into outbox_tasks (queue, aggregate_type, aggregate_id, payload, status, claim_token)
    values ('q', 'endpoint:probed', '1', '1', 'PROCESSING', 7), ('q', 'Order', 'private', '2', 'PROCESSING', 7);
    set constraints all immediate; set local outbox.overtakes_seen = unknown";

pub(crate) const SECURE_ALL_TABLES: &str = "do $$ declare name text; begin
    for name in select tablename from pg_tables where schemaname = 'public' loop
      execute format('alter table %I enable row level security', name);
    end loop; end $$";

/// Runs `setup` and then `query`, and undoes both. Returns the rows, or `None` if permission was denied. The
/// connection must be in a transaction.
async fn attempt(db: &mut PgConnection, setup: &str, query: &str) -> Result<Option<Vec<String>>> {
    sql(db, &format!("savepoint attempt; {setup}")).await?;
    let rows = sqlx::query_scalar::<_, String>(AssertSqlSafe(query.to_owned())).fetch_all(&mut *db).await;
    sql(db, "rollback to attempt; release attempt").await?;
    match rows {
        Err(error) if error.to_string().contains("permission denied") => Ok(None),
        rows => Ok(Some(rows?)),
    }
}

/// Returns the views and SECURITY DEFINER functions that serve a role after `become_role`.
pub(crate) async fn open_objects(db: &mut PgConnection, become_role: &str) -> Result<Vec<String>> {
    sql(db, &format!("begin; {ROWS}")).await?;
    let probes: Vec<(String, String, String)> =
        sqlx::query_as(include_str!("role_access_probes.sql")).fetch_all(&mut *db).await?;
    sql(db, become_role).await?;
    let mut open = Vec::new();
    for (name, setup, query) in probes {
        // Any other error comes from behind the privilege check.
        if !attempt(db, &setup, &query).await.is_ok_and(|rows| rows.is_none_or(|rows| rows.is_empty())) {
            open.push(name);
        }
    }
    sql(db, "rollback").await?;
    Ok(open)
}

/// Checks that only the documented exceptions serve a role that has every grant but no access to the rows.
pub(crate) async fn check_catalogue(db: &mut PgConnection, role: &str) -> Result<()> {
    let setup = format!(
        "grant all on all tables in schema public to {role}; grant all on all functions in schema public to {role};
         {SECURE_ALL_TABLES}; create policy produce on outbox_tasks for insert to {role} with check (true);
         create policy own on outbox_tasks to {role} using (queue = 'own'); set local role {role}"
    );
    assert_eq!(
        open_objects(db, &setup).await?,
        [
            "outbox_ack",
            "outbox_deliveries",
            "outbox_id_for_key",
            "outbox_resend_delivery",
            "outbox_resend_failed"
        ]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_documented_objects_bypass_row_level_security() -> Result<()> {
    let url = outbox_tests::postgres::shared().create_migrated_database().await?;
    let (mut db, cli) = (connect(&url).await?, Cli::new(&format!("url = \"{url}\""))?);
    let role = format!("role_{}", rand::random::<u32>());
    let source = format!(
        "create table events (id uuid primary key, aggregatetype text, aggregateid text, type text, payload json);
         create role {role}; grant insert on events to {role}"
    );
    sql(&mut db, &source).await?;
    cli.succeeds(&["adopt", "events", "--preset", "debezium"])?;
    check_catalogue(&mut db, &role).await?;
    ensure!(roles_that_can(&cli, "write events through public.events")?.contains(&role));

    // A probe proves nothing unless it finds something for the owner.
    let all = "select relname::text from pg_class where relnamespace = 'public'::regnamespace and relkind in ('v', 'm')
        union all select proname::text from pg_proc
        where pronamespace = 'public'::regnamespace and prosecdef and prorettype <> 'trigger'::regtype order by 1";
    let all: Vec<String> = sqlx::query_scalar(all).fetch_all(&mut db).await?;
    assert_eq!(open_objects(&mut db, "reset role").await?, all, "add a row for the new view to ROWS");

    let unchecked = "create view new_view as select payload from outbox_tasks;
        create function new_function(int) returns void language sql security definer as '';
        create function new_trigger() returns trigger language plpgsql security definer as 'begin return null; end'";
    sql(&mut db, unchecked).await?;
    let setup = format!(
        "do $$ declare name text; begin for name in select viewname from pg_views where schemaname = 'public' loop
           execute format('grant all on %I to {role}', name); end loop; end $$;
         grant all on all functions in schema public to {role}; set local role {role}"
    );
    assert_eq!(
        open_objects(&mut db, &setup).await?,
        ["new_function", "new_trigger", "new_view", "outbox_ack", "outbox_deliveries", "outbox_id_for_key"]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn functions_require_access_to_all_rows() -> Result<()> {
    let (mut db, role, _) = unprivileged_role().await?;
    sql(&mut db, &format!("begin; {}; {SECURE_ALL_TABLES}", documented_grants(&role)?)).await?;
    let calls = [
        ('r', "outbox_limits_v1()"),
        ('w', "outbox_register_schedule_v1('s')"),
        ('i', "outbox_schedule_definition_v1('s')"),
    ];
    let columns = "OPEN; revoke select on outbox_tasks from ROLE; grant select (id, seq, queue, status, retry_count,
        last_error, receipt, settled_at, failed_at, aggregate_type, aggregate_id, event_type) on outbox_tasks to ROLE";
    for (setup, expected) in [
        ("", ""),
        ("OPEN", "rwi"),
        ("alter role ROLE bypassrls", "rwi"),
        ("alter table outbox_tasks owner to ROLE", "rwi"),
        ("alter table outbox_tasks owner to ROLE, force row level security", ""),
        ("POLICY to pg_monitor using (true)", ""),
        ("POLICY to pg_monitor using (true); grant pg_monitor to ROLE", "rwi"),
        ("POLICY using (false)", ""),
        ("POLICY using (queue = 'q')", ""),
        ("POLICY with check (true)", ""),
        ("POLICY for select using (true)", "r"),
        ("POLICY using (true) with check (queue = 'q')", "r"),
        ("OPEN; POLICY using (queue = 'q')", "rwi"),
        ("OPEN; POLICY as restrictive using (queue = 'q')", ""),
        ("OPEN; POLICY as restrictive for insert with check (queue = 'q')", "rw"),
        ("OPEN; POLICY as restrictive to pg_monitor using (false)", "rwi"),
        ("OPEN; revoke all on outbox_tasks from ROLE; grant all (last_error) on outbox_tasks to ROLE", ""),
        (columns, "rw"),
    ] {
        let script = format!("{setup}; set local role ROLE")
            .replace("OPEN", "create policy everything on outbox_tasks to ROLE using (true)")
            .replace("POLICY", "create policy p on outbox_tasks")
            .replace("ROLE", &role);
        let mut allowed = String::new();
        for (letter, call) in calls {
            allowed
                .extend(attempt(&mut db, &script, &format!("select '' from {call}")).await?.map(|_| letter));
        }
        assert_eq!(allowed, expected, "{setup}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_view_shows_only_the_readers_rows_and_columns() -> Result<()> {
    let (mut db, role, _) = unprivileged_role().await?;
    sql(&mut db, &format!("begin; {ROWS}; grant select on outbox_in_flight, outbox_claims to {role}"))
        .await?;
    let all = "grant select on outbox_tasks to public";
    let one_row = format!(
        "{all}; alter table outbox_tasks enable row level security;
         create policy own on outbox_tasks using (aggregate_id = '1')"
    );
    for (setup, condition, expected) in [
        ("", "true", None),
        ("delete from outbox_claims", "true", None),
        (all, "true", Some("1 1 r, private 2 r")),
        ("grant select (id, aggregate_id) on outbox_tasks to public", "true", Some("1 r, private r")),
        // The cast would fail on the hidden row, with an error that quotes its value.
        (one_row.as_str(), "aggregate_id::int > 0", Some("1 1 r")),
    ] {
        let query = format!(
            "select concat_ws(' ', aggregate_id, payload, relay) from outbox_in_flight where {condition} order by 1"
        );
        let rows = attempt(&mut db, &format!("{setup}; set local role {role}"), &query).await?;
        assert_eq!(rows.map(|rows| rows.join(", ")).as_deref(), expected, "{setup}");
    }
    // Claims would lose the order of a key if its changes were hidden from a role that can claim some rows.
    let setup = format!("{}; {one_row}; set local role {role}", documented_grants(&role)?);
    let changed =
        attempt(&mut db, &setup, "select outbox_has_changed_keys_v1('q', '-infinity')::text").await?;
    assert_eq!(changed.context("permission was denied")?, ["true"]);
    Ok(())
}

/// Returns the details of the findings about `what`, whether or not `outbox check` passes.
pub(crate) fn findings(cli: &Cli, what: &str) -> Result<Vec<String>> {
    let (_, output) = cli.command(&["check", "--format", "json"])?;
    let all: Vec<serde_json::Value> = serde_json::from_str(&output).with_context(|| output.clone())?;
    let found = all.iter().filter(|finding| finding["what"] == what && finding["ok"] == true);
    Ok(found.filter_map(|finding| finding["detail"].as_str().map(str::to_owned)).collect())
}

fn roles_that_can(cli: &Cli, ability: &str) -> Result<Vec<String>> {
    let line = findings(cli, "access")?.into_iter().find(|line| line.contains(ability)).unwrap_or_default();
    Ok(line.split(" can ").take(1).flat_map(|roles| roles.split(", ")).map(str::to_owned).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_names_the_roles_with_access_even_without_privileges() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    let setup = "create role R_group; create role R_member noinherit in role R_group; create role R_denied;
        create role R_column bypassrls; create role R_tenant; create role R_app;
        grant select, insert on outbox_tasks to R_group, R_denied, R_tenant, R_app;
        grant select (payload) on outbox_tasks to R_column; grant execute on function outbox_ack to R_denied;
        grant select on outbox_deliveries to R_app; alter table outbox_tasks enable row level security;
        create policy a on outbox_tasks for select to R_group using (true);
        create policy b on outbox_tasks to R_tenant using (queue = 'q');
        create policy c on outbox_tasks for insert to R_app with check (true)";
    let prefix = format!("{role}_");
    sql(&mut db, &setup.replace("R_", &prefix)).await?;
    for (ability, expected) in [
        ("read outbox_tasks", "column, group, member, tenant (some rows)"),
        ("write outbox_tasks", "app, tenant (some rows)"),
        ("use outbox_ack", "denied"),
        ("use outbox_deliveries", "app"),
    ] {
        let roles = roles_that_can(&cli, ability)?;
        let ours: Vec<&str> = roles.iter().filter_map(|name| name.strip_prefix(&prefix)).collect();
        assert_eq!(ours.join(", "), expected, "{ability}");
    }
    assert_eq!(findings(&cli, "database setup")?, [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_warns_about_public_and_data_api_roles_with_a_fix() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    let roles = r#"create role anon; create role service_role; create role "Web ""user"; create role api_group;
        create role authenticator noinherit in role service_role, "Web ""user";
        grant all on outbox_tasks to service_role, api_group"#;
    sql(&mut db, &format!("{}; {roles}", documented_grants(&role)?)).await?;
    for (grant, exposed) in [
        ("all on all tables in schema public to anon", "to anon,"),
        ("all on all functions in schema public to anon", "to anon,"),
        (r#"api_group to "Web ""user""#, r#"to "Web ""user","#),
        ("select (definition) on outbox_schedule_definitions to public", "PUBLIC,"),
    ] {
        sql(&mut db, &format!("grant {grant}")).await?;
        let warning = findings(&cli, "database setup")?.concat();
        ensure!(warning.contains(exposed), "{grant}: {warning}");
        sql(&mut db, warning.split_once("as the owner: ").context("no fix")?.1).await?;
        assert_eq!(findings(&cli, "database setup")?, [""; 0], "{grant}");
    }
    cli.succeeds(&["check"]).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_that_it_cannot_look_for_exposed_tables() -> Result<()> {
    let (mut db, _, cli) = unprivileged_role().await?;
    sql(&mut db, "revoke select on pg_roles from public").await?;
    let note = findings(&cli, "database setup")?.concat();
    ensure!(note.contains("cannot check") && note.contains("pg_roles"), "{note:?}");
    Ok(())
}
