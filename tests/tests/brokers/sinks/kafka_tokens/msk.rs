//! Tests `msk_iam`. The broker verifies each signature with the secret key `hunter2`.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::{Form, Router};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::Scenario;

const LOGIN: &str = r#"msk_iam = { region = "eu-west-1" }"#;

/// Responds as STS does, with short-lived credentials. The broker uses the session token as the principal.
fn assume_role(request: &HashMap<String, String>) -> String {
    let (action, role, session) = (&request["Action"], &request["RoleArn"], &request["RoleSessionName"]);
    let expiry = (OffsetDateTime::now_utc() + Duration::from_secs(4)).format(&Rfc3339).unwrap();
    format!(
        "<{action}Response><{action}Result><Credentials><AccessKeyId>ROLE</AccessKeyId>\
         <SecretAccessKey>hunter2</SecretAccessKey><SessionToken>{role}+{session}</SessionToken>\
         <Expiration>{expiry}</Expiration></Credentials></{action}Result></{action}Response>"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_are_renewed_under_a_fixed_session_name() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("http://{}", listener.local_addr()?);
    let sts = Router::new().fallback(|Form(request)| std::future::ready(assume_role(&request)));
    let _server = AbortOnDropHandle::new(tokio::spawn(axum::serve(listener, sts).into_future()));
    let role = |name: &str| format!("arn:aws:iam::123456789012:role/{name}");
    let mut scenario = Scenario::new("roles", LOGIN).await?;
    let identity = scenario.write("identity", "hunter2")?;
    scenario.fixture.environment.extend([
        ("AWS_ENDPOINT_URL", endpoint),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", identity),
        ("AWS_ROLE_ARN", role("pod")),
    ]);
    let relay = scenario.relay()?;
    scenario.enqueue_until(&relay, |scenario| scenario.logins(&role("pod+outbox")).len() >= 2).await?;
    scenario.verify(&relay).await?;

    scenario.fixture.outbox(&[
        "check",
        "--set",
        &format!("sinks.broker.msk_iam.role_arn={}", role("other")),
    ])?;
    ensure!(!scenario.logins(&role("other+outbox")).is_empty(), "the role was not assumed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_key_is_reported_until_its_file_is_replaced() -> Result<()> {
    let mut scenario = Scenario::new("keys", "").await?;
    let key = scenario.write("key", "wrong")?;
    scenario.fixture.environment.extend([
        ("OUTBOX_SINKS__BROKER__MSK_IAM__REGION", "eu-west-1".to_owned()),
        ("OUTBOX_SINKS__BROKER__MSK_IAM__ACCESS_KEY_ID", "12345".to_owned()),
        ("OUTBOX_SINKS__BROKER__MSK_IAM__SECRET_ACCESS_KEY_FILE", key),
    ]);
    scenario.enqueue().await?;
    let relay = scenario.relay()?;
    scenario.until_readiness(&relay, "kafka-cluster:Connect")?;
    scenario.write("key", "hunter2\n")?;
    scenario.verify(&relay).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_credentials_are_reported_until_a_profile_appears() -> Result<()> {
    let mut scenario = Scenario::new("profile", LOGIN).await?;
    scenario.enqueue().await?;
    let relay = scenario.relay()?;
    scenario.until_reported(&relay, "cannot obtain AWS credentials")?;
    std::fs::create_dir(scenario.fixture.path(".aws"))?;
    scenario
        .write(".aws/credentials", "[default]\naws_access_key_id = A\naws_secret_access_key = hunter2\n")?;
    scenario.verify(&relay).await
}
