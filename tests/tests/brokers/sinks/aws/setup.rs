//! Tests credentials, TLS and `outbox check`.

use anyhow::{Result, ensure};
use outbox_tests::brokers::aws::{Emulator, REGION};
use outbox_tests::certificates::make_certificates;
use outbox_tests::fixture::{Engine, Fixture};
use tempfile::TempDir;

use super::gateway::Fault;
use super::{Cloud, Service};
use crate::sinks::{Broker, relay_config};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_missing_unordered_and_unsubscribed_destinations() -> Result<()> {
    for service in [Service::Sqs, Service::Sns] {
        let cloud = Cloud::start(service, false).await?;
        let fixture =
            Fixture::new(Engine::Sqlite, relay_config(&cloud, &cloud.new_destination("none").await?, ""))
                .await?;
        let output = fixture.outbox(&["check"])?;
        ensure!(output.contains("out of order") && output.contains("exists"), "{output}");
        ensure!(output.contains("no confirmed subscription") == (service == Service::Sns), "{output}");
        let output = fixture.outbox(&["check", "--set", "queues.default.ordering=none"])?;
        ensure!(!output.contains("out of order"), "{output}");
        let missing = service.destination("missing.fifo");
        let output =
            fixture.outbox_fails(&["check", "--set", &format!("queues.default.destination={missing}")])?;
        ensure!(output.contains(&missing) && !output.contains("out of order"), "{output}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_warns_of_a_short_retention_and_a_missing_dead_letter_queue() -> Result<()> {
    // The SNS emulator also has queues, and unlike the SQS emulator it stores their retention.
    let cloud = Cloud::start(Service::Sns, false).await?;
    let topic = cloud.new_destination("raw").await?;
    let queue = topic.rsplit(':').next().unwrap_or_default();
    let redrive = r#"{"deadLetterTargetArn":"arn:aws:sqs:eu-west-1:123456789012:dead"}"#;
    for (service, destination, name, value, is_risky) in [
        (Service::Sqs, queue, "MessageRetentionPeriod", "3600", true),
        (Service::Sns, topic.as_str(), "RedrivePolicy", redrive, false),
    ] {
        let sink = service.sink(cloud.emulator.port());
        let config =
            format!("[queues.default]\nsink = 'aws'\ndestination = '{destination}'\n[sinks.aws]\n{sink}");
        let fixture = Fixture::new(Engine::Sqlite, config).await?;
        let before = fixture.outbox(&["check"])?;
        cloud.script(&["set", destination, name, value]).await?;
        let after = fixture.outbox(&["check"])?;
        ensure!(before.contains(name) != is_risky && after.contains(name) == is_risky, "{before}{after}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_is_assumed_and_nothing_secret_is_logged() -> Result<()> {
    let cloud = Cloud::start(Service::Sns, false).await?;
    let destination = cloud.new_destination("raw").await?;
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&cloud, &destination, "")).await?;
    fixture.execute("INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) VALUES ('Order', '1', 'confidential')").await?;
    let role = "sinks.broker.role_arn=arn:aws:iam::123456789012:role/relay";
    fixture.environment.push(("RUST_LOG", "trace".to_owned()));
    let log = fixture.outbox(&["run", "--once", "--set", role])?;
    ensure!(
        !log.contains("confidential") && !log.contains("dummy-secret") && !log.contains("AWS4-HMAC"),
        "{log}"
    );
    assert_eq!(cloud.consume(&destination).await?.len(), 1);
    cloud.gateway.inject(|entry| entry.is_none().then_some(Fault::Request(403, "AccessDenied", "no")));
    let output = fixture.outbox_fails(&["check", "--set", role])?;
    ensure!(output.contains("cannot obtain AWS credentials"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tls_endpoint_uses_the_credential_chain_and_ca_file() -> Result<()> {
    let files = TempDir::new()?;
    make_certificates(files.path())?;
    let emulator = Emulator::moto(Some(files.path()))?;
    let config = format!(
        "[queues.default]\nsink = \"aws\"\n[sinks.aws]\ntype = \"sqs\"\nendpoint = \"https://localhost:{}\"\n",
        emulator.port()
    );
    let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
    fixture.environment.push(("HOME", files.path().display().to_string()));
    let expect = |fixture: &Fixture, text: &str| -> Result<()> {
        let output = fixture.outbox_fails(&["check"])?;
        ensure!(output.contains(text), "{output}");
        Ok(())
    };
    expect(&fixture, "no region is configured")?;
    fixture.environment.push(("AWS_REGION", REGION.to_owned()));
    expect(&fixture, "cannot obtain AWS credentials")?;
    fixture
        .environment
        .extend(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| (name, "test".to_owned())));
    expect(&fixture, "set `ca_file`")?;
    // The sink's own endpoint takes precedence. Nothing listens on port 1.
    fixture.environment.push(("AWS_ENDPOINT_URL_SQS", "http://127.0.0.1:1".to_owned()));
    let ca_file = format!("sinks.aws.ca_file={}", files.path().join("ca.crt").display());
    ensure!(fixture.outbox(&["check", "--set", &ca_file])?.contains("responds"));
    Ok(())
}
