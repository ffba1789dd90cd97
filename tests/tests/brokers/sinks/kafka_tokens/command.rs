//! Tests `sasl_token_command`.

use std::fs;

use anyhow::{Result, ensure};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::wait_until;

use super::{Scenario, TIMEOUT, check_no_secret};

/// Runs the file `issuer`, in which `token PRINCIPAL EXPIRY` prints an unsigned JSON Web Token.
const LOGIN: &str = r#"
sasl_extensions = "logicalCluster=lkc-1, identityPoolId=pool=2"
sasl_token_command = '''
  encode() { printf %s "$1" | basenc --base64url -w0 | tr -d =; }
  token() { echo "$(encode '{"alg":"none"}').$(encode "{\"sub\":\"$1\",\"exp\":$2}")."; }
  now=$(date +%s)
  cd && . ./issuer
'''"#;

async fn scenario(topic: &'static str, issuer: &str) -> Result<Scenario> {
    let scenario = Scenario::new(topic, LOGIN).await?;
    scenario.write("issuer", issuer)?;
    Ok(scenario)
}

/// The command repeats each token until it expires, so a third token proves that two have expired.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_arrive_in_order_across_two_token_expiries() -> Result<()> {
    let mut scenario = scenario("expiries", "token cached $((now / 5 * 5 + 5))").await?;
    let relay = scenario.relay()?;
    scenario.enqueue().await?;
    scenario.until_delivered(&relay).await?;
    let before = scenario.logins("cached").len();
    scenario.enqueue_until(&relay, |scenario| scenario.logins("cached").len() >= before + 2).await?;
    scenario.verify(&relay).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_relay_renews_its_token_and_a_new_principal_is_no_outage() -> Result<()> {
    let mut scenario = scenario("principal", "token old $((now + 20))").await?;
    let relay = scenario.relay()?;
    scenario.enqueue().await?;
    scenario.until_delivered(&relay).await?;
    scenario.write("issuer", "token new $((now + 3600))")?;
    // Only a connection that has got the new token from the running producer causes this error.
    relay.wait_for_log("Cannot change principals", TIMEOUT).await?;
    scenario.enqueue().await?;
    scenario.verify(&relay).await?;
    ensure!(!relay.log().contains("sink unavailable"), "{}", relay.log());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_without_permissions_is_replaced_before_it_expires() -> Result<()> {
    let mut scenario = scenario("permissions", "token denied $((now + 3600))").await?;
    let relay = scenario.relay()?;
    scenario.enqueue().await?;
    relay.wait_for_log("uthorization failed", TIMEOUT).await?;
    scenario.write("issuer", "token allowed $((now + 3600))")?;
    scenario.verify(&relay).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_replaces_a_rejected_token_and_its_admin_client_logs_in() -> Result<()> {
    // The broker rejects a token without a principal.
    let scenario = scenario("check", r#"mkdir used || name=check; token "$name" $((now + 3600))"#).await?;
    let output = scenario.fixture.outbox(&["check"])?;
    // Only the admin client can read this setting.
    ensure!(output.contains("min.insync.replicas"), "{output}");
    let logins = scenario.logins("check");
    let has_extensions = |login: &String| login.ends_with("{identityPoolId=pool=2, logicalCluster=lkc-1}");
    ensure!(!logins.is_empty() && logins.iter().all(has_extensions), "{logins:?}");
    check_no_secret(&output)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_command_is_reported_and_uses_no_attempt() -> Result<()> {
    let mut scenario = scenario("failing", "token failing $((now + 4))").await?;
    let relay = scenario.relay()?;
    scenario.enqueue().await?;
    scenario.until_delivered(&relay).await?;

    scenario.write("issuer", r#"t=$(token failing 1); echo "$t"; echo "logged out $t" >&2; exit 3"#)?;
    scenario.enqueue_until(&relay, |_| relay.log().contains("sink unavailable")).await?;
    scenario.until_reported(&relay, "logged out ***")?;

    scenario.write("issuer", "token failing $((now + 3600))")?;
    scenario.verify(&relay).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_command_is_reported_and_ends_with_the_relay() -> Result<()> {
    let scenario = scenario("hanging", "echo $$ >pid; exec sleep 3600").await?;
    let mut relay = scenario.relay()?;
    scenario.until_readiness(&relay, "sasl_token_command")?;
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "{}", relay.log());
    let command = format!("/proc/{}/cmdline", fs::read_to_string(scenario.fixture.path("pid"))?.trim());
    wait_until("the end of the command", TIMEOUT, || fs::read(&command).unwrap_or_default().is_empty())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn config_show_hides_commands_and_keys() -> Result<()> {
    for login in [
        r#"sasl_token_command = "echo hunter2""#,
        r#"sasl_token_command = ["echo", "hunter2"]"#,
        r#"msk_iam = { region = "eu-west-1", access_key_id = "a", secret_access_key = "hunter2" }"#,
    ] {
        let sink = format!("[sinks.s]\ntype = \"kafka\"\nbrokers = \"127.0.0.1:1\"\ntls = true\n{login}");
        check_no_secret(&Fixture::new(Engine::Sqlite, sink).await?.outbox(&["config", "show"])?)?;
    }
    Ok(())
}
