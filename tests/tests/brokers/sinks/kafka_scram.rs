//! Tests TLS with SCRAM in the Kafka sink, which most hosted Kafka services offer. The long test run repeats this test
//! with the packaged binary.

use anyhow::{Context, Result, ensure};
use outbox_tests::brokers::kafka::Kafka;
use outbox_tests::certificates::make_certificates;
use outbox_tests::fixture::{Engine, Fixture};

use super::kafka::Cluster;
use super::{Broker, tls};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_with_scram_delivers_and_a_wrong_password_is_an_outage() -> Result<()> {
    let files = tempfile::TempDir::new()?;
    make_certificates(files.path())?;
    let cluster = Cluster::of(Kafka::start_with_scram(files.path(), "relay", "secret")?);
    cluster.create("orders").await?;
    let broker = cluster.private_kafka().scram_broker().context("no SCRAM listener")?;
    let configuration = |password: &str| {
        format!(
            r#"
            [queues.default]
            sink = "broker"
            destination = "orders"
            [sinks.broker]
            type = "kafka"
            brokers = "{broker}"
            tls = true
            ca_file = "{}"
            sasl_mechanism = "SCRAM-SHA-512"
            sasl_username = "relay"
            sasl_password = "{password}"
            "#,
            files.path().join("ca.crt").display()
        )
    };
    let mut fixture = Fixture::new(Engine::Sqlite, configuration("secret")).await?;
    fixture.insert("a", 10).await?;

    let wrong = Fixture::with_url(Engine::Sqlite, fixture.url.clone(), configuration("wrong")).await?;
    tls::check_unavailable(&wrong, "SCRAM-SHA-512").await?;
    ensure!(fixture.number(tls::FAILED_OR_RETRIED).await? == 0, "the outage used up an attempt");

    let relay = fixture.relay("relay")?;
    fixture.until(tls::PUBLISHED, 10, tls::TIMEOUT).await.with_context(|| relay.log())?;
    ensure!(cluster.consume("orders").await?.len() == 10, "an event is missing or duplicated");
    Ok(())
}
