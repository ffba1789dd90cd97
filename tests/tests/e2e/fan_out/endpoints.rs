//! Tests what customers' endpoints receive, and what happens when they fail or change.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::process::wait_until;
use tokio::net::TcpSocket;

use super::receiver::{Receiver, Request, TOKEN};
use super::{ENDPOINTS_CONFIG, SECRET, add_endpoint, assert_contain, drain, event};

const NEW_SECRET: &str = "whsec_YWJjZGVmZ2hpamtsbW5vcHFyc3R1dnd4";

/// Keeps a delivery from being retried during a test.
pub(super) const SLOW_RETRIES: [&str; 2] =
    ["queues.customers.retry.initial=1h", "queues.customers.retry.max=1h"];

const DELIVERIES: &str = "SELECT coalesce(endpoint_id, '-') || ' ' || status || ' ' || attempts || ' ' ||
    coalesce(error, receipt, '') FROM outbox_deliveries ORDER BY endpoint_id, seq";
const UNSETTLED: &str = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";

/// Creates a database with an endpoint of the tenant `acme` for each of the receiver's `names`.
pub(super) async fn start(engine: Engine, names: &[&str]) -> Result<(Fixture, Receiver)> {
    let receiver = Receiver::start().await?;
    let config = format!("{ENDPOINTS_CONFIG}allow_private_addresses = true\n");
    let mut fixture = Fixture::new(engine, config).await?;
    for name in names {
        add_endpoint(&mut fixture, name, "acme", &receiver.url(name), None).await?;
    }
    Ok((fixture, receiver))
}

