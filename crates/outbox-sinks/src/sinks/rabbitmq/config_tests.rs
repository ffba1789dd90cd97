//! Tests for RabbitMQ option parsing and validation.

use tokio::time::Instant;

use super::*;

fn config(json: &str) -> Config {
    serde_json::from_str(json).unwrap()
}

#[test]
fn a_minimal_config_builds_and_redacts_secrets() {
    let config = config(r#"{"url":"amqp://app:hunter2@broker/orders","max_in_flight":"64","create":"true"}"#);
    assert!(config.create && config.max_in_flight == 64 && config.exchange.is_empty());
    let sink = config.build_sink("orders").unwrap();
    let uri = &sink.pool.connector.settings.get().uri;
    assert_eq!(
        (uri.authority.host.as_str(), uri.authority.port, uri.vhost.as_str()),
        ("broker", 5672, "orders")
    );
    assert_eq!(uri.query.heartbeat, Some(10));
    assert!(!format!("{config:?}").contains("hunter2"));
    assert!(!sink.pool.address().contains("hunter2"));
}

#[test]
fn credentials_can_be_set_outside_the_url() {
    let config = config(r#"{"url":"amqps://[::1]:5671","username":"app","password":"a@b/c"}"#);
    let uri = config.uri().unwrap();
    assert_eq!(uri.authority.userinfo.username, "app");
    assert_eq!(uri.authority.userinfo.password, "a@b/c");
    assert_eq!((uri.authority.host.as_str(), uri.vhost.as_str()), ("::1", "/"));
}

#[test]
fn invalid_options_are_rejected_when_building_the_sink() {
    for (json, expected) in [
        (r#"{"url":"http://broker"}"#, "`url` is not a valid AMQP URL"),
        (r#"{"url":"broker:hunter2"}"#, "`url` is not a valid AMQP URL"),
        (r#"{"url":"amqp://broker/"}"#, "`/%2F`"),
        (r#"{"url":"amqp://broker","max_in_flight":0}"#, "`max_in_flight`"),
        (r#"{"url":"amqp://broker","queue_type":"lazy"}"#, "classic, quorum or stream"),
        (r#"{"url":"amqp://broker","heartbeat":"100ms"}"#, "`heartbeat`"),
        (r#"{"url":"amqp://broker","ca_file":"/x"}"#, "amqps://"),
        (r#"{"url":"amqps://broker","cert_file":"/x"}"#, "`key_file`"),
        (r#"{"url":"amqp://broker","property_headers":{"reply_to":""}}"#, "`property_headers.reply_to`"),
    ] {
        let error = config(json).build("orders").err().unwrap();
        assert!(error.starts_with("sinks.orders: ") && error.contains(expected), "{json}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
    let error =
        serde_json::from_str::<Config>(r#"{"url":"amqp://b","exchnge":"x"}"#).unwrap_err().to_string();
    assert!(error.contains("`exchnge`") && error.contains("`exchange`"), "{error}");
    let error = serde_json::from_str::<PropertyHeaders>(r#"{"user_id":"x"}"#).unwrap_err().to_string();
    assert!(error.contains("`property_headers` cannot set `user_id`"), "{error}");
}

#[tokio::test]
async fn an_unreachable_server_causes_a_connection_error() {
    // Nothing listens on port 1.
    let sink = config(r#"{"url":"amqp://127.0.0.1:1"}"#).build_sink("orders").unwrap();
    // The connection is refused at once, so the deadline only has to outlast a stall.
    let deadline = Instant::now() + Duration::from_secs(60);
    let error = sink.pool.get(deadline).await.err().unwrap();
    assert!(error.contains("127.0.0.1:1") && error.contains("cannot connect"), "{error}");
    assert!(sink.check(deadline).await.is_err());
}
