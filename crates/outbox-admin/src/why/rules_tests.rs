//! Tests the diagnosis rules. Also checks that the troubleshooting guide covers every reason code and alert.

#[path = "rules_endpoint_tests.rs"]
mod endpoints;

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_runtime::stalls::{Stall, Symptom};
use outbox_runtime::status::{DatabaseErrorReport, EndpointSummary, JobsReport, RelayReport, SinkReport};
use outbox_store::routing::EndpointHealth;
use outbox_store::stored_error::{PROXY_IS_DOWN, SINK_IS_DOWN, SNOOZED};
use outbox_store::{
    Action, ActionState, BlockedKey, BusyWorker, EventState, Hold, JobQueueStats, OpenClaims, OutstandingRow,
    PostponedEvents, RelayHeartbeat, RowLock, Session,
};
use time::OffsetDateTime;
use uuid::Uuid;

use super::*;
use crate::status::view::Configured;
use crate::why::endpoint::{counts_json, status_notes};
use crate::why::lock::describe_session;
use crate::why::reason::merge_repeated;
use crate::why::relay::similar_queue;
use crate::why::retry::RETRY_THRESHOLD;
use crate::why::verdict::{QueueState, Verdict};
use outbox_runtime::status::RelayView;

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
    let configured = Configured {
        policies: Vec::new(),
        endpoint_feeds: Vec::new(),
        source: None,
        queues: vec!["orders".to_owned()],
        job_queues: Vec::new(),
        destinations: BTreeMap::new(),
        schedules: BTreeMap::new(),
        sweep_interval: Duration::from_secs(5),
    };
    View { queues, relays, ..View::empty(configured) }
}

/// Returns a relay that has recently delivered events.
fn busy_relay(silent_for: u64) -> RelayView {
    let mut relay = relay(silent_for, None);
    relay.report.queues.get_mut("orders").unwrap().record(1, 500, 0, None);
    relay
}

fn postponed(error: &str, events: u64, is_snoozed: bool) -> PostponedEvents {
    PostponedEvents {
        queue: "orders".to_owned(),
        error: error.to_owned(),
        events,
        is_snoozed,
        attempts: u32::from(!is_snoozed),
        ..PostponedEvents::default()
    }
}

fn claims(overdue: u64) -> OpenClaims {
    OpenClaims {
        queue: "orders".to_owned(),
        relay: "relay-1".to_owned(),
        events: 5,
        overdue,
        ..OpenClaims::default()
    }
}

fn row_lock() -> RowLock {
    let mut lock = RowLock::new("orders".to_owned(), Session::new(7, Duration::from_secs(90)));
    lock.events = Some(1);
    lock
}

/// Returns a key with two events behind its blocking event.
fn blocked_key(id: u64, state: EventState, error: &str) -> BlockedKey {
    let mut key = BlockedKey::new("orders".to_owned(), ("Order".to_owned(), id.to_string()), Duration::ZERO);
    (key.head, key.reason, key.waiting) = (Some((Uuid::now_v7(), None, state)), Some(error.to_owned()), 2);
    key
}

fn verdict(view: &View) -> Verdict {
    Verdict::of(view, &reasons(view), None)
}

fn states(view: &View) -> Vec<&'static str> {
    view.queues.iter().map(|queue| QueueState::of(view, &reasons(view), queue).label()).collect()
}

/// Returns the codes as `outbox why --format json` prints them.
fn codes(view: &View) -> Vec<String> {
    let name = |reason: &Reason| serde_json::json!(reason.code).as_str().unwrap().to_owned();
    reasons(view).iter().map(name).collect()
}

