use bytes::Bytes;
use outbox_store::Event;
use outbox_store::sources::placeholder_error;

use super::*;

const GENERATED_ID: &str = "018bcfe5-687b-701e-aba9-bc2a3f2cfb4e";
const OWN_ID: &str = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";

fn bytes(text: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    Some(text.as_ref().to_vec())
}

fn body(headers: &str, payload: &[u8]) -> Option<Body> {
    Some(Body { headers: bytes(headers), payload: Some(Bytes::copy_from_slice(payload)), ..Body::default() })
}

fn row(change: impl FnOnce(&mut SourceRow)) -> SourceRow {
    let mut row =
        SourceRow { aggregate_type: bytes("Order"), aggregate_id: bytes("1"), ..SourceRow::default() };
    (row.key, row.body) = (RowKey { seq: 7, inserted_us: 1_700_000_000_123_456 }, body("", b"{}"));
    change(&mut row);
    row
}

#[test]
fn the_derivations_of_ids_do_not_change() {
    let keyed = row(|row| row.idempotency_key = bytes("invoice:123:send-email"));
    for (row, id) in [
        (row(|_| {}), GENERATED_ID),
        (row(|row| (row.id, row.idempotency_key) = (bytes(""), bytes(""))), GENERATED_ID),
        (row(|row| row.id = bytes(OWN_ID.to_uppercase())), OWN_ID),
        (row(|row| row.id = bytes(OWN_ID.replace('-', ""))), OWN_ID),
        (
            SourceRow { id_offset: 79_241_958_785_662, ..keyed.clone() },
            "16eaf48c-094e-86b1-943e-00000000000a",
        ),
        (row(|row| (row.id, row.id_offset) = (bytes(OWN_ID), 1)), OWN_ID),
        (keyed, "16eaf48c-094e-86b1-943e-b7ee0b31fd8c"),
    ] {
        assert_eq!(to_event("", &row).id.to_string(), id);
    }
}

#[test]
fn the_derivations_of_a_tenants_ids_do_not_change() {
    for (row, id) in [
        (row(|_| {}), "018bcfe5-687b-7003-94bc-06620a7e10ab"),
        (row(|row| row.id = bytes(OWN_ID.to_uppercase())), "0198f0c2-7e1a-8a7b-9d7a-6c86eb7e1dfc"),
        (
            row(|row| row.idempotency_key = bytes("invoice:123:send-email")),
            "16eaf48c-094e-8206-b6fc-cda759140e4a",
        ),
    ] {
        assert_eq!(to_event("acme", &row).id.to_string(), id);
    }
}

