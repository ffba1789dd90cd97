//! Creates customers' endpoints, and deliveries to them.

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use tokio::net::TcpListener;

use crate::HANG_TIMEOUT;
use crate::fixture::{Engine, Fixture};

pub const SECRET: &str = "whsec_MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0";

pub const CONFIG: &str = r#"
[queues.default.fan_out]
audit = "true"
customers = "true"
[queues.audit]
sink = "null"
[queues.customers]
sink = "customers"
max_retries = 0
[sinks.null]
type = "null"
[sinks.customers]
type = "http"
endpoints = true
allow_private_addresses = true
tenant_header = "account"
"#;

pub const KEY: &str = "MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0";

/// The password, path and query of every endpoint's URL contain this text.
pub const URL_SECRET: &str = "hunter2";

pub const SOURCE: &str = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";

/// Inserts an endpoint of the queue `customers`, for one event type or for all.
pub async fn add_endpoint(
    fixture: &mut Fixture,
    id: &str,
    tenant: &str,
    url: &str,
    event_type: Option<&str>,
) -> Result<()> {
    let types = event_type.map_or("NULL".to_owned(), |name| format!("'[\"{name}\"]'"));
    let insert = format!(
        "INSERT INTO outbox_endpoints (id, queue, tenant, url, secret, event_types)
         VALUES ('{id}', 'customers', '{tenant}', '{url}', '{SECRET}', {types})"
    );
    fixture.execute(&insert).await
}

/// Fans out two events to three endpoints of one tenant, and stops the relay. `good` has received both. `bad` and `bad-2` have
/// two dead letters each, and `bad` is disabled. Another tenant's endpoint `idle` has no deliveries.
pub async fn delivered(engine: Engine) -> Result<Fixture> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let receiver = Router::new().route("/good/{secret}", post(async || StatusCode::OK));
    let receiver = tokio::spawn(axum::serve(listener, receiver).into_future());
    let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
    for (id, tenant) in [("good", "acme"), ("bad", "acme"), ("bad-2", "acme"), ("idle", "other")] {
        fixture
            .execute(&format!(
                "INSERT INTO outbox_endpoints (id, queue, tenant, url, secret) VALUES ('{id}', 'customers', '{tenant}',
                 'http://user:{URL_SECRET}@{address}/{id}/{URL_SECRET}?token={URL_SECRET}', 'whsec_{KEY}')"
            ))
            .await?;
    }
    fixture
        .execute(&format!(
            r#"INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, payload, headers) VALUES
               ('{SOURCE}', 'Order', '1', 'Paid', '1', '{{"account": "acme"}}'),
               ('0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d91', 'Order', '2', 'Paid', '2', '{{"account": "acme"}}')"#
        ))
        .await?;
    let mut relay = fixture.relay("relay")?;
    for (query, count) in [
        ("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NOT NULL OR failed_at IS NOT NULL", 10),
        ("SELECT count(failing_since) FROM outbox_endpoints", 2),
        // Commands read the queues' sinks from the heartbeat, and a stopping relay may give up on its final one.
        ("SELECT count(*) FROM outbox_relays", 1),
    ] {
        fixture.until(query, count, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    }
    relay.terminate();
    relay.wait(HANG_TIMEOUT)?;
    receiver.abort();
    fixture.execute("UPDATE outbox_endpoints SET disabled_at = created_at WHERE id = 'bad'").await?;
    Ok(fixture)
}

pub fn without_secrets(output: String) -> Result<String> {
    ensure!(!output.contains(URL_SECRET) && !output.contains(KEY), "a secret is shown: {output}");
    Ok(output)
}

#[track_caller]
pub fn assert_contains(output: &str, fragments: &[&str]) {
    assert!(fragments.iter().all(|fragment| output.contains(fragment)), "expected {fragments:?} in {output}");
}
