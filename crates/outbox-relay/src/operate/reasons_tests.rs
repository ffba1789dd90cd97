//! Tests the diagnosis rules. Also checks that the troubleshooting guide covers every reason code and alert.

use std::collections::BTreeMap;

use outbox_store::{QueueAlarm, RelayHeartbeat};
use time::OffsetDateTime;
use uuid::Uuid;

use super::*;
use crate::operate::view::Configured;
use crate::status_report::{QueueReport, RelayReport, SinkReport};

fn queue(name: &str, pending: u64, age: u64) -> QueueStats {
    let oldest_pending_age = (age > 0).then(|| Duration::from_secs(age));
    QueueStats { queue: name.to_owned(), pending, oldest_pending_age, ..QueueStats::default() }
}

/// Returns a relay that delivers the queue `orders` to the sink `kafka`.
fn relay(silent_for: u64, error: Option<&str>) -> RelayView {
    let now = OffsetDateTime::now_utc();
    let mut heartbeat = RelayHeartbeat::new("relay-1".to_owned(), "host".to_owned(), now);
    (heartbeat.version, heartbeat.silent_for) = (Some("1".to_owned()), Duration::from_secs(silent_for));
    let mut report = RelayReport::default();
    report
        .queues
        .insert("orders".to_owned(), QueueReport { sink: "kafka".to_owned(), ..QueueReport::default() });
    let error = error.map(str::to_owned);
    report.sinks.insert("kafka".to_owned(), SinkReport { error, since: Some(now), ..SinkReport::default() });
    RelayView { heartbeat, report }
}

fn view(queues: Vec<QueueStats>, relays: Vec<RelayView>) -> View {
    View {
        now: OffsetDateTime::now_utc(),
        queues,
        relays,
        alarms: Vec::new(),
        blocked: Vec::new(),
        sessions: Vec::new(),
        is_locked: false,
        configured: Configured { queues: vec!["orders".to_owned()], sweep_interval: Duration::from_secs(5) },
        pauses: BTreeMap::new(),
    }
}

fn codes(view: &View) -> Vec<&'static str> {
    reasons(view).iter().map(|reason| reason.code).collect()
}

#[test]
fn healthy_queues_report_no_problems() {
    assert_eq!(codes(&view(vec![queue("orders", 5, 1)], vec![relay(3, None)])), [""; 0]);
    assert_eq!(codes(&view(vec![queue("orders", 5, 1)], vec![])), [""; 0], "a relay may still be starting");
    assert_eq!(
        codes(&view(vec![queue("orders", 0, 0)], vec![relay(900, None)])),
        [""; 0],
        "a missing relay is not reported for an empty queue"
    );
}

#[test]
fn each_problem_is_reported_with_the_expected_code() {
    let mut held = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    let mut alarm = QueueAlarm::of("orders");
    (alarm.snoozed, alarm.reason, alarm.expired_claims) = (2, Some("no topic x".to_owned()), 1);
    held.alarms = vec![alarm];
    let mut paused = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    paused.queues[0].paused = true;
    let mut failed = view(vec![queue("orders", 0, 0)], vec![relay(3, None)]);
    failed.queues[0].failed = 7;
    let mut stalled = view(vec![], vec![relay(3, None)]);
    stalled.relays[0].report.stalled = vec!["queue orders".to_owned()];
    let mut locked = view(vec![], vec![]);
    locked.is_locked = true;
    let mut open = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    open.sessions = vec![Session::new(7, Duration::from_secs(90))];
    let mut retried = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    let mut key = BlockedKey::new("orders".to_owned(), ("Order".to_owned(), "1".to_owned()), RETRY_THRESHOLD);
    key.head = Some((Uuid::now_v7(), None, EventState::Waiting));
    retried.blocked = vec![key.clone()];
    let mut retried_lately = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    key.held_for = BACKLOG_THRESHOLD;
    retried_lately.blocked = vec![key];
    let partly = view(vec![queue("orders", 5, 1)], vec![relay(3, None), relay(3, Some("no route"))]);
    let mut old = view(vec![queue("orders", 5, 40)], vec![relay(3, None)]);
    (old.relays[0].heartbeat.version, old.relays[0].report) = (None, RelayReport::default());
    for (view, expected) in [
        (view(vec![queue("orders", 5, 100)], vec![]), &["no-relay"][..]),
        (view(vec![queue("orders", 5, 100)], vec![relay(60, None)]), &["no-relay"]),
        (view(vec![queue("orders", 5, 100)], vec![relay(3, Some("401 Unauthorized"))]), &["sink-down"]),
        (view(vec![queue("orders", 5, 100)], vec![relay(3, None)]), &["behind"]),
        (view(vec![queue("ordres", 5, 0)], vec![relay(3, None)]), &["unknown-queue"]),
        (view(vec![queue("webhooks", 5, 0)], vec![relay(3, None)]), &["unserved"]),
        (held, &["destination", "expired-claims"]),
        (paused, &["paused"]),
        (failed, &["failed"]),
        (stalled, &["stalled"]),
        (locked, &["slow-database"]),
        (open, &["open-transaction"]),
        (retried, &["retried-key"]),
        (retried_lately, &[]),
        (partly, &["sink-partly-down"]),
        (old, &[]),
    ] {
        assert_eq!(codes(&view), expected, "{view:?}");
    }
}

