use std::collections::BTreeMap;

use outbox_store::Event;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;

fn entry(aggregate_id: &str, destination: &str, payload: &[u8]) -> Result<Entry, Unsendable> {
    let event = Event { aggregate_type: "Order".to_owned(), ..Event::bare(1, aggregate_id) };
    let message = Message { body: Some(payload.to_vec().into()), ..Message::to(&event, destination, &[]) };
    Entry::new(&message, 1024)
}

#[test]
fn only_fifo_destinations_get_a_group_and_unusable_keys_are_hashed() {
    let group = |id: &str, destination| entry(id, destination, b"1").unwrap().group_id;
    assert_eq!(group("101", "orders"), None);
    assert_eq!(group("101", "orders.fifo").as_deref(), Some("Order/101"));
    assert_eq!(group(&"x".repeat(122), "orders.fifo").unwrap().len(), 128);
    for id in ["1 2", "ä", &"x".repeat(123)] {
        assert_eq!(group(id, "orders.fifo"), Some(hex::encode(Sha256::digest(format!("Order/{id}")))));
    }
}

#[test]
fn the_deduplication_id_starts_with_the_name_of_the_store() {
    let event = Event::bare(1, "1");
    let message = Message::to(&event, "orders.fifo", &[("outbox-store", "eu-1")]);
    assert_eq!(Entry::new(&message, 1024).unwrap().deduplication_id, Some(format!("eu-1:{}", event.id)));
}

#[test]
fn the_size_is_checked_after_encoding() {
    assert_eq!(entry("1", "orders", &[b'x'; 1024]).unwrap().size(), 1024);
    let error = entry("1", "orders", &[0; 768]).unwrap_err();
    assert!(error.contains("1051 bytes including attributes and base64"), "{error}");
}

#[test]
fn bodies_that_are_not_xml_text_are_encoded() {
    assert_eq!(body(Some("\t\r\nä😀".as_bytes())), ("\t\r\nä😀".to_owned(), None));
    assert_eq!(body(Some(b"")), ("null".to_owned(), Some("empty")));
    assert_eq!(body(None), ("null".to_owned(), Some("tombstone")));
    for bytes in [b"\x1f".as_slice(), b"\xff", "\u{fffe}".as_bytes()] {
        assert_eq!(body(Some(bytes)), (STANDARD.encode(bytes), Some("base64")));
    }
}

#[test]
fn the_relays_minor_headers_are_packed_before_the_applications() {
    let names = [
        "outbox-id",
        "outbox-seq",
        "outbox-queue",
        "outbox-aggregate-type",
        "outbox-aggregate-id",
        "outbox-event-type",
        "outbox-created-at",
        "content-type",
        "a",
        "b",
        "traceparent",
    ];
    assert!(attributes(names[..10].iter().map(|name| (*name, "1"))).iter().all(|(_, value)| value == "1"));
    let packed = attributes(names.iter().map(|name| (*name, "1"))).pop().unwrap();
    assert_eq!(
        packed,
        (PACKED_HEADERS.into(), r#"{"outbox-aggregate-id":"1","outbox-created-at":"1"}"#.into())
    );
}

#[test]
fn random_headers_become_valid_attributes_and_none_is_lost() {
    let mut rng = StdRng::seed_from_u64(1);
    let text = |rng: &mut StdRng, parts: &[&str]| -> String {
        (0..rng.random_range(0..4)).map(|_| *parts.choose(rng).unwrap()).collect()
    };
    for _ in 0..2000 {
        let headers: BTreeMap<String, String> = (0..rng.random_range(0..25))
            .map(|_| {
                let name = text(&mut rng, &["a", "B", "-", "7", "_", ".", "aWs.", "!"]);
                (name, text(&mut rng, &["a", "b", "ä", " ", "\"", "\n", "\u{7f}", "😀"]))
            })
            .collect();
        let attributes = attributes(headers.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        assert!(attributes.len() <= 10);
        for (name, value) in &attributes {
            let padded = format!(".{name}.");
            assert!(!padded.contains("..") && !padded.contains('!') && !name.starts_with("aWs."), "{name:?}");
            assert!(!value.trim().is_empty() && !value.contains(['\n', '\u{7f}', '😀']), "{value:?}");
        }
        let mut found: BTreeMap<String, String> = attributes.into_iter().collect();
        if let Some(packed) = found.remove(PACKED_HEADERS) {
            found.append(&mut serde_json::from_str(&packed).unwrap());
        }
        assert_eq!(found, headers);
    }
}
