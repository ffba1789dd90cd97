//! Tests the headers and body that each envelope produces.

use outbox_runtime::jobs::dispatch::unset_empty;
use time::macros::datetime;
use uuid::Uuid;

use super::*;
use crate::debezium::{KeyFormat, ValueFormat};

fn event() -> Event {
    Event {
        id: Uuid::from_u128(0x0198_0000_0000_7000_8000_0000_0000_0001),
        aggregate_type: "Order Item".into(),
        event_type: Some("OrderCreated".into()),
        payload: Payload::Json(Bytes::from_static(b"{\"a\": 1.00}")),
        headers: Some(r#"{"traceparent":"00-ab-cd-01","tenant":"a\"b"}"#.into()),
        created_at: datetime!(2026-01-02 03:04:05.678 +2),
        ..Event::bare(42, "101")
    }
}

fn lines(encoded: &Encoded<'_>) -> Vec<String> {
    encoded.headers.iter().map(|(name, value)| format!("{name}: {value}")).collect()
}

#[test]
fn raw_puts_metadata_in_headers_and_does_not_copy_the_payload() {
    let event = event();
    let encoded = encode(EnvelopeFormat::Raw, None, "default", &event).unwrap();
    assert_eq!(
        lines(&encoded),
        [
            "outbox-id: 01980000-0000-7000-8000-000000000001",
            "outbox-seq: 42",
            "outbox-queue: default",
            "outbox-aggregate-type: Order Item",
            "outbox-aggregate-id: 101",
            "outbox-event-type: OrderCreated",
            "outbox-created-at: 2026-01-02T01:04:05.678Z",
            "content-type: application/json",
            "traceparent: 00-ab-cd-01",
            "tenant: a\"b",
        ]
    );
    let payload = event.payload.bytes().unwrap();
    assert_eq!(encoded.body.unwrap().as_ptr(), payload.as_ptr(), "the payload was copied");
}

#[test]
fn a_tombstone_has_neither_body_nor_content_type() {
    let event = Event { payload: Payload::Tombstone, headers: None, event_type: None, ..event() };
    let encoded = encode(EnvelopeFormat::Raw, None, "default", &event).unwrap();
    assert_eq!(encoded.body, None);
    assert!(
        lines(&encoded).iter().all(|line| !line.starts_with("content-type") && !line.contains("event-type"))
    );
}

#[test]
fn content_type_precedence_is_column_then_header_then_payload() {
    let of = |column: Option<&str>, headers: Option<&str>| {
        let event =
            Event { content_type: column.map(Into::into), headers: headers.map(Into::into), ..event() };
        let encoded = encode(EnvelopeFormat::Raw, None, "q", &event).unwrap();
        let mut found: Vec<_> = lines(&encoded)
            .into_iter()
            .filter(|line| line.to_lowercase().starts_with("content-type"))
            .collect();
        assert_eq!(found.len(), 1);
        found.remove(0)
    };
    assert_eq!(of(None, None), "content-type: application/json");
    assert_eq!(of(None, Some(r#"{"Content-Type":"a/b"}"#)), "content-type: a/b");
    assert_eq!(of(Some("c/d"), Some(r#"{"Content-Type":"a/b"}"#)), "content-type: c/d");
}

#[test]
fn empty_values_are_treated_as_unset() {
    let (empty, bare) = (Some(String::new()), Event { headers: None, event_type: None, ..event() });
    for headers in ["", "null", " null\n"] {
        let headers = Some(headers.to_owned());
        let mut event = Event { headers, event_type: empty.clone(), content_type: empty.clone(), ..event() };
        unset_empty(&mut event);
        for envelope in
            [EnvelopeFormat::Raw, EnvelopeFormat::CloudeventsBinary, EnvelopeFormat::CloudeventsStructured]
        {
            assert_eq!(
                encode(envelope.clone(), None, "default", &event),
                encode(envelope, None, "default", &bare)
            );
        }
    }
    let mut set = event();
    unset_empty(&mut set);
    assert_eq!((set.event_type, set.headers), (event().event_type, event().headers));
}

#[test]
fn invalid_header_errors_explain_the_fix() {
    let table = [
        ("[]", "JSON object"),
        ("{\"a\": 1}", "values are strings"),
        ("{\"a\": \"b\"} x", "JSON object"),
        ("{", "JSON object"),
        (r#"{"Outbox-Id": "x"}"#, "`outbox-`"),
    ];
    for (headers, expected) in table {
        let event = Event { headers: Some(headers.into()), ..event() };
        let Unsendable(error) = encode(EnvelopeFormat::Raw, None, "q", &event).unwrap_err();
        assert!(error.starts_with("headers: ") && error.contains(expected), "{headers}: {error}");
    }
    let event = Event { headers: Some(r#"{"ce-id": "x"}"#.into()), ..event() };
    assert!(encode(EnvelopeFormat::Raw, None, "q", &event).is_ok());
    assert!(encode(EnvelopeFormat::CloudeventsBinary, None, "q", &event).unwrap_err().0.contains("`ce-`"));
}

#[test]
fn cloudevents_binary_has_the_attributes_as_headers() {
    let event = event();
    let encoded = encode(EnvelopeFormat::CloudeventsBinary, None, "default", &event).unwrap();
    assert_eq!(
        lines(&encoded),
        [
            "ce-specversion: 1.0",
            "ce-id: 01980000-0000-7000-8000-000000000001",
            "ce-source: /Order%20Item",
            "ce-type: OrderCreated",
            "ce-subject: 101",
            "ce-time: 2026-01-02T01:04:05.678Z",
            "ce-outboxseq: 42",
            "content-type: application/json",
            "traceparent: 00-ab-cd-01",
            "tenant: a\"b",
        ]
    );
}

#[test]
fn cloudevents_structured_is_one_document() {
    let document = |payload: Payload, content_type: Option<&str>| {
        let event =
            Event { payload, content_type: content_type.map(Into::into), event_type: None, ..event() };
        let encoded = encode(EnvelopeFormat::CloudeventsStructured, None, "default", &event).unwrap();
        assert_eq!(lines(&encoded)[0], "content-type: application/cloudevents+json");
        String::from_utf8(encoded.body.unwrap().to_vec()).unwrap()
    };
    let json = document(Payload::Json(Bytes::from_static(b"{\"a\": 1.00}")), None);
    assert!(json.ends_with(r#","datacontenttype":"application/json","data":{"a": 1.00}}"#), "{json}");
    assert!(json.contains(r#""type":"Order Item""#) && json.contains(r#""outboxseq":"42""#), "{json}");
    let text = document(Payload::Text(Bytes::from_static(b"a\"b")), None);
    assert!(text.ends_with(r#","datacontenttype":"text/plain","data":"a\"b"}"#), "{text}");
    let binary = document(Payload::Binary(Bytes::from_static(b"\xff")), None);
    assert!(binary.ends_with(r#","data_base64":"/w=="}"#), "{binary}");
    let other = document(Payload::Json(Bytes::from_static(b"1")), Some("text/csv"));
    assert!(other.ends_with(r#","datacontenttype":"text/csv","data_base64":"MQ=="}"#), "{other}");
    let tombstone = document(Payload::Tombstone, None);
    assert!(!tombstone.contains("data"), "{tombstone}");
    for text in [json, text, binary, other, tombstone] {
        serde_json::from_str::<serde_json::Value>(&text).unwrap();
    }
}

fn debezium_headers(id_header: Option<&str>, headers: &str) -> Result<Vec<String>, Unsendable> {
    let event = Event { headers: Some(headers.to_owned()), ..event() };
    let plain = RecordFormat::new(KeyFormat::String, ValueFormat::String);
    let format = RecordFormat { id_header: id_header.map(str::to_owned), ..plain };
    encode(EnvelopeFormat::Debezium(format.into()), None, "default", &event).map(|encoded| lines(&encoded))
}

#[test]
fn debezium_sends_the_id_once_and_only_the_rows_own_headers() {
    let id = event().id;
    let expected = vec![format!("id: {id}"), "Content-Type: a/b".to_owned()];
    assert_eq!(debezium_headers(None, &format!(r#"{{"Content-Type":"a/b","id":"{id}"}}"#)), Ok(expected));
    assert!(debezium_headers(None, r#"{"id":"7"}"#).unwrap_err().0.contains("`id` is reserved"));
}

#[test]
fn debezium_sends_the_value_of_the_id_header_option_if_the_event_has_that_header() {
    let id = event().id;
    assert_eq!(debezium_headers(Some("row"), r#"{"a":"b","row":"7"}"#).unwrap(), ["id: 7", "a: b"]);
    assert_eq!(debezium_headers(Some("id"), r#"{"id":"AB"}"#).unwrap(), ["id: AB"]);
    assert_eq!(debezium_headers(Some("row"), "{}").unwrap(), [format!("id: {id}")]);
}

#[test]
fn every_envelope_names_the_store() {
    let event = Event::bare(1, "1");
    let headers = |envelope| encode(envelope, Some("eu-1"), "q", &event).unwrap().headers;
    let has = |envelope, name: &str, value: &str| headers(envelope).contains(&(name.into(), value.into()));
    for envelope in
        [EnvelopeFormat::Raw, EnvelopeFormat::CloudeventsBinary, EnvelopeFormat::CloudeventsStructured]
    {
        assert!(has(envelope, "outbox-store", "eu-1"));
    }
    assert!(has(EnvelopeFormat::CloudeventsBinary, "ce-source", "//eu-1/Order"));
    assert!(has(EnvelopeFormat::CloudeventsBinary, "ce-outboxstore", "eu-1"));
}