#[test]
fn a_queue_is_healthy_only_if_a_live_relay_makes_progress_or_has_nothing_to_do() {
    let mut sending = view(vec![queue("orders", 5, 20)], vec![relay(3, None)]);
    sending.queues[0].processing = 1;
    for view in [
        sending,
        view(vec![queue("orders", 0, 0)], vec![relay(20, None)]),
        view(vec![queue("orders", 5, 1)], vec![relay(3, None)]),
        view(vec![queue("orders", 5000, 29)], vec![busy_relay(3)]),
    ] {
        assert_eq!((codes(&view), verdict(&view)), (vec![], Verdict::Healthy), "{view:?}");
    }
    let idle = view(vec![queue("orders", 0, 0)], vec![]);
    assert_eq!(
        (verdict(&idle), states(&idle)),
        (Verdict::NoRelay(vec!["orders".to_owned()]), vec!["no relay"])
    );
    for (waiting, age, relays, expected) in [
        (5, 1, vec![], (ReasonCode::NoRelay, Severity::Notice)),
        (5, 4, vec![busy_relay(6)], (ReasonCode::NoProgress, Severity::Notice)),
        (5, 4, vec![busy_relay(15)], (ReasonCode::NoRelay, Severity::Stopped)),
        (0, 0, vec![busy_relay(30)], (ReasonCode::NoRelay, Severity::Stopped)),
    ] {
        let view = view(vec![queue("orders", waiting, age)], relays);
        let found: Vec<_> = reasons(&view).iter().map(|reason| (reason.code, reason.severity)).collect();
        assert_eq!(found, [expected], "{view:?}");
        assert_eq!(
            matches!(verdict(&view), Verdict::Problems { .. }),
            expected.1 == Severity::Stopped,
            "{view:?}"
        );
    }
}

#[test]
fn each_problem_is_reported_with_the_expected_code() {
    let mut held = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    (held.postponed, held.claims) = (vec![postponed("no topic x", 2, true)], vec![claims(1)]);
    let mut frozen = view(vec![queue("orders", 0, 0)], vec![relay(45, None), relay(3, None)]);
    (frozen.claims, frozen.relays[1].heartbeat.relay) = (vec![claims(0)], "relay-2".to_owned());
    let mut paused = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    paused.queues[0].paused = true;
    let mut failed = view(vec![queue("orders", 0, 0)], vec![relay(3, None)]);
    failed.queues[0].failed = 7;
    let mut stalled = view(vec![], vec![relay(3, None)]);
    stalled.relays[0].report.stalled = vec!["queue orders".to_owned()];
    let mut locked = view(vec![], vec![]);
    locked.is_locked = true;
    let mut innocent = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    innocent.sessions = vec![Session::new(7, Duration::from_secs(90))];
    let mut open = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    open.row_locks = vec![row_lock()];
    let mut no_standby = view(vec![queue("orders", 5, 100)], vec![]);
    (no_standby.missing_standby, no_standby.row_locks) = (Some("replica".to_owned()), vec![row_lock()]);
    let mut retried = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    retried.blocked = vec![blocked_key(1, EventState::Waiting, "HTTP 409")];
    retried.blocked[0].held_for = RETRY_THRESHOLD;
    let mut sqlite_lock = view(vec![queue("orders", 5, 100)], vec![relay(50, None)]);
    sqlite_lock.sessions = vec![Session::new(0, Duration::ZERO)];
    sqlite_lock.sessions[0].locks_table = true;
    let mut rejected = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
    let mut error = DatabaseErrorReport::default();
    (error.operation, error.queue) = ("claiming".to_owned(), Some("orders".to_owned()));
    rejected.relays[0].report.database_errors = vec![error];
    let with_cancel = |state, held: &str| {
        let mut view = view(vec![queue("orders", 5, 100)], vec![relay(3, None)]);
        let mut action = Action::new(1, view.now, "alice".to_owned(), "cancel".to_owned(), String::new());
        view.holds.extend((!held.is_empty()).then(|| Hold {
            queue: held.to_owned(),
            action: 1,
            is_running: true,
        }));
        action.state = state;
        view.unfinished = vec![action];
        view
    };
    let partly = view(vec![queue("orders", 5, 1)], vec![relay(3, None), relay(3, Some("no route"))]);
    let mut old = view(vec![queue("orders", 5, 20)], vec![relay(3, None)]);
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
        (no_standby, &["missing-standby"]),
        (open, &["open-transaction"]),
        (retried, &["retried-key"]),
        (innocent, &["behind"]),
        (frozen, &["unresponsive-relay"]),
        (sqlite_lock, &["table-lock"]),
        (rejected, &["database-error"]),
        (with_cancel(ActionState::Running, "orders"), &["action-running"]),
        (with_cancel(ActionState::Running, "billing"), &["behind"]),
        (with_cancel(ActionState::Interrupted, ""), &["unfinished-action", "behind"]),
        (partly, &["sink-partly-down"]),
        (old, &[]),
    ] {
        assert_eq!(codes(&view), expected, "{view:?}");
    }
}

