//! Checks the default values of the network sinks' options.

use outbox_sinks::SinkSpec;

fn parsed(table: &str) -> String {
    format!("{:?}", toml::from_str::<SinkSpec>(&table.replace("; ", "\n")).unwrap())
}

#[test]
fn omitted_options_have_their_default_values() {
    for (required, defaults) in [
        (
            "type = 'http'; url = 'https://h'",
            "headers = {}; concurrency = 16; connect_timeout = '5s'; request_timeout = '15s'; \
             allow_private_addresses = false",
        ),
        (
            "type = 'kafka'; brokers = 'h:9092'",
            "client_id = 'outbox'; compression = 'none'; linger = '1ms'; batch_size = 524288; \
             max_message_bytes = 1048588; partitioner = 'murmur2'; request_timeout = '10s'; \
             connect_timeout = '10s'; tls = false; create = false; properties = {}; allow_unsafe = false",
        ),
        ("type = 'nats'; url = 'nats://h'", "ack_timeout = '5s'; create = false; replicas = 1"),
        (
            "type = 'rabbitmq'; url = 'amqp://h'",
            "exchange = ''; create = false; exchange_type = 'topic'; queue_type = 'quorum'; \
             max_in_flight = 256; connection_timeout = '5s'; heartbeat = '10s'; on_unroutable = 'retry'",
        ),
        (
            "type = 'redis'; url = 'redis://h'",
            "create = false; max_length_exact = false; wait_aof = false; wait_timeout = '5s'",
        ),
    ] {
        assert_eq!(parsed(required), parsed(&format!("{required}; {defaults}")));
    }
}
