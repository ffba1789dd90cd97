//! Tests the diagnosis rules. Also checks that the troubleshooting guide covers every reason code and alert.

use std::collections::BTreeMap;

use outbox_store::{BusyWorker, JobQueueStats, QueueAlarm, RelayHeartbeat};
use time::OffsetDateTime;
use uuid::Uuid;

use super::*;
use crate::operate::view::Configured;
use crate::status_report::{JobsReport, RelayReport};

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
    report.queues.entry("orders".to_owned()).or_default().sink = "kafka".to_owned();
    let sink = report.sinks.entry("kafka".to_owned()).or_default();
    (sink.error, sink.since) = (error.map(str::to_owned), Some(now));
    RelayView { heartbeat, report }
}

fn view(queues: Vec<QueueStats>, relays: Vec<RelayView>) -> View {
    View {
        now: OffsetDateTime::now_utc(),
        queues,
        jobs: BTreeMap::new(),
        relays,
        alarms: Vec::new(),
        blocked: Vec::new(),
        sessions: Vec::new(),
        is_locked: false,
        configured: Configured {
            queues: vec!["orders".to_owned()],
            job_queues: Vec::new(),
            sweep_interval: Duration::from_secs(5),
        },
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
fn an_authentication_failure_is_recognised_by_its_kind_or_by_the_text_of_an_older_relay() {
    for (kind, error, expected) in [
        (Some("authentication"), "wrong password", true),
        (Some("access"), "HTTP 407", true),
        (Some("sink"), "noauth.example.com: connection refused", false),
        (Some("from-a-later-version"), "HTTP 401", false),
        (None, "WRONGPASS invalid username-password pair", true),
        (None, "connection refused", false),
    ] {
        let mut relay = relay(3, Some(error));
        relay.report.sinks.get_mut("kafka").unwrap().error_kind = kind.map(str::to_owned);
        let title = &reasons(&view(vec![queue("orders", 5, 100)], vec![relay]))[0].title;
        assert_eq!(title.contains("authentication to sink"), expected, "{kind:?}, {error}: {title}");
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

/// Returns an `outbox work` process for the queue `orders`.
fn worker(silent_for: u64) -> RelayView {
    let mut report = RelayReport::default();
    report.is_worker = true;
    report.queues.entry("orders".to_owned()).or_default().jobs = Some(JobsReport::default());
    let mut heartbeat = relay(silent_for, None).heartbeat;
    heartbeat.relay = "worker-1".to_owned();
    RelayView { heartbeat, report }
}

/// Returns a snapshot in which `orders` is a job queue with old waiting jobs, and nothing is configured.
fn job_view(processes: Vec<RelayView>, change: impl FnOnce(&mut JobQueueStats)) -> View {
    let mut view = view(vec![queue("orders", 5, 900)], processes);
    view.configured.queues.clear();
    let mut stats = JobQueueStats::default();
    stats.queue = "orders".to_owned();
    change(&mut stats);
    view.jobs.insert("orders".to_owned(), JobQueueView::new(stats, &view.relays, view.now));
    view
}

fn make_overdue(stats: &mut JobQueueStats) {
    stats.due_for = Some(Duration::from_secs(30));
}

#[test]
fn each_job_problem_is_reported_with_the_expected_code() {
    let running = |minutes| {
        job_view(vec![worker(3)], |stats| {
            stats.longest_run = Some((Uuid::nil(), Duration::from_mins(minutes)));
        })
    };
    let mut paused = job_view(vec![], make_overdue);
    paused.queues[0].paused = true;
    let mut expired = job_view(vec![], |_| {});
    expired.alarms = vec![QueueAlarm::of("orders")];
    expired.alarms[0].expired_claims = 1;
    let mut idle = job_view(vec![worker(3)], make_overdue);
    idle.sessions = vec![Session::new(7, Duration::from_secs(90))];
    let mut busy = job_view(vec![], |stats| {
        make_overdue(stats);
        (stats.running, stats.workers) = (1, vec![BusyWorker::default()]);
    });
    busy.sessions = idle.sessions.clone();
    let mut misspelt = job_view(vec![], |_| {});
    misspelt.queues.push(queue("ordres", 1, 1));
    misspelt.jobs.insert("ordres".to_owned(), JobQueueView::unstored("ordres", None));
    let crashed = job_view(vec![worker(60)], |stats| {
        make_overdue(stats);
        stats.workers = vec![BusyWorker::default()];
        stats.workers[0].relay = "worker-1".to_owned();
    });
    for (view, expected) in [
        (crashed, &["no-worker"][..]),
        (job_view(vec![], make_overdue), &["no-worker"]),
        (job_view(vec![], |stats| stats.due_for = Some(Duration::from_secs(29))), &[]),
        (job_view(vec![worker(3)], make_overdue), &["workers-idle"]),
        (job_view(vec![worker(3), relay(3, None)], |_| {}), &["mixed-consumers"]),
        (job_view(vec![worker(3), relay(60, None)], |_| {}), &[]),
        (job_view(vec![], |stats| stats.last_attempt = 1), &["last-attempt"]),
        (job_view(vec![], |stats| stats.priority_ignored = 1), &["priority-ignored"]),
        (running(59), &[]),
        (running(60), &["long-running"]),
        (paused, &["paused"]),
        (expired, &["expired-claims"]),
        (idle, &["open-transaction"]),
        (busy, &["workers-busy"]),
        (misspelt, &["unknown-queue"]),
    ] {
        assert_eq!(codes(&view), expected, "{view:?}");
        for reason in reasons(&view).iter().filter(|reason| reason.code != "mixed-consumers") {
            let text = reason.paragraph().to_lowercase();
            assert!(!text.contains("relay") && !text.contains("sink"), "{text}");
        }
    }
}

#[test]
fn a_missing_worker_is_explained_by_the_last_process() {
    let mut exited = worker(40);
    exited.heartbeat.has_stopped = true;
    let (mut api, mut lost_api) = (worker(3), worker(60));
    (api.report.is_worker, lost_api.report.is_worker) = (false, false);
    for (process, expected) in [
        (exited, "exited normally 40 s ago"),
        (worker(60), "no heartbeat for 1 min"),
        (api, "no worker has asked it"),
        (lost_api, "was last seen 1 min ago"),
    ] {
        let found = reasons(&job_view(vec![worker(900), process], make_overdue));
        assert!(found[0].text.contains(expected), "{found:?}");
        assert_eq!(found[0].command.as_deref(), Some("outbox work orders -- COMMAND"));
    }
}

#[test]
fn only_a_failing_job_is_reported_for_holding_its_key() {
    for (state, reason, expected) in [
        (EventState::Waiting, "exit status 1", &["retried-key"][..]),
        (EventState::Failed, "exit status 1", &["blocked-key"]),
        (EventState::InFlight, "exit status 1", &[]),
        (EventState::Waiting, "no answer yet", &[]),
        (EventState::Waiting, outbox_store::jobs::SNOOZED, &[]),
    ] {
        let mut view = job_view(vec![worker(3)], |_| {});
        let mut key =
            BlockedKey::new("orders".to_owned(), ("User".to_owned(), "1".to_owned()), RETRY_THRESHOLD);
        (key.head, key.reason) = (Some((Uuid::nil(), None, state)), Some(reason.to_owned()));
        view.blocked = vec![key];
        assert_eq!(codes(&view), expected, "{state:?}, {reason}");
    }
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

/// Reads the reason codes from the source, so that there is no separate list to keep up to date.
#[test]
fn every_reason_code_has_a_troubleshooting_section() {
    let calls =
        concat!(include_str!("reasons.rs"), include_str!("job_reasons.rs")).split("Reason::new(").skip(1);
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
