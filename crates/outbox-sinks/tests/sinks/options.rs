//! Builds each sink's configuration as a struct literal, as applications do, and checks the defaults.
//!
//! Adding a field to one of these structs is a breaking change, and stops this file from compiling.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_sinks::secret::SecretUrl;
use outbox_sinks::{http, kafka, nats, rabbitmq, redis};
use serde::de::DeserializeOwned;

const SECOND: Duration = Duration::from_secs(1);

fn read<T: DeserializeOwned>(json: &str) -> T {
    serde_json::from_str(json).unwrap()
}

#[test]
fn http_config_keeps_its_fields_and_defaults() {
    let written = http::Config {
        url: SecretUrl::new("https://h"),
        signing_secret: None,
        bearer_token: None,
        username: None,
        password: None,
        headers: BTreeMap::new(),
        concurrency: 16,
        connect_timeout: 5 * SECOND,
        request_timeout: 15 * SECOND,
        allow_private_addresses: false,
        proxy: None,
        ca_file: None,
        cert_file: None,
        key_file: None,
    };
    assert_eq!(read::<http::Config>(r#"{"url":"https://h"}"#), written);
}

#[test]
fn kafka_config_keeps_its_fields_and_defaults() {
    let written = kafka::Config {
        brokers: "h:9092".to_owned(),
        client_id: "outbox".to_owned(),
        compression: kafka::Compression::None,
        linger: Duration::from_millis(1),
        batch_size: 512 * 1024,
        max_message_bytes: 1_048_588,
        partitioner: kafka::Partitioner::Murmur2,
        request_timeout: 10 * SECOND,
        connect_timeout: 10 * SECOND,
        tls: false,
        ca_file: None,
        cert_file: None,
        key_file: None,
        key_password: None,
        sasl_mechanism: None,
        sasl_username: None,
        sasl_password: None,
        create: false,
        partitions: None,
        replication_factor: None,
        properties: kafka::Properties::default(),
        allow_unsafe: false,
    };
    assert_eq!(read::<kafka::Config>(r#"{"brokers":"h:9092"}"#), written);
}

#[test]
fn nats_config_keeps_its_fields_and_defaults() {
    let written = nats::Config {
        url: SecretUrl::new("nats://h"),
        username: None,
        password: None,
        token: None,
        credentials_file: None,
        ca_file: None,
        cert_file: None,
        key_file: None,
        domain: None,
        ack_timeout: 5 * SECOND,
        create: false,
        stream: None,
        subjects: None,
        replicas: 1,
        max_age: None,
    };
    assert_eq!(read::<nats::Config>(r#"{"url":"nats://h"}"#), written);
}

#[test]
fn rabbitmq_config_keeps_its_fields_and_defaults() {
    let written = rabbitmq::Config {
        url: SecretUrl::new("amqp://h"),
        username: None,
        password: None,
        exchange: String::new(),
        create: false,
        exchange_type: "topic".to_owned(),
        queue_type: "quorum".to_owned(),
        max_in_flight: 256,
        connection_timeout: 5 * SECOND,
        heartbeat: 10 * SECOND,
        ca_file: None,
        cert_file: None,
        key_file: None,
    };
    assert_eq!(read::<rabbitmq::Config>(r#"{"url":"amqp://h"}"#), written);
}

#[test]
fn redis_config_keeps_its_fields_and_defaults() {
    let written = redis::Config {
        url: SecretUrl::new("redis://h"),
        username: None,
        password: None,
        ca_file: None,
        cert_file: None,
        key_file: None,
        create: false,
        max_length: None,
        max_length_exact: false,
        wait_replicas: None,
        wait_aof: false,
        wait_timeout: 5 * SECOND,
    };
    assert_eq!(read::<redis::Config>(r#"{"url":"redis://h"}"#), written);
}
