//! Rotates the credentials in the shared credentials file while a relay runs.

use std::fs;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, header};
use outbox_tests::brokers::aws::REGION;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{free_address, get};
use outbox_tests::process::{Relay, wait_until};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::Service;
use super::wire::{self, Call};

const TIMEOUT: Duration = Duration::from_secs(120);
const ROLE: &str = "role_arn = \"arn:aws:iam::123456789012:role/relay\"\n";
/// An access key that is valid, but has no permissions.
const DENIED_KEY: &str = "DENIED";

/// A server for STS and one service, and the setup of a relay that takes its credentials from a profile file.
struct Account {
    fixture: Fixture,
    /// The only access key that has not expired.
    valid_key: Arc<Mutex<&'static str>>,
    _server: AbortOnDropHandle<std::io::Result<()>>,
}

impl Account {
    async fn start(service: Service, options: &str) -> Result<Self> {
        let valid_key = Arc::new(Mutex::new("FIRST"));
        let (shared, has_role) = (Arc::clone(&valid_key), options == ROLE);
        let router = Router::new().fallback(move |headers: HeaderMap, body: Bytes| {
            std::future::ready(respond(service, has_role, *shared.lock().unwrap(), &headers, &body))
        });
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = format!("http://{}", listener.local_addr()?);
        let server = AbortOnDropHandle::new(tokio::spawn(axum::serve(listener, router).into_future()));
        let (kind, destination) = match service {
            Service::Sqs => ("sqs", format!("{endpoint}/1/orders.fifo")),
            Service::Sns => ("sns", service.destination("orders.fifo")),
        };
        let config = format!(
            "[queues.default]\nsink = \"aws\"\ndestination = \"{destination}\"\n\
             [sinks.aws]\ntype = \"{kind}\"\n{options}"
        );
        let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
        fs::create_dir(fixture.path(".aws"))?;
        // The sink's own `endpoint` would need TLS, and would not apply to STS.
        let home = fixture.path("").display().to_string();
        fixture.environment.extend([("HOME", home), ("AWS_ENDPOINT_URL", endpoint)]);
        Ok(Self { fixture, valid_key, _server: server })
    }

    fn write(&self, file: &str, text: &str) -> Result<()> {
        let staged = self.fixture.path("staged");
        fs::write(&staged, text)?;
        Ok(fs::rename(staged, self.fixture.path(file))?)
    }

    /// Waits until all events are delivered, none of them after a retry.
    async fn until_delivered(&mut self, relay: &Relay) -> Result<()> {
        let others = "SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED' OR retry_count > 0";
        self.fixture.until(others, 0, TIMEOUT).await.with_context(|| relay.log())
    }
}

fn profile(key: &str) -> String {
    format!("[default]\nregion = {REGION}\naws_access_key_id = {key}\naws_secret_access_key = dummy\n")
}

fn respond(
    service: Service,
    has_role: bool,
    valid_key: &str,
    headers: &HeaderMap,
    body: &[u8],
) -> (StatusCode, String) {
    let is_signed_with =
        |key: &str| headers[header::AUTHORIZATION].to_str().unwrap().contains(&format!("Credential={key}/"));
    let refuse = |service, code| (StatusCode::FORBIDDEN, wire::error(service, code, "refused"));
    let role_key = format!("{valid_key}ROLE");
    if body.starts_with(b"Action=AssumeRole") {
        if !is_signed_with(valid_key) {
            // STS formats its errors as SNS does.
            return refuse(Service::Sns, "ExpiredToken");
        }
        let response = format!(
            "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>{role_key}</AccessKeyId>\
             <SecretAccessKey>dummy</SecretAccessKey><SessionToken>dummy</SessionToken>\
             <Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>"
        );
        return (StatusCode::OK, response);
    }
    if is_signed_with(DENIED_KEY) {
        return refuse(service, "AccessDenied");
    }
    if !is_signed_with(if has_role { &role_key } else { valid_key }) {
        return refuse(service, "ExpiredToken");
    }
    // Health checks tolerate a denial.
    let Some(call) = Call::parse(service, body) else { return refuse(service, "AccessDenied") };
    let successful: Vec<_> =
        call.entries.into_iter().map(|entry| (entry.id, "accepted".to_owned())).collect();
    (StatusCode::OK, wire::response(service, &successful, &[]))
}

/// Waits until the response of `/readyz` contains `text`.
fn until_readiness(relay: &Relay, address: &str, text: &str) -> Result<()> {
    let is_reported = || get(address, "/readyz").is_ok_and(|response| response.contains(text));
    wait_until(text, TIMEOUT, is_reported)
        .with_context(|| format!("{:?}\n{}", get(address, "/readyz"), relay.log()))
}

/// Lets the credentials expire while the file is missing. The file then returns half written, and finally complete.
async fn rotate_during_an_outage(service: Service, options: &str) -> Result<()> {
    let mut account = Account::start(service, options).await?;
    account.write(".aws/credentials", &profile("FIRST"))?;
    let address = free_address()?;
    let relay = account.fixture.relay_listening("relay", &address)?;
    account.fixture.insert("a", 1).await?;
    account.until_delivered(&relay).await?;

    fs::remove_file(account.fixture.path(".aws/credentials"))?;
    *account.valid_key.lock().unwrap() = "SECOND";
    account.fixture.insert("a", 3).await?;
    until_readiness(&relay, &address, "no credentials found in chain")?;
    account.write(".aws/credentials", "[default]\naws_access_key_id = SECOND\naws_sec")?;
    until_readiness(&relay, &address, "could not parse profile file")?;
    account.write(".aws/credentials", &profile("SECOND"))?;
    account.until_delivered(&relay).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sqs_delivers_again_after_the_file_was_missing_and_incomplete() -> Result<()> {
    rotate_during_an_outage(Service::Sqs, "").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sns_assumes_its_role_again_with_the_new_source_credentials() -> Result<()> {
    rotate_during_an_outage(Service::Sns, ROLE).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fallback_without_permissions_is_dropped_when_the_file_appears() -> Result<()> {
    let mut account = Account::start(Service::Sqs, "").await?;
    account.fixture.environment.push(("AWS_SHARED_CREDENTIALS_FILE", "~/keys".to_owned()));
    // The credentials file takes precedence over these keys, as it does over an instance's role.
    account.write(".aws/config", &profile(DENIED_KEY))?;
    account.fixture.insert("a", 1).await?;
    let relay = account.fixture.relay("relay")?;
    wait_until("a denial", TIMEOUT, || relay.log().contains("AccessDenied")).with_context(|| relay.log())?;
    account.write("keys", &profile("FIRST"))?;
    account.until_delivered(&relay).await
}
