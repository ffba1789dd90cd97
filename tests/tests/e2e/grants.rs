//! Tests the privileges that the relay's PostgreSQL role needs, and the errors reported when they are
//! missing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::cli::{delivers, sql};
use outbox_tests::grants::{documented_grants, read_only_grants, unprivileged_role};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_with_the_documented_grants_delivers() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(&mut db, &documented_grants(&role)?).await?;
    cli.succeeds(&["check"])?;
    let relay = cli.relay()?;
    delivers(&mut db, &relay).await?;
    cli.wait_for_readyz(&["200 OK"]).await?;
    // Let the relay go idle, so that the next delivery also exercises the sleep and wake-up functions.
    tokio::time::sleep(Duration::from_secs(1)).await;
    delivers(&mut db, &relay).await?;
    ensure!(!relay.log().contains("WARN") && !relay.log().contains("ERROR"), "{}", relay.log());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_grants_leave_out_the_applications_functions() -> Result<()> {
    let (mut db, role, _) = unprivileged_role().await?;
    let private = "CREATE FUNCTION pay_v1() RETURNS void LANGUAGE sql SECURITY DEFINER AS '';
        REVOKE ALL ON FUNCTION pay_v1 FROM public";
    sql(&mut db, private).await?;
    let callable = "SELECT proname::text FROM pg_proc
        WHERE prosecdef AND proname !~ '^outbox_(id_for_key|.*_v[0-9]+)$' AND has_function_privilege($1, oid, 'EXECUTE')";
    for (grants, expected) in
        [(read_only_grants(&role)?, &[][..]), (documented_grants(&role)?, &["outbox_ack"])]
    {
        sql(&mut db, &grants).await?;
        let names: Vec<String> = sqlx::query_scalar(callable).bind(&role).fetch_all(&mut db).await?;
        assert_eq!(names, expected);
    }
    Ok(())
}

/// The test imitates the catalogue of Citus. A worker node has another group than 0.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_warns_a_role_with_the_documented_grants_about_a_citus_coordinator() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(&mut db, &documented_grants(&role)?).await?;
    let citus = "SET allow_system_table_mods = on;
        INSERT INTO pg_extension (oid, extname, extowner, extnamespace, extrelocatable, extversion)
        VALUES (999999, 'citus', 10, 11, false, '13.2');
        CREATE TABLE pg_catalog.pg_dist_local_group AS SELECT 1 AS groupid;
        CREATE TABLE pg_catalog.pg_dist_partition AS SELECT 'orders' AS logicalrelid;
        GRANT SELECT ON pg_dist_local_group, pg_dist_partition TO public";
    sql(&mut db, citus).await?;
    ensure!(!cli.succeeds(&["check"])?.contains("Citus"));
    sql(&mut db, "UPDATE pg_dist_local_group SET groupid = 0").await?;
    ensure!(cli.succeeds(&["check"])?.contains("Citus coordinator"));
    Ok(())
}

/// A read-only role can run the inspection commands, but cannot modify events.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_role_can_inspect_but_not_modify() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(&mut db, &read_only_grants(&role)?).await?;
    sql(&mut db, "insert into outbox_tasks (aggregate_type, aggregate_id) values ('Order', '1')").await?;
    for command in [
        &["status"][..],
        &["why"],
        &["relays"],
        &["list"],
        &["failed", "list"],
        &["failed", "groups"],
        &["actions"],
    ] {
        cli.succeeds(command)?;
    }
    ensure!(cli.succeeds(&["check"])?.contains("This role is read-only"));
    cli.fails(&["cancel", "--all"], &["permission denied"])?;

    // Another role's session is named even if its details are hidden.
    sql(&mut db, &format!("revoke pg_read_all_stats from {role}")).await?;
    sql(&mut db, "update outbox_tasks set created_at = now() - interval '10 seconds'").await?;
    let pid: i32 = sqlx::query_scalar("select pg_backend_pid()").fetch_one(&mut db).await?;
    sql(&mut db, "begin").await?;
    for lock in ["select from outbox_tasks for update", "lock table outbox_tasks"] {
        sql(&mut db, lock).await?;
        let found = cli.succeeds(&["why"])?;
        ensure!(found.contains(&format!("pid {pid} ")) && found.contains("pg_read_all_stats"), "{found}");
    }
    Ok(())
}

/// The GRANT statements that `outbox check` prints are sufficient to run a relay.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_prints_grants_for_missing_privileges() -> Result<()> {
    let (mut db, _, cli) = unprivileged_role().await?;
    // An upgrade leaves the earlier signatures of helpers behind.
    sql(&mut db, "CREATE FUNCTION outbox_claim_scan_v1(text) RETURNS void LANGUAGE sql AS ''").await?;
    sql(&mut db, "REVOKE ALL ON FUNCTION outbox_claim_scan_v1(text) FROM public").await?;
    let output = cli.fails(&["check", "--format", "json"], &["GRANT EXECUTE", "outbox_claim_v4"])?;
    let findings: Vec<serde_json::Value> = serde_json::from_str(&output).with_context(|| output.clone())?;
    let mut granted = 0;
    for finding in &findings {
        let detail = finding["detail"].as_str().unwrap_or_default();
        if let Some((_, grant)) = detail.split_once("is missing privileges: ") {
            sql(&mut db, grant).await?;
            granted += 1;
        }
    }
    ensure!(granted >= 4, "{output}");
    cli.succeeds(&["check"])?;
    delivers(&mut db, &cli.relay()?).await
}

/// If the relay loses the privileges to claim events, `/readyz` fails and gives the reason. `/readyz`
/// succeeds again when the privileges are restored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readyz_reports_missing_claim_privileges() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(&mut db, &documented_grants(&role)?).await?;
    let relay = cli.relay()?;
    delivers(&mut db, &relay).await?;
    sql(&mut db, &format!("revoke execute on all functions in schema public from {role}")).await?;
    cli.wait_for_readyz(&["503", "permission denied for function", "Privileges"]).await?;
    sql(&mut db, &documented_grants(&role)?).await?;
    cli.wait_for_readyz(&["200 OK"]).await?;
    delivers(&mut db, &relay).await
}

/// If row-level security is enabled without a policy, PostgreSQL hides all rows and raises no error. The
/// relay must detect the problem itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn row_level_security_that_hides_all_rows_is_reported() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(&mut db, &documented_grants(&role)?).await?;
    sql(&mut db, "alter table outbox_tasks enable row level security").await?;
    cli.fails(&["check"], &["row-level security", "outbox_tasks", "BYPASSRLS"])?;
    let relay = cli.relay()?;
    cli.wait_for_readyz(&["503", "row-level security"]).await?;
    relay.wait_for_log("row-level security", Duration::from_secs(10)).await?;
    sql(&mut db, &format!("create policy relay on outbox_tasks to {role} using (true) with check (true)"))
        .await?;
    cli.succeeds(&["check"])?;
    delivers(&mut db, &relay).await
}