#[test]
fn only_similar_queue_names_are_suggested() {
    let served = ["orders", "orders-us", "shipments", "mailing"];
    for (name, expected) in [
        ("ordres", Some("orders")),
        ("order", Some("orders")),
        ("shimpents", Some("shipments")),
        ("orders-eu", None),
        ("payments", None),
        ("billing", None),
        ("users", None),
    ] {
        assert_eq!(similar_queue(name, &served), expected, "{name}");
    }
}

#[test]
fn reasons_are_sorted_by_severity_and_suggest_commands() {
    let mut view = view(
        vec![queue("orders", 5, 100), queue("ordres", 7, 100)],
        vec![relay(3, Some("connection refused"))],
    );
    let id = Uuid::now_v7();
    let mut key =
        BlockedKey::new("orders".to_owned(), ("Invoice".to_owned(), "7".to_owned()), BACKLOG_THRESHOLD);
    (key.head, key.waiting) = (Some((id, Some("InvoiceIssued".to_owned()), EventState::Failed)), 6);
    view.blocked = vec![key];
    let found = reasons(&view);
    let commands: Vec<_> = found.iter().map(|reason| reason.command.clone().unwrap_or_default()).collect();
    let retry = format!("outbox failed retry --id {id}");
    assert_eq!(commands, ["outbox check", "outbox move --queue ordres --to orders", &retry]);
    assert!(found[2].title.contains("Invoice/7: 6 events are waiting"), "{found:?}");
}

#[track_caller]
fn assert_documented(names: &[&str]) {
    let guide = include_str!("../../../../docs/troubleshooting.md");
    assert!(!names.is_empty(), "found no names to check");
    for name in names {
        assert!(
            guide.lines().any(|line| line.starts_with("### ") && line.contains(&format!("`{name}`"))),
            "docs/troubleshooting.md has no section for `{name}`"
        );
    }
}

/// Reads the reason codes from the source of `reasons.rs`, so that there is no separate list to keep up to
/// date.
#[test]
fn every_reason_code_has_a_troubleshooting_section() {
    let calls = include_str!("reasons.rs").split("Reason::new(").skip(1);
    let codes: Vec<&str> = calls
        .map(|call| call.trim_start().strip_prefix('"').expect("a reason code must be a string literal"))
        .map(|literal| literal.split_once('"').unwrap().0)
        .collect();
    assert_documented(&codes);
}

#[test]
fn every_alert_has_a_troubleshooting_section() {
    let rules = include_str!("../../../../deploy/prometheus/rules.yaml");
    let alerts: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert_documented(&alerts);
}

#[test]
fn the_summary_of_blocked_keys_has_the_total_and_an_error() {
    let mut view = view(vec![queue("orders", 0, 0)], vec![relay(3, None)]);
    let mut key = BlockedKey::new("orders".to_owned(), ("Order".to_owned(), "1".to_owned()), Duration::ZERO);
    (key.head, key.reason) = (Some((Uuid::now_v7(), None, EventState::Failed)), Some("HTTP 413".to_owned()));
    view.blocked = vec![key; MAX_BLOCKED_KEYS as usize];
    view.queues[0].blocked_keys = 300;
    assert_eq!(
        reasons(&view)[MAX_LISTED_KEYS].paragraph(),
        "At least 95 more keys blocked by failed events. In total, 300 keys are blocked. Example error: HTTP 413."
    );
}

#[test]
fn severities_keep_their_released_json_values() {
    let severities = [Severity::Stopped, Severity::NeedsAttention, Severity::Notice];
    assert_eq!(serde_json::to_string(&severities).unwrap(), r#"["stopped","needs-you","can-wait"]"#);
}

#[test]
fn a_session_is_described_with_or_without_an_application_name() {
    let mut session = Session::new(7, Duration::from_secs(90));
    session.user = "app".to_owned();
    assert_eq!(describe_session(&session), "pid 7 (user app)");
    session.application = "psql".to_owned();
    assert_eq!(describe_session(&session), "pid 7 (psql, user app)");
}
