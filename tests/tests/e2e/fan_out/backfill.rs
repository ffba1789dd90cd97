//! Tests `outbox replay` with a source queue and an endpoint.

use anyhow::{Context, Result};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::grants::documented_grants;
use serde_json::{Value, json};

use super::receiver::Receiver;
use super::roles::create_role;
use super::{add_endpoint, drain};
use crate::bulk_actions::{document, words};

const CONFIG: &str = r#"
[queues.default.fan_out]
audit = "true"
customers = 'aggregate_type == "Order" and content_type == "application/json"'
[queues.audit]
sink = "null"
[queues.customers]
sink = "customers"
[sinks.null]
type = "null"
[sinks.customers]
type = "http"
endpoints = true
allow_private_addresses = true
tenant_header = "account"
"#;

const BACKFILL: &str = "replay --queue default --endpoint ep --since 2h";
const DELIVERIES: &str = "SELECT count(*) FROM outbox_deliveries";

fn json_of(fixture: &Fixture, command: &str) -> Result<Value> {
    document(&fixture.outbox(&words(&format!("{command} --format json")))?)
}

/// Creates the endpoint `ep`, and `count` events that it has missed. Their payloads count up from 1.
async fn missed(engine: Engine, count: u32) -> Result<(Fixture, Receiver)> {
    let (mut fixture, receiver) = (Fixture::new(engine, CONFIG.to_owned()).await?, Receiver::start().await?);
    let payload = if engine == Engine::Postgres { "to_json(n)" } else { "n || ''" };
    fixture
        .execute(&format!(
            r#"INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload, headers)
               WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {count})
               SELECT 'Order', '1', {payload}, '{{"account": "acme"}}' FROM numbers"#
        ))
        .await?;
    drain(&fixture, &[])?;
    add_endpoint(&mut fixture, "ep", "acme", &receiver.url("ep"), None).await?;
    Ok((fixture, receiver))
}

async fn queued_payloads(fixture: &mut Fixture) -> Result<Vec<String>> {
    fixture
        .texts("SELECT CAST(payload AS text) FROM outbox_tasks WHERE queue = 'customers' ORDER BY seq")
        .await
}

