//! Tests metadata parsing with fixed messages. The end-to-end tests cover messages from real brokers.

use time::macros::datetime;

use super::*;

const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

const RAW: [(&str, &str); 10] = [
    ("outbox-id", "01980000-0000-7000-8000-000000000001"),
    ("outbox-seq", "42"),
    ("outbox-queue", "default"),
    ("outbox-aggregate-type", "Order Item"),
    ("outbox-aggregate-id", "Zürich 7%"),
    ("outbox-event-type", "OrderCreated"),
    ("outbox-created-at", "2026-01-02T01:04:05.678Z"),
    ("content-type", "application/json"),
    ("traceparent", TRACE),
    ("tenant", "acme"),
];

const ATTRIBUTES: [(&str, &str); 7] = [
    ("specversion", "1.0"),
    ("id", "01980000-0000-7000-8000-000000000001"),
    ("source", "/Order%20Item"),
    ("type", "OrderCreated"),
    ("subject", "Zürich 7%"),
    ("time", "2026-01-02T01:04:05.678Z"),
    ("outboxseq", "42"),
];

fn expected() -> EventMeta {
    EventMeta {
        id: Uuid::from_u128(0x0198_0000_0000_7000_8000_0000_0000_0001),
        seq: 42,
        store: None,
        queue: Some("default".to_owned()),
        aggregate_type: "Order Item".to_owned(),
        aggregate_id: "Zürich 7%".to_owned(),
        event_type: Some("OrderCreated".to_owned()),
        created_at: datetime!(2026-01-02 01:04:05.678 UTC),
        content_type: Some("application/json".to_owned()),
        traceparent: Some(TRACE.to_owned()),
        original_seq: None,
    }
}

fn expected_of_a_cloudevent() -> EventMeta {
    EventMeta { queue: None, ..expected() }
}

/// Returns the headers of a binary-mode CloudEvent whose attribute names start with `prefix`.
fn cloudevent(prefix: &str) -> Vec<(String, String)> {
    let attributes = ATTRIBUTES.map(|(name, value)| (format!("{prefix}{name}"), value.to_owned()));
    let other_headers = RAW[7..].iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    attributes.into_iter().chain(other_headers).collect()
}

#[test]
fn raw_envelope_is_parsed_identically_for_every_broker() {
    let upper = RAW.map(|(name, value)| (name.to_uppercase(), value.as_bytes().to_vec()));
    assert_eq!(EventMeta::from_kafka(RAW), Ok(expected()));
    assert_eq!(EventMeta::from_redis(RAW), Ok(expected()));
    assert_eq!(EventMeta::from_pubsub(RAW), Ok(expected()));
    assert_eq!(EventMeta::from_nats(RAW), Ok(expected()));
    assert_eq!(EventMeta::from_http(upper), Ok(expected()));
    let mut without_type = RAW.to_vec();
    without_type.remove(7);
    assert_eq!(EventMeta::from_amqp(Some("application/json"), without_type), Ok(expected()));
}

#[test]
fn cloudevents_headers_are_parsed_for_each_binding() {
    let event = Ok(expected_of_a_cloudevent());
    assert_eq!(EventMeta::from_kafka(cloudevent("ce_")), event);
    assert_eq!(EventMeta::from_redis(cloudevent("ce-")), event);
    assert_eq!(EventMeta::from_pubsub(cloudevent("ce-")), event);
    for prefix in ["cloudEvents_", "cloudEvents:"] {
        assert_eq!(EventMeta::from_amqp(Some("application/json"), cloudevent(prefix)), event);
    }
    let mut encoded = cloudevent("ce-");
    encoded[4].1 = "Z%C3%BCrich%207%25".to_owned();
    encoded[2].1 = "/Order%2520Item".to_owned();
    assert_eq!(EventMeta::from_nats(encoded.clone()), event);
    assert_eq!(EventMeta::from_http(encoded), event);
    for wrong in [cloudevent("ce-"), cloudevent("")] {
        assert_eq!(EventMeta::from_kafka(wrong), Err(MetaError::NotAnEvent));
    }
}

