//! Tests that SECURITY DEFINER functions allow only the documented access, and that upgrades preserve
//! ownership and grants.

use anyhow::{Context, Result, ensure};
use outbox_tests::cli::{Cli, connect, delivers, runs_a_job, sql};
use outbox_tests::fixture::Engine;
use outbox_tests::grants::{documented_grants, unprivileged_role};
use outbox_tests::released::{RELEASES, restore};
use sqlx::PgConnection;

use crate::role_access::{SECURE_ALL_TABLES, check_catalogue, findings, open_objects};

const INSERT: &str =
    "insert into outbox_tasks (aggregate_type, aggregate_id, available_at) values ('Order', 'new', now())";

async fn texts(db: &mut PgConnection, query: &'static str) -> Result<Vec<String>> {
    Ok(sqlx::query_scalar(query).fetch_all(db).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn security_definer_functions_require_table_privileges() -> Result<()> {
    for switch in ["set local role", "set local session authorization"] {
        let (mut db, role, _) = unprivileged_role().await?;
        let become_role = format!("{switch} {role}");
        sql(&mut db, &format!("grant execute on all functions in schema public to {role}")).await?;
        sql(&mut db, &format!("grant insert, select (id) on outbox_tasks to {role}")).await?;
        // `outbox_ack` is meant for roles without table privileges, and needs a job's token. `outbox_id_for_key` reads no event.
        assert_eq!(open_objects(&mut db, &become_role).await?, ["outbox_ack", "outbox_id_for_key"]);
        sql(&mut db, &format!("grant select on outbox_tasks, outbox_claims to {role}")).await?;
        assert_eq!(
            open_objects(&mut db, &become_role).await?,
            [
                "outbox_ack",
                "outbox_action_events_v1",
                "outbox_actions_v2",
                "outbox_ages_v1",
                "outbox_attempts_v1",
                "outbox_delivery_tenant_v1",
                "outbox_form_result_v1",
                "outbox_has_changed_keys_v1",
                "outbox_holds_v1",
                "outbox_id_for_key",
                "outbox_limits_v1",
                "outbox_relays_v1",
                "outbox_replayed_events_v1",
                "outbox_schedule_runs_v1",
                "outbox_schedules_v2",
                "outbox_selected_events_v1",
                "outbox_snoozes_v1",
                "outbox_tenants_v1",
                "outbox_tries_v1"
            ]
        );
    }
    Ok(())
}

/// A database from an earlier release. Its tables and functions belong to an ordinary role.
struct Installation {
    url: String,
    admin: PgConnection,
    owner: String,
}

impl Installation {
    async fn of(release: &str) -> Result<Self> {
        let url = restore(release, Engine::Postgres, &std::env::temp_dir()).await?;
        let mut this = Self { admin: connect(&url).await?, url, owner: String::new() };
        this.owner = this.role("grant all on schema public to ROLE_NAME").await?;
        let objects = "select 'table ' || tablename from pg_tables where schemaname = 'public' union all \
                       select 'function ' || oid::regprocedure from pg_proc where proname like 'outbox%'";
        for object in texts(&mut this.admin, objects).await? {
            sql(&mut this.admin, &format!("alter {object} owner to {}", this.owner)).await?;
        }
        // The saved database dumps contain no privileges, so recreate the ones that the release set.
        let as_released = "revoke all on all functions in schema public from public; \
                           grant execute on function outbox_enqueue to public";
        sql(&mut this.admin, as_released).await?;
        let for_the_view = "select 'grant execute on function outbox_is_visible to public' \
                            from pg_proc where proname = 'outbox_is_visible'";
        for grant in texts(&mut this.admin, for_the_view).await? {
            sql(&mut this.admin, &grant).await?;
        }
        Ok(this)
    }

    async fn role(&mut self, grants: &str) -> Result<String> {
        let role = format!("role_{}", rand::random::<u32>());
        sql(&mut self.admin, &format!("create role {role} login; {}", grants.replace("ROLE_NAME", &role)))
            .await?;
        Ok(role)
    }

    fn as_role(&self, role: &str) -> Result<Cli> {
        Cli::new(&format!("url = \"{}\"", self.url.replace("postgres@", &format!("{role}@"))))
    }

    async fn superuser_functions(&mut self) -> Result<Vec<String>> {
        let query = "select oid::regprocedure || coalesce(proacl::text, '') from pg_proc \
                     where proname like 'outbox%' and proowner = 'postgres'::regrole order by 1";
        texts(&mut self.admin, query).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documented_roles_keep_working_after_an_upgrade_by_a_superuser() -> Result<()> {
    for release in RELEASES {
        let mut db = Installation::of(release).await?;
        let grants = documented_grants("ROLE_NAME")?;
        let relay = db.role(&grants).await?;
        let reader = db.role(&grants.replace("SELECT, INSERT, UPDATE, DELETE", "SELECT")).await?;
        let producer = db.role("grant insert on outbox_tasks to ROLE_NAME").await?;
        let applications = ["outbox_enqueue(integer)", "outbox_on_order()", "outbox_report_v1()"];
        for function in applications {
            sql(&mut db.admin, &format!("create function {function} returns int language sql as 'select 1'"))
                .await?;
        }
        let view = format!(
            "grant select on outbox_in_flight to {reader}; create view running as select * from outbox_in_flight"
        );
        sql(&mut db.admin, &view).await?;
        db.as_role("postgres")?.succeeds(&["migrate", "up"])?;
        assert_eq!(db.superuser_functions().await?, applications, "{release}");
        check_catalogue(&mut db.admin, &producer).await?;
        sql(&mut db.admin, &format!("set role {reader}; table outbox_in_flight; reset role")).await?;

        sql(
            &mut db.admin,
            &format!("set role {producer}; {INSERT}; select outbox_enqueue('Order', 'new'); reset role"),
        )
        .await?;
        let (relay_cli, reader_cli) = (db.as_role(&relay)?, db.as_role(&reader)?);
        relay_cli.succeeds(&["cancel", "--key", "Order/new"])?;
        reader_cli.fails(&["failed", "restore", "--all"], &["permission denied"])?;
        let recorded = "select session_role from outbox_actions where session_role <> 'postgres'";
        assert_eq!(texts(&mut db.admin, recorded).await?, [relay]);
        let running = relay_cli.relay()?;
        delivers(&mut db.admin, &running).await?;
        let heartbeat = "exists (select from outbox_relays where host <> 'example')";
        outbox_tests::postgres::until_true(&mut db.admin, heartbeat).await?;
        // Otherwise the worker would warn about the expired leases in the saved database.
        relay_cli.succeeds(&["sweep"])?;
        runs_a_job(&mut db.admin, &relay_cli).await?;
        for command in ["status", "why", "relays", "list", "actions", "jobs", "workers"] {
            reader_cli.succeeds(&[command])?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documented_roles_work_with_row_level_security_on_every_table() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(&mut db, &format!("{}; {SECURE_ALL_TABLES}", documented_grants(&role)?)).await?;
    for table in ["tasks", "queues", "claims", "blocked_keys", "migrations"] {
        let policy =
            format!("create policy relay on outbox_{table} to {role} using (true) with check (true)");
        sql(&mut db, &policy).await?;
    }
    let producer = format!(
        "create role app_{role}; grant insert on outbox_tasks to app_{role};
         create policy app on outbox_tasks for insert to app_{role} with check (queue = 'default');
         set role app_{role}; {INSERT}; select outbox_enqueue('Order', 'new'); reset role"
    );
    sql(&mut db, &producer).await?;
    cli.succeeds(&["cancel", "--key", "Order/new"])?;
    runs_a_job(&mut db, &cli).await?;
    cli.succeeds(&["status"]).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn functions_owned_by_a_superuser_are_repaired() -> Result<()> {
    const DAMAGE: &str = "alter function outbox_on_insert owner to postgres; alter function outbox_on_update owner to postgres";
    for extra in ["outbox_guard", "outbox_claim_v1"] {
        let mut db = Installation::of("43ef3df").await?;
        sql(&mut db.admin, &format!("{DAMAGE}; alter function {extra} owner to postgres")).await?;
        db.as_role("postgres")?.succeeds(&["migrate", "up"])?;
        assert_eq!(db.superuser_functions().await?, [""; 0]);
    }

    // The table owner cannot take ownership of the functions, so the error gives the SQL for an administrator
    // to run.
    let mut db = Installation::of("43ef3df").await?;
    sql(&mut db.admin, DAMAGE).await?;
    let owner = db.as_role(&db.owner)?;
    let output = owner.fails(&["migrate", "up"], &["administrator"])?;
    sql(&mut db.admin, output.rsplit(": ").next().context("the error suggests no SQL")?).await?;
    owner.succeeds(&["migrate", "up"])?;

    // The view still belongs to the administrator, so the upgrade could not replace it.
    let warning = findings(&owner, "database setup")?.concat();
    sql(&mut db.admin, warning.split_once("run: ").context("no warning about the view")?.1).await?;
    ensure!(findings(&owner, "database setup")?.is_empty());
    Ok(())
}