fn numbers(last: u32) -> Vec<String> {
    (1..=last).map(|number| number.to_string()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backfill_creates_only_the_deliveries_that_one_endpoint_lacks() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = (Fixture::new(engine, CONFIG.to_owned()).await?, Receiver::start().await?);
        let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, payload, headers) VALUES";
        fixture
            .execute(&format!(
                r#"{insert} ('Order', '1', 'Paid', '1', '{{"account": "acme", "authorization": "private"}}'),
                   ('Order', '1', 'Shipped', '2', '{{"account": "acme"}}'), ('Audit', '1', 'Paid', '3', '{{"account": "acme"}}'),
                   ('Order', '2', 'Paid', '4', '{{"account": "globex", "tenant": "acme"}}'), ('Order', '3', 'Paid', '5', NULL),
                   ('Order', '4', 'Paid', NULL, '{{"account": "acme"}}')"#
            ))
            .await?;
        drain(&fixture, &["queues.default.fan_out.audit=false", "queues.default.on_unmatched=drop"])?;
        for (id, tenant, event_type) in [("ep", "acme", Some("Paid")), ("sibling", "acme", None), ("foreign", "globex", None)] {
            add_endpoint(&mut fixture, id, tenant, &receiver.url(id), event_type).await?;
        }
        fixture.execute(&format!(r#"{insert} ('Order', '1', 'Paid', '6', '{{"account": "acme"}}')"#)).await?;
        drain(&fixture, &[])?;
        assert_eq!(receiver.take_types(), ["ep Paid", "sibling Paid"]);

        let (rows, waiting) = ("SELECT count(*) FROM outbox_tasks", "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL");
        let before = fixture.number(rows).await?;
        assert_eq!(json_of(&fixture, &format!("{BACKFILL} --dry-run"))?, json!({"events": 1}));
        assert_eq!(json_of(&fixture, &format!("{BACKFILL} --until 1h --dry-run"))?, json!({"events": 0}));
        assert_eq!(fixture.number(rows).await?, before);
        let done = json!({"events": 1, "action": 1, "state": "done", "total": 1, "skipped": 0});
        assert_eq!(json_of(&fixture, BACKFILL)?, done);
        assert_eq!((fixture.number(rows).await?, fixture.number(waiting).await?), (before + 1, 1));
        drain(&fixture, &[])?;
        let requests = receiver.take();
        let sent: Vec<_> = requests.iter().map(|request| (&*request.name, &*request.body, request.header("authorization"))).collect();
        assert_eq!(sent, [("ep", &b"1"[..], "")]);

        assert_contains(&fixture.outbox(&words(BACKFILL))?, &["0 without a delivery, and 2 with one"]);
        assert_contains(&fixture.outbox(&["actions"])?, &["replay", "--queue default --endpoint ep --since"]);
        assert_contains(&fixture.outbox_fails(&words("actions undo 1"))?, &["cannot be undone"]);
        // The relay derives the same ids, so it finds nothing missing for this endpoint.
        fixture.outbox(&words("replay --queue default"))?;
        drain(&fixture, &[])?;
        assert_eq!(receiver.take_types(), ["foreign Paid", "sibling Paid", "sibling Shipped"]);
        fixture.check_invariants().await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backfill_of_several_batches_keeps_the_order_and_needs_only_the_relays_privileges() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, _receiver) = missed(engine, 1_200).await?;
        if engine == Engine::Postgres {
            let grants = |role: &str| {
                Ok(format!("{} GRANT SELECT ON outbox_endpoints TO {role}", documented_grants(role)?))
            };
            fixture.url = create_role(&fixture.url, grants).await?.1;
        }
        assert_eq!(json_of(&fixture, BACKFILL)?["events"], 1_200);
        assert_eq!(queued_payloads(&mut fixture).await?, numbers(1_200));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_backfill_fails_and_prints_the_command_that_finishes_it() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, _receiver) = missed(engine, 4).await?;
        let mut log = String::new();
        for (created, is_aborted) in [(1, false), (2, true)] {
            let mut command = fixture.start(&words(&format!("{BACKFILL} --rate 0.01")))?;
            fixture
                .until("SELECT count(*) FROM outbox_actions WHERE events = 1", created, HANG_TIMEOUT)
                .await
                .with_context(|| command.log())?;
            match is_aborted {
                true => drop(fixture.outbox(&words("actions abort 2"))?),
                false => command.terminate(),
            }
            assert_eq!(command.wait(HANG_TIMEOUT)?.code(), Some(1));
            log = command.log();
            assert_contains(&log, &["after 1 of"]);
            assert_eq!(fixture.number(DELIVERIES).await?, created);
        }
        assert_eq!(json_of(&fixture, "actions")?[1]["state"], "interrupted");
        assert_contains(&fixture.outbox_fails(&words("actions resume 1"))?, &["cannot be resumed"]);
        let (_, fix) = log.split_once("to finish it, run `outbox ").context("no command")?;
        let (fix, _) = fix.split_once(" --rate 0.01 --config").context("no rate")?;
        assert!(!fix.contains("2h"), "a relative time would select other events: {fix}");
        assert_eq!(json_of(&fixture, fix)?["events"], 2);
        assert_eq!(queued_payloads(&mut fixture).await?, numbers(4));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_is_deleted_during_a_backfill_is_reported_as_skipped() -> Result<()> {
    let (mut fixture, _receiver) = missed(Engine::Sqlite, 2).await?;
    let purge = "CREATE TRIGGER purge AFTER INSERT ON outbox_tasks BEGIN DELETE FROM outbox_tasks WHERE queue = 'default'; END";
    fixture.execute(purge).await?;
    let output = fixture.outbox_fails(&words(&format!("{BACKFILL} --rate 1")))?;
    assert_contains(&output, &["Queued 1 event", "skipped 1 of 2 events"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backfill_that_cannot_be_complete_creates_nothing() -> Result<()> {
    let (mut fixture, receiver) = missed(Engine::Sqlite, 2).await?;
    for id in ["off", "moved"] {
        add_endpoint(&mut fixture, id, "acme", &receiver.url(id), None).await?;
    }
    fixture.execute("UPDATE outbox_endpoints SET disabled_at = created_at WHERE id = 'off'").await?;
    fixture.execute("UPDATE outbox_endpoints SET queue = 'audit' WHERE id = 'moved'").await?;
    for (options, error) in [
        ("--endpoint typo", "found no endpoint \"typo\""),
        ("--endpoint off", "SET disabled_at = NULL WHERE id = 'off'"),
        ("--endpoint moved", "not a target of queues.default.fan_out"),
        ("--endpoint ep --new-ids", "--new-ids cannot"),
        ("--endpoint ep --since 1h --until 2h", "earlier than --until"),
        ("--endpoint ep --id 0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90", "only 0 of 1 given ids"),
        (
            "--endpoint ep --set queues.default.fan_out.customers=(seq==1)or(headers.account|int)>0",
            "fan_out.customers failed",
        ),
    ] {
        assert_contains(
            &fixture.outbox_fails(&words(&format!("replay --queue default {options}")))?,
            &[error],
        );
    }
    assert_eq!(fixture.number(DELIVERIES).await?, 0);
    let output = fixture.outbox(&words(&format!("{BACKFILL} --set queues.customers.keep_for=1h")))?;
    assert_contains(&output, &["may get some events again"]);
    Ok(())
}