#[test]
fn an_authentication_failure_is_recognised_by_its_kind_and_not_by_its_text() {
    for (kind, error, expected) in [
        (Some("authentication"), "wrong password", true),
        (Some("access"), "HTTP 407", true),
        (Some("sink"), "noauth.example.com: connection refused", false),
        (Some("from-a-later-version"), "HTTP 401", false),
        (None, "WRONGPASS invalid username-password pair", false),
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
        BlockedKey::new("orders".to_owned(), ("Invoice".to_owned(), "7".to_owned()), RETRY_THRESHOLD);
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
    let mut stats = JobQueueStats { queue: "orders".to_owned(), ..JobQueueStats::default() };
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
    expired.claims = vec![claims(1)];
    let mut idle = job_view(vec![worker(3)], make_overdue);
    idle.row_locks = vec![row_lock()];
    let mut busy = job_view(vec![], |stats| {
        make_overdue(stats);
        (stats.running, stats.workers) = (1, vec![BusyWorker::default()]);
        stats.longest_run = Some((Uuid::nil(), Duration::from_secs(1)));
    });
    busy.sessions = vec![Session::new(7, Duration::from_secs(90))];
    let mut misspelt = job_view(vec![], |_| {});
    misspelt.queues.push(queue("ordres", 1, 1));
    misspelt.jobs.insert("ordres".to_owned(), JobQueueView::unstored("ordres", None));
    let crashed = job_view(vec![worker(60)], |stats| {
        make_overdue(stats);
        stats.workers = vec![BusyWorker::default()];
        stats.workers[0].relay = "worker-1".to_owned();
    });
    for (view, expected) in [
        (stalled(crashed, Symptom::Waiting), &["no-worker"][..]),
        (stalled(job_view(vec![], make_overdue), Symptom::Waiting), &["no-worker"]),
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
        for reason in reasons(&view).iter().filter(|reason| reason.code != ReasonCode::MixedConsumers) {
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
        let found = reasons(&stalled(job_view(vec![worker(900), process], make_overdue), Symptom::Waiting));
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
        (EventState::Waiting, SNOOZED, &[]),
    ] {
        let mut view = job_view(vec![worker(3)], |_| {});
        let mut key =
            BlockedKey::new("orders".to_owned(), ("User".to_owned(), "1".to_owned()), RETRY_THRESHOLD);
        (key.head, key.reason) = (Some((Uuid::nil(), None, state)), Some(reason.to_owned()));
        view.blocked = vec![key];
        assert_eq!(codes(&view), expected, "{state:?}, {reason}");
    }
}

fn stall(symptom: Symptom) -> Stall {
    let row = OutstandingRow { id: Some(Uuid::now_v7()), count: 1, ..OutstandingRow::default() };
    Stall { queue: "orders".to_owned(), symptom, duration: Duration::from_mins(9), row, schedule: None }
}

fn stalled(mut view: View, symptom: Symptom) -> View {
    view.survey.stalls.push(stall(symptom));
    view
}

#[test]
fn every_stall_needs_attention_whatever_else_is_found() {
    use Symptom::*;
    let symptoms = [
        Stranded,
        KeyBehindRun,
        KeyBehindFailure,
        KeyBlocked,
        Failing,
        DeadLetters,
        Snoozing,
        Waiting,
        Retrying,
        Behind,
        Running,
        ScheduleLate,
        ScheduleSkipping,
    ];
    for (first, second) in symptoms.into_iter().flat_map(|first| symptoms.map(|second| (first, second))) {
        let mut retried = view(vec![queue("orders", 5, 1)], vec![busy_relay(3)]);
        retried.postponed = vec![postponed("HTTP 409", 1, false)];
        let events = view(vec![queue("orders", 5, 1)], vec![busy_relay(3)]);
        for mut view in [events, retried, job_view(vec![worker(3)], make_overdue)] {
            assert!(reasons(&view).iter().all(|reason| reason.severity == Severity::Notice));
            view.survey.stalls = vec![stall(first), stall(second)];
            view.survey.stalls.dedup_by_key(|stall| stall.symptom);
            let is_reported =
                matches!(verdict(&view), Verdict::Problems { severity, .. } if severity != Severity::Notice);
            assert!(
                is_reported && !["enabled", "delayed", "limited"].contains(&states(&view)[0]),
                "{first:?}, {second:?}: {:?}",
                reasons(&view)
            );
        }
    }
}

#[test]
fn a_delay_has_the_code_of_the_stall_but_is_no_problem() {
    use Symptom::*;
    for symptom in [Stranded, KeyBehindRun, KeyBlocked, Failing, Snoozing, Waiting, Retrying, Behind] {
        for workers in [vec![], vec![worker(3)]] {
            let mut view = stalled(job_view(workers, make_overdue), symptom);
            let expected = reasons(&view).remove(0).code;
            view.survey.delays = std::mem::take(&mut view.survey.stalls);
            assert!(reasons(&view).iter().any(|reason| reason.code == expected), "{symptom:?}");
            assert!(matches!(verdict(&view), Verdict::Noted(_)), "{symptom:?}: {:?}", reasons(&view));
        }
    }
}

#[test]
fn a_stall_is_described_only_if_no_cause_explains_it() {
    let busy = || {
        job_view(vec![worker(3)], |stats| {
            make_overdue(stats);
            stats.running = 1;
        })
    };
    let mut hung = busy();
    hung.jobs.get_mut("orders").unwrap().stats.longest_run = Some((Uuid::nil(), Duration::from_mins(9)));
    for (mut view, expected) in [
        (view(vec![queue("orders", 5, 900)], vec![relay(3, Some("no route"))]), "sink-down"),
        (view(vec![queue("orders", 5, 900)], vec![relay(3, None)]), "no-progress"),
        (job_view(vec![], make_overdue), "no-worker"),
        (busy(), "no-progress"),
        (hung, "long-running"),
    ] {
        view.survey.stalls = vec![stall(Symptom::Waiting)];
        assert_eq!(codes(&view), [expected]);
        assert_eq!(reasons(&view)[0].severity, Severity::Stopped, "{expected}");
    }
}

#[test]
fn dead_letters_and_not_a_limit_that_works_are_the_headline() {
    let mut view = job_view(vec![worker(3)], make_overdue);
    assert_eq!(codes(&view), ["workers-idle"]);
    assert_eq!(verdict(&view), Verdict::Noted(reasons(&view).remove(0).title));
    view.queues[0].failed = 5;
    assert_eq!(codes(&view), ["failed", "workers-idle"]);
    assert_eq!(verdict(&view).headline(), r#"5 failed jobs in queue "orders"."#);
}

#[test]
fn a_stalled_backlog_names_the_longest_run_or_the_key() {
    let behind = |due_for, run_seconds| {
        let view = job_view(vec![worker(3)], |stats| {
            (stats.due_for, stats.longest_run) =
                (due_for, Some((Uuid::max(), Duration::from_secs(run_seconds))));
        });
        let mut view = stalled(view, Symptom::Behind);
        view.survey.stalls[0].row.key = ("Account".to_owned(), "7".to_owned());
        let [reason] = &reasons(&view)[..] else { panic!("{view:?}") };
        assert_eq!(reason.severity, Severity::NeedsAttention);
        (reason.code, reason.text.contains(&Uuid::max().to_string()), reason.text.contains("Account/7"))
    };
    assert_eq!(behind(Some(Duration::from_mins(9)), 2400), (ReasonCode::LongRunning, true, false));
    assert_eq!(behind(Some(Duration::from_mins(9)), 1), (ReasonCode::WorkersBusy, true, false));
    assert_eq!(behind(None, 1), (ReasonCode::Behind, false, true));
}

#[test]
fn a_sweep_is_not_suggested_for_rows_that_a_transaction_has_locked() {
    let mut view = job_view(vec![worker(3)], |_| {});
    (view.claims, view.row_locks) = (vec![claims(1)], vec![row_lock()]);
    assert_eq!(codes(&view), ["open-transaction"]);
}

#[test]
fn rejected_tokens_replace_the_advice_to_add_workers() {
    for (seconds_ago, expected) in [(5, "rejected-tokens"), (500, "workers-idle")] {
        let (mut process, last_at) = (worker(3), OffsetDateTime::now_utc().unix_timestamp() - seconds_ago);
        let rejections = serde_json::json!({"count": 3, "last_at": last_at, "last_peer": "127.0.0.1"});
        process.report.rejected_tokens = serde_json::from_value(rejections).unwrap();
        assert_eq!(codes(&job_view(vec![process], make_overdue)), [expected]);
    }
}

#[test]
fn one_dead_relay_is_one_paragraph() {
    let mut dead = relay(60, None);
    dead.report.queues.entry("billing".to_owned()).or_default();
    let view = view(vec![queue("orders", 5, 100), queue("billing", 2, 100)], vec![dead]);
    assert_eq!(codes(&view), ["no-relay", "no-relay"]);
    let [merged] = &merge_repeated(&reasons(&view))[..] else { panic!("{view:?}") };
    assert!(merged.text.ends_with(r#"7 events are waiting in queues "orders", "billing"."#), "{merged:?}");
    assert_eq!(verdict(&view).headline(), "7 events are waiting. 1 problem found.");
}

#[test]
fn every_reason_code_has_a_section_in_the_reference() {
    let page = include_str!("../../../../docs/reference/diagnosis.md");
    // The error for an unknown code lists all valid ones.
    let error = serde_json::from_str::<ReasonCode>(r#""""#).unwrap_err().to_string();
    let (_, list) = error.split_once("expected one of").unwrap();
    let codes: Vec<&str> = list.split('`').skip(1).step_by(2).collect();
    assert!(!codes.is_empty(), "found no codes to check");
    for code in codes {
        assert!(
            page.lines().any(|line| line.starts_with("### ") && line.contains(&format!("`{code}`"))),
            "docs/reference/diagnosis.md has no section for `{code}`"
        );
    }
}

#[test]
fn blocked_keys_are_reported_once_per_error_with_totals_and_one_command() {
    let mut view = view(vec![queue("orders", 620, 0)], vec![busy_relay(3)]);
    let too_large = |id| blocked_key(id, EventState::Failed, &format!("HTTP 413 for {} bytes", id + 1000));
    let others = (0..10).map(|id| blocked_key(id, EventState::Failed, &format!("HTTP {}", 420 + id)));
    view.blocked = (0..300).map(too_large).chain(others).collect();
    let found = reasons(&view);
    assert_eq!(
        found[0].title,
        "Queue \"orders\": 300 keys are blocked by failed events, and 600 events are waiting"
    );
    assert_eq!(
        found[0].command.as_deref(),
        Some("outbox failed retry --queue orders --error 'HTTP 413 for'")
    );
    assert!(found[1].text.starts_with("They have 8 different errors"), "{found:?}");
    assert_eq!(found[1].command.as_deref(), Some("outbox failed retry --queue orders"));
    assert_eq!(verdict(&view).headline(), "620 events are waiting. 4 problems found.");
    view.blocked[0].is_capped = true;
    assert!(reasons(&view)[0].title.ends_with("at least 600 events are waiting"));
}

#[test]
fn retries_are_reported_at_once_and_need_attention_only_if_they_have_stalled() {
    for (symptom, expected) in [(None, Severity::Notice), (Some(Symptom::Failing), Severity::NeedsAttention)]
    {
        let mut view = view(vec![queue("orders", 150, 1)], vec![relay(3, None)]);
        view.survey.stalls.extend(symptom.map(stall));
        view.postponed = vec![postponed("HTTP 409", 50, false)];
        (view.postponed[0].attempts, view.postponed[0].waited) = (5, Duration::from_hours(1));
        view.blocked = (0..50).map(|id| blocked_key(id, EventState::Waiting, "HTTP 409")).collect();
        let [reason] = &reasons(&view)[..] else { panic!("{view:?}") };
        assert_eq!((reason.severity, reason.waiting), (expected, 150));
        assert_eq!(reason.command.as_deref(), Some("outbox retry-now --queue orders --error 'HTTP 409'"));
    }
}

#[test]
fn a_failing_destination_is_named() {
    let mut view = view(vec![queue("orders", 5, 1)], vec![relay(3, None)]);
    view.postponed = vec![postponed("HTTP 503", 2, true), postponed("HTTP 503", 3, true)];
    view.postponed[0].destination = Some("a".to_owned());
    view.configured.destinations.insert("orders".to_owned(), "b".to_owned());
    let [reason] = &reasons(&view)[..] else { panic!("{view:?}") };
    assert_eq!(
        reason.title,
        r#"Queue "orders": sink "kafka" is unavailable or slow for destinations "a", "b""#
    );
    assert_eq!((reason.waiting, states(&view)), (5, vec!["destination unavailable"]));
}

#[test]
fn cancelling_is_suggested_only_if_an_event_may_be_alone_at_its_destination() {
    let template = Some("orders/{{ aggregate_id }}");
    for (destination, events, is_suggested) in [
        (template, 1, true),
        (template, 2, true),
        (Some("orders"), 1, true),
        (Some("orders"), 2, false),
        (None, 2, false),
    ] {
        let mut view = view(vec![queue("orders", 6, 1)], vec![busy_relay(3)]);
        view.configured.destinations.extend(destination.map(|name| ("orders".to_owned(), name.to_owned())));
        view.postponed = vec![postponed("HTTP 503", events, true)];
        view.blocked = (0..events).map(|id| blocked_key(id, EventState::Waiting, "HTTP 503")).collect();
        let [reason] = &reasons(&view)[..] else { panic!("{view:?}") };
        assert_eq!(reason.text.contains("`outbox cancel --id "), is_suggested, "{reason:?}");
        let id = view.blocked[0].head.as_ref().unwrap().0.to_string();
        assert_eq!(reason.text.contains(&id), events == 1, "{reason:?}");
        assert_eq!(reason.command.as_deref(), Some("outbox list --queue orders --status waiting"));
    }
}

#[test]
fn one_server_error_is_not_an_outage_of_the_sinks_other_queues() {
    let mut relay = relay(3, Some("HTTP 500"));
    relay.report.sinks.get_mut("kafka").unwrap().error_kind = Some("timeout".to_owned());
    relay.report.queues.entry("billing".to_owned()).or_default().sink = "kafka".to_owned();
    let mut view = view(vec![queue("orders", 1, 1), queue("billing", 0, 0)], vec![relay]);
    view.postponed = vec![postponed(&format!("{SINK_IS_DOWN}: HTTP 500"), 1, true)];
    assert_eq!((reasons(&view)[0].severity, states(&view)[1]), (Severity::NeedsAttention, "enabled"));
    view.postponed[0].events = 2;
    assert_eq!((reasons(&view)[0].severity, states(&view)[1]), (Severity::Stopped, "sink unavailable"));
}

#[test]
fn severities_have_their_documented_json_values() {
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
