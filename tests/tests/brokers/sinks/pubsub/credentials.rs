//! Tests TLS and credentials. The test server is also the metadata server and the token server.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::certificates::make_certificates;
use outbox_tests::fixture::Fixture;
use outbox_tests::http::{free_address, get};
use outbox_tests::process::{Relay, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::Server;
use crate::sinks::tls::FAILED_OR_RETRIED;

/// The start of every secret in these tests.
const SECRET: &str = "confidential";

/// A server that requires TLS and the token `confidential-1`, and the setup of a relay that trusts it.
struct Account {
    server: Server,
    fixture: Fixture,
    files: TempDir,
    /// The address of the relay's health checks.
    address: String,
}

impl Account {
    async fn start() -> Result<Self> {
        let files = TempDir::new()?;
        make_certificates(files.path())?;
        let server = Server::start_with(Some(files.path())).await?;
        server.set_behavior(json!({"token": "confidential-1"})).await?;
        let mut fixture = server.fixture().await?;
        fixture.environment.extend([
            ("GCE_METADATA_HOST", server.control.clone()),
            // This hides the credentials that `gcloud` may have stored.
            ("HOME", files.path().display().to_string()),
            ("NO_PROXY", "127.0.0.1".to_owned()),
        ]);
        Ok(Self { server, fixture, files, address: free_address()? })
    }

    fn path(&self, name: &str) -> String {
        self.files.path().join(name).display().to_string()
    }

    /// Replaces the credentials file, and returns the option that selects it.
    fn write(&self, credentials: &Value) -> Result<String> {
        fs::write(self.path("staged"), credentials.to_string())?;
        fs::rename(self.path("staged"), self.path("credentials.json"))?;
        Ok(format!("--set=sinks.broker.credentials_file={}", self.path("credentials.json")))
    }

    fn ca_option(&self) -> String {
        format!("--set=sinks.broker.ca_file={}", self.path("ca.crt"))
    }

    fn relay(&self, options: &[&str]) -> Result<Relay> {
        let listen = format!("--set=http.listen={}", self.address);
        self.fixture.start(&[&["run", &self.ca_option(), &listen], options].concat())
    }

    /// Adds events for several keys, and waits until an outage has begun and `/readyz` reports `cause`.
    async fn expect_outage(&mut self, relay: &Relay, cause: &str) -> Result<()> {
        for key in ["a", "b", "c"] {
            self.fixture.insert(key, 1).await?;
        }
        relay.wait_for_log("sink unavailable", HANG_TIMEOUT).await?;
        let is_reported = || get(&self.address, "/readyz").is_ok_and(|response| response.contains(cause));
        wait_until(cause, HANG_TIMEOUT, is_reported).with_context(|| relay.log())
    }

    /// Adds an event, and waits until all events are delivered. None may have used an attempt.
    async fn expect_delivery(&mut self, relay: &Relay) -> Result<()> {
        self.fixture.insert("a", 1).await?;
        let others = "SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED'";
        self.fixture.until(others, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        ensure!(self.fixture.number(FAILED_OR_RETRIED).await? == 0, "{}", relay.log());
        ensure!(!relay.log().contains(SECRET), "{}", relay.log());
        Ok(())
    }

    fn user(&self) -> Value {
        json!({
            "type": "authorized_user", "client_id": "relay", "client_secret": SECRET, "refresh_token": SECRET,
            "token_uri": format!("http://{}/token", self.server.control),
        })
    }

    /// Returns a configuration for workload identity federation, which reads its subject token from `field`.
    fn federation(&self, field: &str) -> Result<Value> {
        fs::write(self.path("subject.json"), json!({"token": SECRET}).to_string())?;
        Ok(json!({
            "type": "external_account", "audience": "pool",
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
            "token_url": format!("http://{}/token", self.server.control),
            "credential_source": {
                "file": self.path("subject.json"), "format": {"type": "json", "subject_token_field_name": field},
            },
        }))
    }
}

fn service_account(key_id: &str, key: &str) -> Value {
    json!({
        "type": "service_account", "project_id": "shop", "client_email": "relay@shop.example",
        "private_key_id": key_id, "private_key": key,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_default_credentials_use_no_attempt_and_work_again_when_restored() -> Result<()> {
    let mut account = Account::start().await?;
    let relay = account.relay(&[])?;
    account.expect_delivery(&relay).await?;
    account.server.set_behavior(json!({"token": "confidential-2", "tokenFault": "reject"})).await?;
    account.expect_outage(&relay, "cannot obtain a Google access token").await?;
    account.server.set_behavior(json!({"token": "confidential-2"})).await?;
    account.expect_delivery(&relay).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn default_credentials_are_loaded_again_after_a_denied_publish() -> Result<()> {
    let mut account = Account::start().await?;
    let relay = account.relay(&[])?;
    account.expect_delivery(&relay).await?;
    // The cached token stays valid, so only a reload can notice that the token server fails.
    let behavior =
        json!({"token": "confidential-1", "publishStatus": "PERMISSION_DENIED", "tokenFault": "reject"});
    account.server.set_behavior(behavior).await?;
    account.expect_outage(&relay, "cannot obtain a Google access token").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_token_fetch_is_named_and_replaced_and_uses_no_attempt() -> Result<()> {
    let mut account = Account::start().await?;
    account.server.set_behavior(json!({"tokenFault": "hang"})).await?;
    // `connect_timeout` is longer, so this also tests that the wait for a token ends before the request's.
    let relay = account.relay(&["--set=sinks.broker.request_timeout=6s"])?;
    account.expect_outage(&relay, "no token arrived within").await?;
    let outage = relay.wait_for_log("sink unavailable", HANG_TIMEOUT).await?;
    ensure!(outage.contains("no token arrived within"), "{outage}");
    account.server.set_behavior(json!({"token": "confidential-1"})).await?;
    account.expect_delivery(&relay).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_fetch_that_outlasts_the_publish_timeout_uses_no_attempt() -> Result<()> {
    let mut account = Account::start().await?;
    account.server.set_behavior(json!({"tokenFault": "hang"})).await?;
    account.fixture.insert("a", 1).await?;
    // An ordinary timeout would count against a single event that has failed before.
    account.fixture.execute("UPDATE outbox_tasks SET retry_count = 1").await?;
    let relay = account.relay(&["--set=queues.default.publish_timeout=1s"])?;
    relay.wait_for_log("sink unavailable", HANG_TIMEOUT).await?;
    let is_requeued = "SELECT count(*) FROM outbox_tasks WHERE status = 'PENDING' AND retry_count = 1";
    account.fixture.until(is_requeued, 1, HANG_TIMEOUT).await.with_context(|| relay.log())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_service_account_key_takes_effect_without_a_restart() -> Result<()> {
    let mut account = Account::start().await?;
    let key =
        String::from_utf8(Command::new("openssl").args(["genpkey", "-algorithm", "RSA"]).output()?.stdout)?;
    let relay = account.relay(&[&account.write(&service_account("deleted", &key))?])?;
    account.expect_outage(&relay, "UNAUTHENTICATED").await?;
    account.write(&service_account("confidential-1", &key))?;
    account.expect_delivery(&relay).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_and_federated_credentials_deliver_and_stay_out_of_the_trace_log() -> Result<()> {
    let mut account = Account::start().await?;
    account.fixture.environment.push(("RUST_LOG", "trace".to_owned()));
    for credentials in [account.user(), account.federation("token")?] {
        account.fixture.insert("a", 1).await?;
        let log = account.fixture.outbox(&[
            "run",
            "--once",
            &account.ca_option(),
            &account.write(&credentials)?,
        ])?;
        ensure!(!log.contains(SECRET), "{log}");
    }
    assert_eq!(account.fixture.count("PUBLISHED").await?, 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_names_the_fault_in_the_credentials_without_quoting_them() -> Result<()> {
    let mut account = Account::start().await?;
    let output = account.fixture.outbox_fails(&["check"])?;
    ensure!(output.contains("set `ca_file`"), "{output}");

    account.server.set_behavior(json!({"tokenFault": "reject"})).await?;
    account.fixture.environment.push(("GOOGLE_APPLICATION_CREDENTIALS", account.path("credentials.json")));
    for (credentials, cause) in [
        (account.user(), "invalid_grant"),
        (account.federation("other")?, "subject token field `other`"),
        (service_account("1", &format!("-----BEGIN PRIVATE KEY-----\\n{SECRET}")), "private key PEM; check"),
        (json!({"type": "service_account", "private_key": SECRET}), "missing field"),
        (json!({"type": "external_account", "credential_source": SECRET}), "malformed"),
    ] {
        account.write(&credentials)?;
        let output = account.fixture.outbox_fails(&["check", &account.ca_option()])?;
        ensure!(output.contains(cause) && !output.contains(SECRET), "{cause}: {output}");
    }

    let nowhere = account.path("nowhere");
    account.fixture.environment.extend([("SSL_CERT_FILE", nowhere.clone()), ("SSL_CERT_DIR", nowhere)]);
    let output =
        account.fixture.outbox_fails(&["check", &account.ca_option(), &account.write(&account.user())?])?;
    ensure!(output.contains("no CA certificates"), "{output}");
    Ok(())
}