#[test]
fn a_replayed_copy_has_the_position_of_its_original() {
    assert_eq!(expected().position(), 42);
    for (value, position) in [("7", 7), ("43", 42), ("not a number", 42)] {
        let header = [("X-Outbox-Original-Seq", value)];
        let owned = header.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let packed = format!(r#"{{"x-outbox-original-seq":"{value}"}}"#);
        let line = format!(
            r#"{{"id":"{}","seq":42,"queue":"q","aggregate_type":"A","aggregate_id":"1","headers":{packed},"created_at":"2026-01-02T01:04:05Z"}}"#,
            Uuid::max()
        );
        for meta in [
            EventMeta::from_amqp(None, RAW.into_iter().chain(header)),
            EventMeta::from_kafka(cloudevent("ce_").into_iter().chain(owned)),
            EventMeta::from_sqs(RAW.into_iter().chain([("outbox-headers", &*packed)])),
            EventMeta::from_line(line.as_bytes()),
            Ok(expected_of_a_cloudevent().with_headers(header).with_headers([("tenant", "acme")])),
        ] {
            assert_eq!(meta.map(|meta| (meta.seq, meta.position())), Ok((42, position)));
        }
    }
}

#[test]
fn optional_headers_may_be_missing() {
    let required: Vec<_> = RAW
        .into_iter()
        .filter(|(name, _)| name.starts_with("outbox-") && !name.ends_with("event-type"))
        .collect();
    let bare = EventMeta { event_type: None, content_type: None, traceparent: None, ..expected() };
    assert_eq!(EventMeta::from_kafka(required), Ok(bare));
    let mut without_subject = cloudevent("ce-");
    without_subject.remove(4);
    let no_key = EventMeta { aggregate_id: String::new(), ..expected_of_a_cloudevent() };
    assert_eq!(EventMeta::from_redis(without_subject), Ok(no_key));
}

#[test]
fn application_headers_do_not_override_relay_headers() {
    let mut headers = RAW.to_vec();
    headers.extend([("ce_id", "x"), ("ce_outboxseq", "y"), ("outbox-seq", "7"), ("Content-Type", "a/b")]);
    assert_eq!(EventMeta::from_kafka(headers), Ok(expected()));
}

#[test]
fn metadata_is_parsed_from_a_structured_cloudevent() {
    let members = ATTRIBUTES.map(|(name, value)| format!("\"{name}\":\"{value}\"")).join(",");
    let body = format!("{{{members},\"datacontenttype\":\"application/json\",\"data\":{{\"id\": 1.00}}}}");
    let meta = EventMeta::from_cloudevent(body.as_bytes()).unwrap();
    assert_eq!(meta, EventMeta { traceparent: None, ..expected_of_a_cloudevent() });
    let headers = [("content-type", "application/cloudevents+json"), ("Traceparent", TRACE)];
    assert_eq!(meta.with_headers(headers), expected_of_a_cloudevent());
}

#[test]
fn metadata_is_parsed_from_a_file_sink_line() {
    let line = format!(
        r#"{{"id":"01980000-0000-7000-8000-000000000001","seq":42,"queue":"default","aggregate_type":"Order Item","aggregate_id":"Zürich 7%","event_type":"OrderCreated","destination":null,"headers":{{"traceparent":"{TRACE}"}},"created_at":"2026-01-02T01:04:05.678Z","payload":{{"id": 1.00}}}}"#
    );
    let meta = EventMeta::from_line(format!("{line}\n").as_bytes()).unwrap();
    assert_eq!(meta, EventMeta { content_type: None, ..expected() });
    let with_column = line.replace("\"headers\":{", "\"content_type\":\"application/json\",\"headers\":{");
    assert_eq!(EventMeta::from_line(with_column.as_bytes()).unwrap(), expected());
    let typed = line.replace("\"headers\":{", "\"headers\":{\"Content-Type\":\"application/json\",");
    assert_eq!(EventMeta::from_line(typed.as_bytes()), Ok(expected()));
}

#[test]
fn errors_name_the_field_but_not_its_value() {
    let with = |name: &str, value: &str| {
        let mut headers = RAW.map(|(name, value)| (name, value.to_owned())).to_vec();
        headers.retain(|(one, _)| *one != name);
        if !value.is_empty() {
            headers.push((RAW.iter().find(|(one, _)| *one == name).unwrap().0, value.to_owned()));
        }
        EventMeta::from_kafka(headers).unwrap_err().to_string()
    };
    assert!(
        with("outbox-id", "")
            .starts_with("the message has neither an `outbox-id` header nor a CloudEvents `id` attribute")
    );
    assert_eq!(with("outbox-id", "secret"), "`outbox-id` is not a UUID");
    assert_eq!(with("outbox-seq", "secret"), "`outbox-seq` is not a whole number");
    assert_eq!(with("outbox-seq", ""), "`outbox-seq` is missing; check that the message came from the relay");
    assert_eq!(with("outbox-created-at", "secret"), "`outbox-created-at` is not an RFC 3339 timestamp");
    let foreign = cloudevent("ce_").into_iter().map(|(name, value)| (name, value.replace("/Order", "urn:x")));
    let foreign = EventMeta::from_kafka(foreign).unwrap_err().to_string();
    assert_eq!(foreign, "`source` is not `/` followed by an aggregate type");
    let not_json = EventMeta::from_line(b"{\"id\":\"secret\"}").unwrap_err().to_string();
    assert_eq!(not_json, "not the expected JSON document (line 1, column 14)");
    assert!(
        EventMeta::from_cloudevent(b"secret").unwrap_err().to_string().starts_with("not the expected JSON")
    );
}

#[test]
fn invalid_percent_escapes_are_left_unchanged() {
    let mut headers = cloudevent("ce-");
    headers[4].1 = "100%, %zz %c3%bc%".to_owned();
    assert_eq!(EventMeta::from_http(headers).unwrap().aggregate_id, "100%, %zz ü%");
}

#[test]
fn sqs_attributes_are_merged_with_the_packed_headers() {
    let packed: serde_json::Value = RAW[3..].iter().copied().collect();
    let packed = packed.to_string();
    let attributes = || RAW[..3].iter().copied().chain([("outbox-headers", packed.as_str())]);
    assert_eq!(EventMeta::from_sqs(attributes()), Ok(expected()));
    let attributes: serde_json::Value = attributes()
        .map(|(name, value)| (name, serde_json::json!({ "Type": "String", "Value": value })))
        .collect();
    let notification = serde_json::json!({ "Message": "1", "MessageAttributes": attributes }).to_string();
    assert_eq!(EventMeta::from_sns(notification.as_bytes()), Ok(expected()));
    assert_eq!(sns_payload(notification.as_bytes()), Ok(Some(b"1".to_vec())));
}

#[test]
fn damaged_aws_messages_are_errors() {
    let is_invalid = |error| matches!(error, Some(MetaError::Invalid { .. }));
    assert!(is_invalid(EventMeta::from_sqs([("outbox-headers", "[]")]).err()));
    assert!(is_invalid(sqs_payload([("outbox-encoding", "base64")], "not base64").err()));
    assert!(is_invalid(sqs_payload([("outbox-encoding", "gzip")], "1").err()));
    assert!(matches!(sns_payload(b"{}"), Err(MetaError::NotJson { .. })));
    assert_eq!(EventMeta::from_sns(br#"{"Message": "1"}"#), Err(MetaError::NotAnEvent));
}

#[test]
fn the_name_of_the_store_qualifies_ids_in_every_format() {
    let named = |meta| EventMeta { store: Some("eu-1".to_owned()), ..meta };
    let meta = EventMeta::from_kafka(RAW.into_iter().chain([("outbox-store", "eu-1")])).unwrap();
    assert_eq!(meta, named(expected()));
    assert_eq!(meta.qualified_id(), "eu-1:01980000-0000-7000-8000-000000000001");
    assert_eq!(meta.qualified_aggregate_type(), "eu-1:Order Item");
    assert_eq!(expected().qualified_id(), expected().id.to_string());

    let own = [("ce_source", "//eu-1/Order%20Item"), ("ce_outboxstore", "eu-1")];
    let headers =
        own.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter().chain(cloudevent("ce_"));
    assert_eq!(EventMeta::from_kafka(headers), Ok(named(expected_of_a_cloudevent())));
}
