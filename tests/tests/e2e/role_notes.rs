//! Tests the advice of `outbox check` for roles that an upgrade from 0.1.2 or earlier restricts.

use anyhow::{Context, Result, ensure};
use outbox_tests::cli::{Cli, sql};
use outbox_tests::grants::{documented_grants, unprivileged_role};
use outbox_tests::postgres::shared;

use crate::role_access::findings;

const ENDPOINT_SINK: &str =
    "[queues.customers]\nsink = 'customers'\n[sinks.customers]\ntype = 'http'\nendpoints = true";

fn notes(cli: &Cli) -> Result<String> {
    Ok(findings(cli, "database setup")?.concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_on_endpoints_is_named_before_and_after_the_migration() -> Result<()> {
    for policy in ["using (current_user like 'relay%')", "for select using (true)"] {
        let (mut db, role, without_sink) = unprivileged_role().await?;
        let url = shared().url(role.trim_start_matches("relay_"));
        let owner = Cli::new(&format!("url = '{url}'\n{ENDPOINT_SINK}"))?;
        let relay = Cli::new(&format!("url = '{url}?user={role}'\n{ENDPOINT_SINK}"))?;
        let setup = format!(
            "{}; grant select, update (disabled_at, failing_since, last_error) on outbox_endpoints to {role};
             create role tenant_of_{role} login; grant all on outbox_endpoints to tenant_of_{role};
             alter table outbox_endpoints enable row level security; create policy by_tenant on outbox_endpoints {policy}",
            documented_grants(&role)?
        );
        sql(&mut db, &setup).await?;
        let output = relay.fails(&["check", "--format", "json"], &["limits it (policies: by_tenant)"])?;
        ensure!(!output.contains("GRANT"), "{output}");
        without_sink.succeeds(&["check"])?;
        assert_eq!(notes(&without_sink)?, "");

        sql(&mut db, "drop function outbox_has_all_rows, outbox_policy_names").await?;
        for cli in [&relay, &owner] {
            let note = notes(cli)?;
            ensure!(
                note.contains("outbox_endpoints (policies: by_tenant)") && !note.contains("tenant_of"),
                "{note}"
            );
        }
        sql(&mut db, &format!("create policy relay on outbox_endpoints to {role} using (true)")).await?;
        owner.succeeds(&["migrate", "up"])?;
        relay.succeeds(&["check"])?;
        assert_eq!(notes(&relay)?, "");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_on_events_is_named_only_for_a_role_that_may_update_them() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    let setup = format!(
        "grant select, insert on outbox_tasks to {role}; alter table outbox_tasks enable row level security;
         create policy by_tenant on outbox_tasks using (queue = 'q')"
    );
    sql(&mut db, &setup).await?;
    assert_eq!(notes(&cli)?, "");
    sql(&mut db, &format!("grant update on outbox_tasks to {role}")).await?;
    ensure!(notes(&cli)?.contains("outbox_tasks (policies: by_tenant)"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_of_the_view_are_named_with_a_grant_that_restores_their_access() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(
        &mut db,
        &format!(
            "{}; create view totals as select count(*) from outbox_in_flight",
            documented_grants(&role)?
        ),
    )
    .await?;
    for (number, (view, others)) in
        [("outbox_in_flight", ""), ("outbox_in_flight", ", outbox_tasks"), ("totals", "")].iter().enumerate()
    {
        let reader = format!("\"Reader {number} of {role}\"");
        sql(&mut db, &format!("create role {reader}; grant select on {view}{others} to {reader}")).await?;
        let read = format!("set role {reader}; select from {view}; reset role");
        ensure!(sql(&mut db, &read).await.is_err());
        cli.succeeds(&["check"])?;
        sql(&mut db, notes(&cli)?.split_once("as the owner: ").context("no fix")?.1).await?;
        sql(&mut db, &read).await?;
        assert_eq!(notes(&cli)?, "");
    }
    Ok(())
}