#[test]
fn a_tenants_name_is_in_its_keys_headers_and_placeholders() {
    let key = "k".repeat(MAX_AGGREGATE_ID_BYTES);
    let forged =
        row(|row| (row.aggregate_id, row.body) = (bytes(&key), body(r#"{"X-Outbox-Source": "other"}"#, b"")));
    let event = to_event("acme", &forged);
    assert_eq!(event.aggregate_id, format!("acme/{key}"));
    assert_eq!(event.headers, r#"{"x-outbox-original-seq":"7","x-outbox-source":"acme"}"#);

    let invalid = row(|row| row.aggregate_id = bytes(""));
    assert!(to_event("acme", &invalid).headers.starts_with("\"source row 7 of acme: aggregate_id: "));
    let keys = placeholders("acme", &forged, "rejected").map(|event| event.aggregate_id);
    assert!(keys.iter().all(|key| key.starts_with("acme/")), "{keys:?}");
}

#[test]
fn a_typed_payload_keeps_its_type() {
    let [json, text] = ["{}", "{"].map(Bytes::from);
    for (payload_type, expected, content_type) in [
        (PayloadType::Text, Payload::Json(json.clone()), None),
        (PayloadType::Text, Payload::Text(text), Some("text/plain")),
        (PayloadType::Binary, Payload::Binary(json), None),
    ] {
        let body = Body { headers: None, payload: expected.bytes().cloned(), payload_type };
        let event = to_event("", &row(|row| row.body = Some(body)));
        assert_eq!((event.payload, event.content_type.as_deref()), (expected, content_type));
    }
}

#[test]
fn an_untyped_payload_is_binary_if_its_content_type_is_not_json() {
    for (content_type, is_json) in [("", true), ("application/ld+json", true), ("image/png", false)] {
        let converted = to_event("", &row(|row| row.content_type = bytes(content_type))).payload;
        assert_eq!(matches!(converted, Payload::Json(_)), is_json, "{content_type}");
    }
}

#[test]
fn a_payload_is_json_only_if_it_parses() {
    for (payload, is_json) in
        [(&b" {\"b\":1, \"b\":1e999} "[..], true), (b"{not json", false), (b"\"\xff\"", false), (b"", false)]
    {
        let converted = to_event("", &row(|row| row.body = body("", payload))).payload;
        assert_eq!(
            (&converted.bytes().unwrap()[..], matches!(converted, Payload::Json(_))),
            (payload, is_json)
        );
    }
    assert_eq!(to_event("", &row(|row| row.body = Some(Body::default()))).payload, Payload::Tombstone);
}

#[test]
fn the_header_with_the_seq_replaces_the_applications() {
    let event =
        to_event("", &row(|row| row.body = body(r#"{"a": "1", "X-Outbox-Original-Seq": "99"}"#, b"")));
    assert_eq!(event.headers, r#"{"a":"1","x-outbox-original-seq":"7"}"#);
}

#[test]
fn only_the_header_of_unset_fields_may_exceed_the_limit_of_a_value() {
    for (name, is_valid) in [("x-outbox-unset", true), ("x-other", false)] {
        let headers = serde_json::json!({ name: "v".repeat(1 << 20) }).to_string();
        let event = to_event("", &row(|row| row.body = body(&headers, b"")));
        assert_eq!(event.headers.len() > 1 << 20, is_valid, "{name}");
    }
}

#[test]
fn a_delay_counts_from_the_insert() {
    for (kind, delay, expected) in
        [("Order", 10, Some(6)), ("Order", 3, None), ("Order", -5, None), (UNIQUE_JOB_TYPE, 0, Some(0))]
    {
        let row = row(|row| {
            (row.aggregate_type, row.delay_seconds, row.age) =
                (bytes(kind), Some(delay), Duration::from_secs(4));
        });
        assert_eq!(to_event("", &row).due_in, expected.map(Duration::from_secs), "{kind} {delay}");
    }
}

#[test]
fn an_invalid_row_becomes_a_storable_placeholder_that_names_the_column() {
    let many_headers: BTreeMap<_, _> = (0..=MAX_HEADERS).map(|number| (number, "")).collect();
    for (column, row) in [
        ("payload", row(|row| (row.payload_bytes, row.body) = (MAX_PAYLOAD_BYTES + 1, None))),
        ("headers", row(|row| (row.header_bytes, row.body) = (MAX_HEADERS_BYTES + 1, None))),
        ("headers", row(|row| row.body = body("{", b""))),
        ("headers", row(|row| row.body = body(r#"{"a": 1}"#, b""))),
        ("headers", row(|row| row.body = body(r#"{"outbox-id": "1"}"#, b""))),
        ("headers", row(|row| row.body = body(r#"{"a": "\u0000"}"#, b""))),
        ("headers", row(|row| row.body = body(&serde_json::json!(many_headers).to_string(), b""))),
        ("id", row(|row| row.id = bytes("17"))),
        ("id", row(|row| row.id = bytes(Uuid::nil().to_string()))),
        ("id", row(|row| (row.id, row.idempotency_key) = (bytes(OWN_ID), bytes("k")))),
        ("idempotency_key", row(|row| row.idempotency_key = bytes("k".repeat(1025)))),
        ("queue", row(|row| row.queue = bytes("ü".repeat(129)))),
        ("aggregate_type", row(|row| row.aggregate_type = bytes(""))),
        ("aggregate_id", row(|row| row.aggregate_id = bytes("a\0b"))),
        ("aggregate_id", row(|row| row.aggregate_id = bytes(b"\xed\xa0\x80"))),
        ("event_type", row(|row| row.event_type = bytes("a\nb"))),
        ("content_type", row(|row| row.content_type = bytes("x".repeat(256)))),
        ("destination", row(|row| row.destination = bytes("x".repeat(1025)))),
        ("priority", row(|row| row.priority = Some(1 << 15))),
        ("max_retries", row(|row| row.max_retries = Some(-1))),
        ("delay_seconds", row(|row| row.delay_seconds = Some(i64::MAX))),
        ("available_at", row(|row| row.available_at_ms = Some(i64::MAX))),
        ("inserted_us", row(|row| row.key.inserted_us = i64::MIN)),
    ] {
        let event = to_event("", &row);
        let error = placeholder_error(&Event { headers: Some(event.headers.clone()), ..Event::bare(1, "") });
        assert!(
            error.as_ref().is_some_and(|error| error.starts_with(&format!("source row 7: {column}: "))),
            "{column}: {error:?}"
        );
        assert_eq!((event.row, event.id), (row.key, generated_id("", row.key)), "{column}");
        assert_eq!((&event.payload, &event.event_type), (&Payload::Tombstone, &None), "{column}");
        assert_eq!(check_limits(&event, None, &BTreeMap::new()), Ok(()), "{column}");
    }
}
