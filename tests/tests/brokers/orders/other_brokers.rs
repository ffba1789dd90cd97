//! Runs the example with the remaining brokers. Each of them has delivery and outage tests of its own, so only
//! `scripts/test --long` runs these.

use anyhow::Result;
use outbox_tests::brokers::nats::Nats;
use outbox_tests::brokers::redis::Redis;
use outbox_tests::brokers::{free_port, rabbitmq};

use super::{Transport, on_postgres};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn balances_stay_exact_with_postgres_and_rabbitmq() -> Result<()> {
    let url = rabbitmq::shared().vhost().url();
    on_postgres(Transport::new(format!("type = \"rabbitmq\"\nurl = \"{url}\"\nexchange = \"orders\""), url))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn balances_stay_exact_with_postgres_and_redis() -> Result<()> {
    let redis = Redis::start(&[])?;
    let url = format!("redis://127.0.0.1:{}", redis.port());
    on_postgres(Transport::new(format!("type = \"redis\"\nurl = \"{url}\""), url)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn balances_stay_exact_with_postgres_and_nats() -> Result<()> {
    let nats = Nats::start("")?;
    let url = format!("nats://127.0.0.1:{}", nats.port());
    // JetStream deduplicates by message id for two minutes, so it drops the relay's duplicates.
    on_postgres(Transport {
        delivers_duplicates: false,
        ..Transport::new(format!("type = \"nats\"\nurl = \"{url}\""), url)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn balances_stay_exact_with_postgres_and_a_webhook() -> Result<()> {
    let url = format!("http://127.0.0.1:{}", free_port()?);
    let sink = format!("type = \"http\"\nurl = \"{url}/\"\nallow_private_addresses = true");
    on_postgres(Transport { has_groups: false, ..Transport::new(sink, url) }).await
}
