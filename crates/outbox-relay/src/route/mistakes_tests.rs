//! Tests templates against the built-in sinks. No sink is connected.

use std::sync::Arc;

use outbox_sinks::SinkSpec;
use serde_json::json;

use super::*;

fn sink(kind: &str) -> Arc<dyn InternalSink> {
    outbox_sinks::install_crypto_provider();
    let mut options = match kind {
        "kafka" => json!({ "brokers": "127.0.0.1:1" }),
        "nats" => json!({ "url": "nats://127.0.0.1:1" }),
        "rabbitmq" => json!({ "url": "amqp://127.0.0.1:1" }),
        "http" => json!({ "url": "http://127.0.0.1:1", "allow_private_addresses": true }),
        "null" => json!({}),
        _ => json!({
            "endpoint": "http://127.0.0.1:1", "region": "eu-west-1", "access_key_id": "a", "secret_access_key": "s"
        }),
    };
    options["type"] = kind.into();
    serde_json::from_value::<SinkSpec>(options).unwrap().build(kind).unwrap().into_internal()
}

fn review(kind: &str, source: &str) -> Option<Mistake> {
    DestinationTemplate::parse(source, None).unwrap().review("my queue", &*sink(kind))
}

fn is_event_at_fault(kind: &str, source: &str, aggregate_id: &str) -> bool {
    let (template, sink) = (DestinationTemplate::parse(source, None).unwrap(), sink(kind));
    let event = Event::bare(1, aggregate_id);
    assert!(validate(&*sink, template.render("my queue", &event)).is_err(), "{source} is valid");
    template.is_event_at_fault("my queue", &event, &*sink)
}

#[test]
fn a_template_that_can_never_be_valid_is_a_certain_mistake_and_no_fault_of_the_event() {
    let too_long = format!("{}{{{{ aggregate_type }}}}", "x".repeat(250));
    let no_room_for_id = format!("{}{{{{ id }}}}", "x".repeat(50));
    for (kind, source) in [
        ("kafka", "order events"),
        ("kafka", ""),
        ("kafka", "orders/{{ aggregate_type }}"),
        ("kafka", "{{ queue }}.events"),
        ("kafka", "{{ '' }}"),
        ("kafka", &too_long),
        ("nats", "orders.*"),
        ("nats", "orders..{{ aggregate_type | replace(' ', '_') }}"),
        ("nats", "$JS.{{ aggregate_type }}"),
        ("rabbitmq", "/exchanges/a/b/{{ aggregate_type }}"),
        ("http", "orders\n{{ aggregate_type }}"),
        ("sqs", "arn:aws:sqs:eu-west-1:123456789012:orders"),
        ("sqs", "{{ aggregate_type | lower }}.events"),
        ("sqs", "{{ aggregate_type }}.{{ aggregate_id }}"),
        ("sqs", "{{ aggregate_type ~ '.events' }}"),
        ("sqs", &no_room_for_id),
        ("sqs", "{% if event_type %}{{ event_type }}{% else %}none{% endif %}.events"),
        ("sqs", "{%- if seq > 5 -%} a.b {%- elif seq > 3 %}c.d{% else %}e.f{% endif %}"),
        ("sqs", "https://sqs.us-east-1.amazonaws.com/123456789012/{{ aggregate_type }}"),
        ("sns", "orders"),
        ("sns", "{{ aggregate_type }}-events"),
        ("sns", "arn:aws:sns:us-east-1:123456789012:{{ aggregate_type }}"),
    ] {
        assert!(matches!(review(kind, source), Some(Mistake::Certain(_))), "{kind}: {source}");
        assert!(!is_event_at_fault(kind, source, "1"), "{kind}: {source}");
    }
}

#[test]
fn a_template_that_suits_its_sink_has_no_mistake() {
    for (kind, source) in [
        ("kafka", "{{ aggregate_type | lower }}.events"),
        ("kafka", "{{ queue | replace(' ', '-') }}"),
        ("kafka", "shard-{{ aggregate_id | int % 4 }}"),
        ("nats", "{{ aggregate_type }}.{{ event_type }}"),
        ("rabbitmq", ""),
        ("http", "{% if seq > 5 %}late{% endif %}"),
        ("null", "any text\r"),
        ("sqs", "{{ aggregate_type }}{# no.dots #}-events.fifo"),
        ("sqs", "{{ (aggregate_type ~ '.events') | replace('.', '-') }}"),
        ("sqs", "{% filter replace('.', '-') %}{{ aggregate_type }}.events{% endfilter %}"),
        ("sqs", "orders.{{ 'fifo' if seq else 'fifo' }}"),
        ("sqs", "https://sqs.eu-west-1.amazonaws.com/123456789012/{{ aggregate_type }}"),
        ("sns", "arn:aws:sns:eu-west-1:123456789012:{{ aggregate_type }}"),
    ] {
        assert_eq!(review(kind, source), None, "{kind}: {source}");
    }
}

#[test]
fn a_template_that_is_valid_only_for_some_events_is_a_possible_mistake() {
    for (kind, source) in [
        ("kafka", "{% if aggregate_type == 'Invoice' %}invoices{% endif %}"),
        ("kafka", "{{ {'Invoice': 'invoices'}[aggregate_type] | default('') }}"),
        ("nats", "{{ aggregate_id[10:] }}.events"),
        ("sqs", "{% if seq % 100 == 37 %}valid{% else %}not.valid{% endif %}"),
        ("sqs", "{% if seq % 100 == 37 %}not.valid{% else %}valid{% endif %}"),
        ("sqs", "{% set name = aggregate_type %}{{ name }}.events"),
        ("sns", "{{ event_type }}"),
    ] {
        assert!(matches!(review(kind, source), Some(Mistake::Possible(_))), "{kind}: {source}");
    }
}

#[test]
fn only_a_value_that_the_template_inserts_is_the_fault_of_the_event() {
    for (source, aggregate_id, expected) in [
        ("{{ aggregate_id }}-events", "a b", true),
        ("{{ aggregate_id }}", &"x".repeat(81), true),
        ("{{ event_type }}", "1", true),
        ("{{ aggregate_id }}-{{ event_type | replace('x', 'y') or '.' }}", "a b", true),
        ("shard-{{ aggregate_id | int % 4 }}", "abc", true),
        ("{% if aggregate_type == 'Order' %}{{ aggregate_id }}{% else %}a.b{% endif %}", "a b", true),
        ("{% if aggregate_id == '7' %}a.b{% else %}{{ aggregate_id }}{% endif %}", "7", false),
        (
            "{% if aggregate_id == '7' %}{{ id | no_filter }}{% else %}{{ aggregate_id }}{% endif %}",
            "7",
            false,
        ),
        ("{% if aggregate_id != '7' %}orders{% endif %}", "7", false),
        ("{{ 'a.b' if aggregate_id == '7' else 'orders' }}", "7", false),
        ("{% set name = aggregate_type %}{{ name }}.events", "1", false),
    ] {
        assert_eq!(is_event_at_fault("sqs", source, aggregate_id), expected, "{source}");
    }
}