/// Returns the database's time some seconds ago, as SQL.
pub(super) fn ago(engine: Engine, seconds: u32) -> String {
    match engine {
        Engine::Postgres => format!("now() - interval '{seconds} seconds'"),
        Engine::Sqlite => format!("(unixepoch() - {seconds}) * 1000"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endpoint_gets_only_its_tenants_events_and_none_of_the_applications_headers() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &["all"]).await?;
        add_endpoint(&mut fixture, "paid", "acme", &receiver.url("paid"), Some("Paid")).await?;
        add_endpoint(&mut fixture, "other", "Acme", &receiver.url("other"), None).await?;
        let bare = |name| NewEvent::new("Order", "1").event_type(name);
        fixture
            .enqueue(vec![
                event("1", "Paid"),
                event("1", "PaidLate").destination("other"),
                bare("Foreign").header("tenant", "Acme").header("x-outbox-tenant", "acme"),
                bare("Unknown").header("tenant", "%"),
                NewEvent::new("Order", "2").event_type("Anonymous").header("x-outbox-tenant", "acme"),
            ])
            .await?;
        drain(&fixture, &[])?;
        assert_eq!(receiver.take_types(), ["all Paid", "all PaidLate", "other Foreign", "paid Paid"]);
        assert_eq!(
            fixture.count("PUBLISHED").await?,
            4 + 4,
            "only the event without a tenant is a dead letter"
        );

        let private = [("authorization", TOKEN), ("traceparent", TOKEN), ("Content-Type", "a/b")];
        let shipped = event("1", "Shipped").headers(private).json_text("{\"a\": 1}");
        let id = shipped.event_id()?.to_string();
        fixture.enqueue(vec![shipped]).await?;
        drain(&fixture, &[])?;
        let [request] = <[Request; 1]>::try_from(receiver.take()).expect("one request");
        let mut names = Vec::from_iter(request.headers.keys().map(axum::http::HeaderName::as_str));
        names.sort_unstable();
        let expected = "accept content-length content-type host outbox-event-type user-agent webhook-id \
                        webhook-signature webhook-timestamp x-outbox-origin";
        assert_eq!(names.join(" "), expected);
        assert_eq!([request.header("content-type"), request.header("x-outbox-origin")], ["a/b", &id]);
        assert!(request.body == "{\"a\": 1}" && request.is_signed_with(SECRET), "{request:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_without_the_tenant_header_becomes_a_dead_letter() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &["all"]).await?;
        let bare = |key, name| NewEvent::new("Order", key).event_type(name);
        let (misspelt, unknown) = (bare("2", "Paid").header("Tenant", "acme"), bare("3", "Paid").header("tenant", "new"));
        fixture.enqueue(vec![event("1", "Paid"), bare("1", "Internal"), misspelt, event("2", "Sent"), unknown]).await?;
        let filter = "queues.default.fan_out.customers=event_type != 'Internal'";
        fixture.outbox(&["--set", filter, "--set", "queues.default.on_unmatched=drop", "run", "--once"])?;
        let failed = "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED' AND last_error LIKE '%header \"tenant\"%'";
        assert_eq!((fixture.number(failed).await?, fixture.count("PENDING").await?), (1, 1));
        assert_eq!(receiver.take().len(), 1);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_to_an_endpoint_apply_without_a_restart() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &[]).await?;
        let _relay = fixture.relay("relay")?;
        let insert = format!(
            "INSERT INTO outbox_endpoints (id, queue, tenant, url, secret)
             VALUES ('ep', 'customers', 'acme', '{}', '{SECRET}')",
            receiver.url("first")
        );
        let set = |columns: &str| format!("UPDATE outbox_endpoints SET {columns}");
        // Each change has the receiver of the next event, and whether the old and the new secret sign it.
        for (change, expected) in [
            ("SELECT 1".to_owned(), None),
            (insert, Some(("first", true, false))),
            (set(&format!("url = '{}'", receiver.url("moved"))), Some(("moved", true, false))),
            (set(&format!("secret = '{NEW_SECRET} {SECRET}'")), Some(("moved", true, true))),
            (set(&format!("secret = '{NEW_SECRET}'")), Some(("moved", false, true))),
            (set("event_types = '[]'"), None),
            (set("event_types = '[\"Paid\"]', disabled_at = created_at"), None),
            (set("disabled_at = NULL"), Some(("moved", false, true))),
            ("DELETE FROM outbox_endpoints".to_owned(), None),
        ] {
            fixture.execute(&change).await?;
            fixture.enqueue(vec![event("1", "Paid")]).await?;
            fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await?;
            let requests = receiver.take();
            let found = requests.iter().map(|request| {
                (&*request.name, request.is_signed_with(SECRET), request.is_signed_with(NEW_SECRET))
            });
            assert_eq!(Vec::from_iter(found), Vec::from_iter(expected), "{change}");
        }
        assert_eq!(fixture.count("FAILED").await?, 0, "only an enabled endpoint gets copies");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delivery_whose_endpoint_is_gone_becomes_a_dead_letter_that_can_be_retried() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &["deleted", "disabled", "moved", "reused"]).await?;
        fixture.outbox(&["pause", "customers"])?;
        fixture.enqueue(vec![event("1", "Paid")]).await?;
        drain(&fixture, &[])?;
        fixture.execute("DELETE FROM outbox_endpoints WHERE id IN ('deleted', 'reused')").await?;
        fixture.execute("UPDATE outbox_endpoints SET disabled_at = created_at WHERE id = 'disabled'").await?;
        fixture.execute("UPDATE outbox_endpoints SET queue = 'other' WHERE id = 'moved'").await?;
        add_endpoint(&mut fixture, "reused", "rival", &receiver.url("reused"), None).await?;
        let direct = |key| event(key, "Direct").header("tenant", "rival").queue("customers");
        let own = NewEvent::new("Order", "1").event_type("Own").header("tenant", "rival");
        fixture.enqueue(vec![own, direct("2"), direct("3").destination("reused")]).await?;
        fixture.outbox(&["resume", "customers"])?;
        drain(&fixture, &[])?;
        assert_eq!(receiver.take_types(), ["reused Own"]);
        let errors = "SELECT last_error FROM outbox_tasks WHERE failed_at IS NOT NULL ORDER BY seq";
        let expected = [
            "\"deleted\" does not exist",
            "\"disabled\" is disabled",
            "\"moved\" belongs to another queue",
            "\"reused\" belongs to another tenant",
            "names no endpoint; only fan-out",
            "names no tenant; only fan-out",
        ];
        assert_contain(&fixture.texts(errors).await?, &expected);

        fixture.execute("UPDATE outbox_endpoints SET disabled_at = NULL, queue = 'customers'").await?;
        add_endpoint(&mut fixture, "deleted", "acme", &receiver.url("deleted"), None).await?;
        fixture.outbox(&["failed", "retry", "--all", "--yes"])?;
        drain(&fixture, &[])?;
        assert_eq!(receiver.take_types(), ["deleted Paid", "disabled Paid", "moved Paid"]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_failure_uses_an_attempt_of_only_its_endpoint_and_reveals_no_secret() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) =
            start(engine, &["busy", "error", "healthy", "redirect", "secret"]).await?;
        fixture
            .execute(&format!("UPDATE outbox_endpoints SET secret = '{TOKEN}' WHERE id = 'secret'"))
            .await?;
        // A socket that is bound but does not listen refuses connections.
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        for (id, url) in [
            ("refused", format!("http://shop:{TOKEN}@{}/{TOKEN}", socket.local_addr()?)),
            ("scheme", receiver.url("scheme").replace("http:", "ftp:")),
            ("tls", receiver.url("tls").replace("http:", "https:")),
            ("url", TOKEN.to_owned()),
        ] {
            add_endpoint(&mut fixture, id, "acme", &url, None).await?;
        }
        fixture.enqueue(vec![event("1", "First"), event("1", "Second")]).await?;
        fixture.environment.push(("RUST_LOG", "debug".to_owned()));
        let log = drain(&fixture, &["queues.customers.retry.initial=1m", "queues.customers.retry.max=1h"])?;
        let requests = ["busy First", "error First", "healthy First", "healthy Second", "redirect First"];
        assert_eq!(receiver.take_types(), requests);

        let (waiting, attempted): (Vec<_>, Vec<_>) =
            fixture.texts(DELIVERIES).await?.into_iter().partition(|row| row.contains(" waiting 0"));
        let expected = [
            "busy retrying 1 HTTP 429",
            "error retrying 1 HTTP 500",
            "healthy delivered 1 200",
            "healthy delivered 1 200",
            "redirect retrying 1 HTTP 307 Temporary Redirect: redirects are not followed",
            "refused retrying 1 cannot connect to http://127.0.0.1:",
            "scheme retrying 1 the endpoint's URL is invalid",
            "secret retrying 1 the endpoint's secret is invalid",
            "tls retrying 1 cannot connect to https://127.0.0.1:",
            "url retrying 1 the endpoint's URL is invalid",
        ];
        assert_contain(&attempted, &expected);
        assert!(attempted[5].contains("refused (os error"), "{}", attempted[5]);
        assert!(attempted[8].ends_with(": the TLS handshake failed"), "{}", attempted[8]);
        assert_eq!(waiting.len(), 8);
        let latest = "SELECT endpoint_id FROM outbox_deliveries WHERE next_attempt_at IS NOT NULL
                      ORDER BY next_attempt_at DESC LIMIT 1";
        assert_eq!(fixture.texts(latest).await?, ["busy"], "Retry-After applies");

        let health =
            fixture.texts("SELECT last_error FROM outbox_endpoints WHERE failing_since IS NOT NULL").await?;
        assert_eq!(health.len(), 8);
        for text in attempted.iter().chain(&health).chain([&log]) {
            assert!(!text.contains(TOKEN) && !text.contains(&SECRET[6..]), "{text}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loopback_listener_gets_no_request_unless_private_addresses_are_allowed() -> Result<()> {
    let (receiver, mut fixture) =
        (Receiver::start().await?, Fixture::new(Engine::Sqlite, ENDPOINTS_CONFIG.to_owned()).await?);
    let hosts = ["127.0.0.1", "127.1", "2130706433", "0x7f000001", "0177.0.0.1", "localhost"];
    for (id, host) in hosts.iter().enumerate() {
        let url = receiver.url("private").replace("127.0.0.1", host);
        add_endpoint(&mut fixture, &id.to_string(), "acme", &url, None).await?;
    }
    fixture.enqueue(vec![event("1", "Paid")]).await?;
    drain(&fixture, &SLOW_RETRIES)?;
    assert_contain(&fixture.texts(DELIVERIES).await?, &hosts.map(|_| "is blocked"));
    assert_eq!(receiver.take_types(), [""; 0]);

    fixture.outbox(&["retry-now", "--all", "--yes"])?;
    drain(&fixture, &["sinks.customers.allow_private_addresses=true"])?;
    assert_eq!(receiver.take().len(), hosts.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endpoint_that_keeps_failing_gets_only_probes_and_is_disabled_in_the_end() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine, &["error", "recovered"]).await?;
        let fail_since = |seconds| {
            format!("UPDATE outbox_endpoints SET failing_since = {}, last_error = 'HTTP 500'", ago(engine, seconds))
        };
        let health = "SELECT id || CASE WHEN disabled_at IS NOT NULL THEN ' disabled'
            WHEN failing_since IS NOT NULL THEN ' failing' ELSE ' healthy' END FROM outbox_endpoints ORDER BY id";
        fixture.execute(&fail_since(4 * 86_400)).await?;
        fixture.enqueue((0..3).map(|key| event(&key.to_string(), "Paid")).collect()).await?;
        drain(&fixture, &SLOW_RETRIES)?;
        assert_eq!(receiver.take().iter().filter(|request| request.name == "error").count(), 1);
        let probe = "error retrying 1 the endpoint is failing: HTTP 500";
        assert_contain(&fixture.texts(DELIVERIES).await?[..3], &[probe, "error waiting 0", "error waiting 0"]);
        assert_eq!(fixture.texts(health).await?, ["error failing", "recovered healthy"]);

        fixture.execute(&format!("{} WHERE id = 'error'", fail_since(6 * 86_400))).await?;
        for (disable_after, state) in [("off", "error failing"), ("5days", "error disabled")] {
            fixture.outbox(&["retry-now", "--all", "--yes"])?;
            let setting = format!("sinks.customers.disable_after={disable_after}");
            let log = drain(&fixture, &[SLOW_RETRIES[0], SLOW_RETRIES[1], &setting])?;
            assert_eq!(fixture.texts(health).await?, [state, "recovered healthy"]);
            assert_eq!(log.contains("disabled an endpoint"), disable_after != "off", "{log}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_counts_against_an_endpoint_unless_the_relay_was_suspended() -> Result<()> {
    let (mut fixture, receiver) = start(Engine::Sqlite, &["hang"]).await?;
    fixture.enqueue(vec![event("1", "Paid")]).await?;
    // The test must suspend the relay before the request times out, and a busy machine can delay it for seconds.
    let settings =
        ["--set", "sinks.customers.request_timeout=6s", "--set", SLOW_RETRIES[0], "--set", SLOW_RETRIES[1]];
    let relay = fixture.start(&[&settings[..], &["run"]].concat())?;
    let wait_for_request = || wait_until("a request", HANG_TIMEOUT, || !receiver.take().is_empty());
    wait_for_request()?;
    relay.pause();
    tokio::time::sleep(Duration::from_secs(8)).await;
    let resumed_at = UNIX_EPOCH.elapsed()?.as_secs();
    relay.resume();
    wait_for_request()?;

    fixture.until("SELECT attempts FROM outbox_deliveries", 1, HANG_TIMEOUT).await?;
    fixture.until("SELECT count(failing_since) FROM outbox_endpoints", 1, HANG_TIMEOUT).await?;
    // The first request ends as soon as the relay resumes, and the second one a whole timeout later.
    let healthy_seconds = format!("SELECT failing_since / 1000 - {resumed_at} FROM outbox_endpoints");
    assert!(fixture.number(&healthy_seconds).await? >= 6, "the suspension counted against the endpoint");
    assert_contain(&fixture.texts(DELIVERIES).await?, &["did not respond within 6.0 seconds"]);
    Ok(())
}

/// A concurrent batch could have recorded the failure, and the endpoint would then stay marked as failing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_success_after_a_failure_is_recorded_although_the_endpoint_was_read_as_healthy() -> Result<()> {
    let (mut fixture, _receiver) = start(Engine::Sqlite, &["error-once"]).await?;
    let log_writes = "CREATE TABLE writes (error);
        CREATE TRIGGER log AFTER UPDATE ON outbox_endpoints BEGIN INSERT INTO writes VALUES (NEW.last_error); END";
    fixture.execute(log_writes).await?;
    fixture.enqueue(vec![event("1", "Paid"), event("2", "Paid")]).await?;
    drain(&fixture, &SLOW_RETRIES)?;
    assert!(fixture.number("SELECT count(*) FROM writes WHERE error IS NULL").await? > 0);
    Ok(())
}
