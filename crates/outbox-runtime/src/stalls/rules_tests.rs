//! Tests each symptom against the healthy situation that is most like it.

use std::time::Duration;

use outbox_store::duration::FOREVER;
use outbox_store::lines::{Line, LineId};
use outbox_store::routing::EndpointHealth;
use outbox_store::{
    JobPolicy, JobQueueStats, OutstandingRow, OutstandingWork, Published, QueueStats, RelayHeartbeat,
};
use time::OffsetDateTime;

use super::endpoints::{EndpointProgress, outage, sink_down_for};
use super::lines::LineProgress;
use super::progress::QueueProgress;
use super::rules::{Symptom, delays, of_queue};
use crate::status::{EndpointSummary, FirstRow, RelayView};

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn row(age: u64) -> Option<OutstandingRow> {
    let row = OutstandingRow { age: seconds(age), count: 1, seq: 7, ..OutstandingRow::default() };
    Some(row)
}

/// Returns a job queue whose last job completed `idle` seconds ago.
fn queue(idle: u64, change: impl FnOnce(&mut QueueProgress)) -> QueueProgress {
    let mut progress = QueueProgress { since_success: Some(seconds(idle)), ..QueueProgress::default() };
    change(&mut progress);
    progress
}

fn symptoms(progress: &QueueProgress) -> Vec<Symptom> {
    of_queue("mail", progress, Duration::MAX).into_iter().map(|stall| stall.symptom).collect()
}

#[track_caller]
fn assert_only_first_has(symptom: Symptom, stalled: &QueueProgress, healthy: &[QueueProgress]) {
    assert_eq!(symptoms(stalled), [symptom]);
    for progress in healthy {
        assert_eq!(symptoms(progress), [], "{progress:?}");
    }
}

#[test]
fn old_work_of_every_kind_stalls_if_nothing_completes() {
    let waiting = |age, idle| queue(idle, |queue| queue.work.ready = row(age));
    assert_only_first_has(Symptom::Waiting, &waiting(300, 300), &[waiting(299, 9000), waiting(9000, 299)]);
    assert_eq!(symptoms(&queue(300, |queue| queue.work.due = row(300))), [Symptom::Waiting]);
    assert_eq!(symptoms(&queue(300, |queue| queue.work.unblocked = row(300))), [Symptom::Waiting]);
    assert_eq!(symptoms(&queue(300, |queue| queue.work.snoozed = row(300))), [Symptom::Waiting]);
}

#[test]
fn a_deadline_turns_each_stall_into_a_delay_until_it_has_passed() {
    let changes: [fn(&mut QueueProgress); 6] = [
        |queue| queue.unserved_for = Some(seconds(600)),
        |queue| queue.work.ready = row(600),
        |queue| queue.work.several_retried = row(600),
        |queue| queue.work.returned = row(600),
        |queue| queue.work.stranded = row(600),
        |queue| queue.work.running_blocker = row(600),
    ];
    let delayed = |progress: &QueueProgress| -> Vec<_> {
        let stalls = of_queue("mail", progress, Duration::MAX);
        delays("mail", progress, Duration::MAX, &stalls).iter().map(|delay| delay.symptom).collect()
    };
    for change in changes {
        let mut progress = queue(600, change);
        let expected = symptoms(&progress);
        assert_eq!((expected.len(), delayed(&progress)), (1, vec![]));
        progress.limits.waiting = Some(seconds(601));
        assert_eq!((symptoms(&progress), delayed(&progress)), (vec![], expected.clone()));
        assert_eq!(delays("mail", &progress, Duration::ZERO, &[]), [], "a pause is no delay");
        progress.limits.waiting = Some(seconds(600));
        assert_eq!((symptoms(&progress), delayed(&progress)), (expected, vec![]));
    }
}

#[test]
fn a_missing_worker_is_reported_sooner_unless_the_queue_sets_its_wait_time() {
    let unserved = |age, waiting: Option<u64>| {
        queue(1, |queue| {
            (queue.unserved_for, queue.limits.waiting) = (Some(seconds(age)), waiting.map(seconds));
        })
    };
    assert_only_first_has(
        Symptom::Waiting,
        &unserved(30, None),
        &[unserved(29, None), unserved(600, Some(1800))],
    );
}

#[test]
fn a_job_that_has_just_started_ends_a_stall_only_if_its_worker_is_new() {
    let running = |since_start| {
        queue(9000, |queue| {
            (queue.work.ready, queue.longest_run, queue.since_start) =
                (row(9000), row(5), seconds(since_start));
        })
    };
    assert_only_first_has(Symptom::Waiting, &running(300), &[running(299)]);
}

#[test]
fn a_series_of_dead_letters_is_a_stall_but_a_burst_is_not() {
    let failed = |ages: [u64; 3], idle| queue(idle, |queue| queue.dead_letters = ages.map(seconds).to_vec());
    let healthy = [failed([20, 9, 6], 30), failed([20, 9, 5], 29), failed([90, 30, 5], 40)];
    assert_only_first_has(Symptom::DeadLetters, &failed([20, 9, 5], 30), &healthy);
    assert_only_first_has(
        Symptom::DeadLetters,
        &failed([900, 600, 299], 9000),
        &[failed([900, 600, 300], 9000)],
    );
    let mut with_short_retries = failed([20, 9, 5], 30);
    (with_short_retries.work.retried, with_short_retries.work.several_failed_within) =
        (row(5), Some(seconds(1)));
    assert_eq!(symptoms(&with_short_retries), [Symptom::DeadLetters]);
}

#[test]
fn the_default_wait_allows_for_a_rate_limit_but_the_queues_own_does_not() {
    let limited = |idle, waiting: Option<u64>| {
        queue(idle, |queue| {
            (queue.token_interval, queue.work.ready, queue.limits.waiting) =
                (seconds(3600), row(9000), waiting.map(seconds));
        })
    };
    assert_only_first_has(Symptom::Waiting, &limited(3900, None), &[limited(3899, None)]);
    assert_eq!(symptoms(&limited(1, Some(60))), [Symptom::Behind]);
}

/// Returns a queue whose backlog has had these sizes, one per minute, since its oldest row was a minute old. 0 is a timeout.
fn backlog(sizes: &[u64]) -> QueueProgress {
    backlog_of(1, |_| (), sizes)
}

fn backlog_of(idle: u64, change: fn(&mut QueueProgress), sizes: &[u64]) -> QueueProgress {
    queue(idle, |queue| {
        change(queue);
        for (size, age) in sizes.iter().zip((60..).step_by(60)) {
            queue.work.blocked = row(age);
            queue.record_count(
                Some(*size).filter(|size| *size > 0),
                Duration::ZERO,
                OffsetDateTime::UNIX_EPOCH + seconds(age),
            );
        }
    })
}

#[test]
fn an_old_backlog_is_reported_unless_it_is_shrinking() {
    let draining =
        [backlog(&[9, 9, 9, 9, 8]), backlog(&[10, 90, 80, 70, 60, 62, 50]), backlog(&[1, 2, 3, 4])];
    assert_only_first_has(Symptom::Behind, &backlog(&[1, 1, 1, 1, 1]), &draining);
    assert_eq!(symptoms(&backlog(&[1, 2, 3, 4, 5])), [Symptom::Behind]);
    assert_eq!(
        symptoms(&backlog(&[90, 50, 9, 1, 1, 1, 1, 1, 1])),
        [Symptom::Behind],
        "an earlier burst hides a row"
    );
    let mut explicit = backlog(&[9, 8, 7, 6, 5]);
    explicit.limits.waiting = Some(seconds(300));
    assert_eq!(symptoms(&explicit), [Symptom::Behind]);
}

#[test]
fn a_shrinking_backlog_is_reported_once_it_has_been_in_the_queue_for_six_hours() {
    let crawling = |written_ago| {
        let mut progress = backlog(&[3008, 3006, 3004, 3002, 3000]);
        (progress.work.ready, progress.work.ready_unchanged_for) = (row(900_000), Some(seconds(written_ago)));
        progress
    };
    assert_only_first_has(Symptom::Behind, &crawling(6 * 3600), &[crawling(6 * 3600 - 1)]);
    assert_eq!(crawling(0).time_to_drain(), Some(Duration::from_hours(25)));
    let mut parked = crawling(60);
    parked.work.blocked = row(6 * 3600);
    assert_eq!(symptoms(&parked), [Symptom::Behind], "an import hides a parked row");
}

#[test]
fn long_jobs_extend_the_wait_only_while_the_backlog_does_not_grow() {
    let hung = |sizes: &[u64]| {
        backlog_of(
            600,
            |queue| (queue.longest_run, queue.limits.running) = (row(600), Some(seconds(7200))),
            sizes,
        )
    };
    let healthy =
        [hung(&[10, 50, 90, 90, 90, 90]), hung(&[1, 1, 1, 1, 2, 3, 5]), hung(&[1, 1, 1, 1, 20, 19])];
    assert_only_first_has(Symptom::Waiting, &hung(&[10, 20, 30, 40, 50]), &healthy);
    assert_eq!(symptoms(&hung(&[1, 1, 1, 1, 3, 3, 0, 6, 6, 6])), [Symptom::Waiting], "slow arrivals");
}

#[test]
fn the_verdict_on_a_backlog_survives_noise_steps_and_one_slow_count() {
    let draining = [
        backlog(&[100, 90, 80, 70, 60, 900, 850]),
        backlog(&[100, 90, 80, 70, 60, 0]),
        backlog(&[0, 90, 80, 70, 60]),
    ];
    assert_only_first_has(Symptom::Behind, &backlog(&[100, 100, 100, 100, 100, 99, 97]), &draining);
    assert_eq!(symptoms(&backlog(&[100, 90, 80, 70, 0, 0])), [Symptom::Behind]);
    assert_eq!(
        symptoms(&backlog(&[1, 1, 1, 1, 1, 900, 400, 1, 1])),
        [Symptom::Behind],
        "a burst that has drained hides a row"
    );
}

#[test]
fn a_backlog_that_grows_in_batches_is_reported_while_it_falls() {
    let sizes = [60, 30, 90, 60, 120, 90, 150, 120, 100];
    assert_eq!(symptoms(&backlog(&[60, 30, 90, 60, 120, 90, 70, 50])), [], "the batches have ended");
    for minutes in 5..=sizes.len() {
        assert_eq!(symptoms(&backlog(&sizes[..minutes])), [Symptom::Behind], "after {minutes} minutes");
    }
}

#[test]
fn a_shrinking_backlog_hides_no_work_that_has_had_its_turn() {
    let mut progress = backlog(&[9, 8, 7, 6, 5]);
    (progress.work.returned, progress.work.failed_blocker, progress.work.stranded) =
        (row(300), row(300), row(300));
    assert_eq!(symptoms(&progress), [Symptom::Snoozing, Symptom::Stranded, Symptom::KeyBehindFailure]);
}

#[test]
fn one_retrying_job_has_as_much_time_as_a_running_one() {
    let retried = |age, several: Option<u64>, waiting: Option<u64>| {
        queue(1, |queue| {
            (queue.work.retried, queue.work.several_retried) = (row(age), several.and_then(row));
            queue.limits.waiting = waiting.map(seconds);
        })
    };
    assert_only_first_has(
        Symptom::Retrying,
        &retried(6 * 3600, None, None),
        &[retried(6 * 3600 - 1, Some(299), None)],
    );
    assert_only_first_has(Symptom::Retrying, &retried(60, None, Some(60)), &[retried(59, None, Some(60))]);
    assert_eq!(symptoms(&retried(300, Some(300), None)), [Symptom::Retrying]);
}

#[test]
fn a_long_job_is_reported_once_it_holds_up_others_or_exceeds_its_limit() {
    let running =
        |time, running| queue(time, |queue| (queue.longest_run, queue.limits.running) = (row(time), running));
    assert_only_first_has(
        Symptom::Running,
        &running(6 * 3600, None),
        &[running(7200, None), running(90_000, Some(FOREVER))],
    );
    let blocking = |limit| {
        let mut progress = running(600, limit);
        progress.work.running_blocker = row(600);
        progress
    };
    assert_only_first_has(Symptom::KeyBehindRun, &blocking(None), &[blocking(Some(seconds(3600)))]);
    assert_eq!(symptoms(&blocking(Some(FOREVER))), [Symptom::KeyBehindRun]);
}

#[test]
fn a_queue_is_failing_from_the_failures_of_several_jobs_until_its_next_success() {
    let failing = |age, period: Option<u64>, idle| {
        queue(idle, |queue| {
            (queue.work.retried, queue.work.several_failed_within) = (row(age), period.map(seconds));
        })
    };
    let healthy = [
        failing(14, Some(14), 9000),
        failing(600, None, 9000),
        failing(600, Some(5), 29),
        failing(600, Some(90), 60),
    ];
    assert_only_first_has(Symptom::Failing, &failing(15, Some(15), 30), &healthy);
    assert_eq!(
        symptoms(&failing(9000, Some(8000), 9001)),
        [Symptom::Failing],
        "a long backoff ended the report"
    );
}

#[test]
fn jobs_may_poll_for_an_hour_unless_all_of_them_do() {
    let polling = |age, count, idle| {
        queue(idle, |queue| {
            queue.work.polling = row(age);
            queue.work.polling.as_mut().unwrap().count = count;
        })
    };
    assert_only_first_has(
        Symptom::Snoozing,
        &polling(3600, 1, 1),
        &[polling(3599, 9, 1), polling(3599, 2, 9000)],
    );
    assert_only_first_has(Symptom::Snoozing, &polling(300, 3, 300), &[polling(299, 3, 300)]);
    let mut explicit = polling(60, 1, 1);
    explicit.limits.waiting = Some(seconds(60));
    assert_eq!(symptoms(&explicit), [Symptom::Snoozing]);
}

#[test]
fn the_time_of_a_pause_does_not_count() {
    let progress = queue(9000, |queue| {
        (queue.work.ready, queue.work.failed_blocker, queue.work.returned) =
            (row(9000), row(9000), row(9000));
    });
    let stalls = |enabled_for| of_queue("mail", &progress, seconds(enabled_for)).len();
    assert_eq!([0, 299, 300].map(stalls), [0, 0, 3]);
}

fn process(silent_for: u64, report: serde_json::Value) -> RelayView {
    let mut heartbeat = RelayHeartbeat::new("relay".to_owned(), String::new(), OffsetDateTime::UNIX_EPOCH);
    (heartbeat.version, heartbeat.silent_for) = (Some("1".to_owned()), seconds(silent_for));
    RelayView { heartbeat, report: serde_json::from_value(report).unwrap() }
}

#[test]
fn heartbeats_show_successes_whose_rows_were_deleted() {
    let since_success = |published, silent_for, report: &serde_json::Value| {
        let (mut work, mut policy) = (OutstandingWork::default(), JobPolicy::default());
        (work.since_delivery, policy.published) = (Some(seconds(9000)), published);
        let jobs = JobQueueStats::new("mail".to_owned(), Some(policy), Vec::new());
        let processes = [process(silent_for, serde_json::json!({"queues": {"mail": report}}))];
        let stats = QueueStats { queue: "mail".to_owned(), ..QueueStats::default() };
        let progress =
            QueueProgress::new(&stats, work, Some(&jobs), None, &processes, OffsetDateTime::UNIX_EPOCH);
        progress.since_success.unwrap().as_secs()
    };
    let current = serde_json::json!({"idle_seconds": 20});
    let released = serde_json::json!({"delivered": 5, "minutes": [[5, 0, 0, 0], [0, 0, 0, 0], [0, 0, 0, 0]]});
    assert_eq!(since_success(Published::Delete, 5, &current), 20);
    assert_eq!(since_success(Published::Delete, 100, &current), 120);
    assert_eq!(since_success(Published::Delete, 5, &released), 60);
    assert_eq!(since_success(Published::Keep, 5, &current), 9000);
}

#[test]
fn a_longer_run_limit_also_extends_the_default_wait() {
    let waiting = |longest_run| {
        queue(600, |queue| {
            (queue.work.ready, queue.longest_run, queue.limits.running) =
                (row(600), longest_run, Some(seconds(900)));
        })
    };
    assert_only_first_has(Symptom::Waiting, &waiting(None), &[waiting(row(600))]);
    let max_wait = |waiting: Option<u64>, running| {
        let limits = (waiting.map(seconds), Some(seconds(running)));
        queue(1, |queue| (queue.longest_run, (queue.limits.waiting, queue.limits.running)) = (row(1), limits))
            .max_wait()
    };
    assert_eq!(
        [max_wait(None, 60), max_wait(None, 900), max_wait(Some(10), 900)],
        [300, 900, 10].map(seconds)
    );
}

/// Returns a queue whose only deliveries have been waiting for a dead endpoint for hours.
fn with_dead_endpoint(change: impl FnOnce(&mut QueueProgress, &mut EndpointProgress)) -> QueueProgress {
    queue(90_000, |queue| {
        let mut delivery = row(9000);
        delivery.as_mut().unwrap().key.0 = "endpoint:a".to_owned();
        (queue.has_work, queue.since_start) = (true, seconds(90_000));
        (queue.work.other_blocker, queue.work.snoozed) = (delivery.clone(), delivery.clone());
        (queue.work.retried, queue.work.several_failed_within) = (delivery, Some(seconds(60)));
        queue.dead_letters = [9000, 60, 5].map(seconds).to_vec();
        let mut endpoints = EndpointProgress::default();
        change(queue, &mut endpoints);
        queue.endpoints = Some(endpoints);
    })
}

#[test]
fn deliveries_may_wait_for_their_endpoints_but_not_for_the_relay() {
    use Symptom::*;
    let dead = with_dead_endpoint(|_, _| ());
    assert_eq!(symptoms(&dead), []);
    assert_eq!(symptoms(&QueueProgress { endpoints: None, ..dead }), [Failing]);
    for (progress, expected) in [
        (with_dead_endpoint(|queue, _| queue.work.due = row(300)), Waiting),
        (with_dead_endpoint(|queue, _| queue.work.ready = row(300)), Waiting),
        (with_dead_endpoint(|queue, _| queue.work.unblocked = row(300)), Waiting),
        (with_dead_endpoint(|queue, _| queue.work.stranded = row(300)), Stranded),
        (with_dead_endpoint(|queue, _| queue.work.failed_blocker = row(300)), KeyBehindFailure),
        (with_dead_endpoint(|queue, _| queue.work.snoozed = row(300)), Waiting),
        (with_dead_endpoint(|_, endpoints| endpoints.has_other_dead_letters = true), DeadLetters),
    ] {
        assert_eq!(symptoms(&progress), [expected]);
    }
}

#[test]
fn a_sink_for_endpoints_stalls_once_all_relays_have_lost_it_for_longer_than_a_restart() {
    let now = OffsetDateTime::now_utc();
    let relay = |down_for: &Option<u64>| {
        let heartbeat = RelayHeartbeat::new("relay".to_owned(), "host".to_owned(), now);
        let mut report = crate::status::RelayReport::default();
        report.queues.entry("q".to_owned()).or_default().sink = "s".to_owned();
        let sink = report.sinks.entry("s".to_owned()).or_default();
        sink.error = down_for.map(|_| "refused".to_owned());
        sink.since = Some(now - seconds(down_for.unwrap_or(900)));
        RelayView { heartbeat, report }
    };
    let down = |times: &[Option<u64>]| {
        let relays: Vec<_> = times.iter().map(relay).collect();
        with_dead_endpoint(|_, endpoints| endpoints.sink_down_for = sink_down_for(&relays, "q", now))
    };
    let healthy = [down(&[Some(900), Some(20)]), down(&[Some(900), None]), down(&[])];
    assert_only_first_has(Symptom::Waiting, &down(&[Some(900), Some(30)]), &healthy);
}

#[test]
fn the_deliveries_of_a_recovered_endpoint_are_no_backlog() {
    let moving = |due, unblocked| {
        with_dead_endpoint(|queue, _| {
            (queue.since_success, queue.limits.waiting) = (Some(seconds(1)), Some(seconds(60)));
            (queue.work.due, queue.work.unblocked) = (row(due), row(unblocked));
            queue.work.unblocked.as_mut().unwrap().key.0 = "endpoint:a".to_owned();
        })
    };
    assert_only_first_has(Symptom::Behind, &moving(60, 1), &[moving(1, 9000)]);
}

#[test]
fn a_line_stalls_if_it_stands_still_without_a_reason() {
    let now = OffsetDateTime::now_utc();
    let with_line = |is_failing: bool, busy_tenant: &str, observed: &[Option<FirstRow>]| {
        let (id, joined_at) = ("ep".to_owned(), now - seconds(9000));
        let first_id = uuid::Uuid::nil();
        let line = Line {
            id: LineId::FIRST,
            endpoint: id.clone(),
            first_id,
            first_seq: 7,
            created_at: joined_at,
            joined_at,
        };
        let endpoint = EndpointHealth {
            id,
            queue: "mail".to_owned(),
            tenant: "acme".to_owned(),
            event_types: None,
            disabled_at: None,
            failing_since: is_failing.then_some(joined_at),
            last_error: None,
            paused_until: None,
        };
        let mut lines = LineProgress { lines: vec![(line, endpoint)], idle: None };
        lines.find_idle(&[busy_tenant].into(), observed, now);
        with_dead_endpoint(|_, endpoints| endpoints.lines = lines)
    };
    let seen = |seq, age| [Some(FirstRow { seq, seen_at: now - seconds(age) })];
    let healthy = [
        with_line(false, "rival", &seen(7, 119)),
        with_line(false, "rival", &seen(6, 9000)),
        with_line(false, "rival", &[None]),
        with_line(false, "acme", &seen(7, 9000)),
        with_line(true, "rival", &seen(7, 9000)),
    ];
    assert_only_first_has(Symptom::IdleLine, &with_line(false, "rival", &seen(7, 120)), &healthy);
    assert_eq!(symptoms(&with_line(true, "rival", &[])), [Symptom::IdleLine], "no relay wakes lines");
}

#[test]
fn an_outage_of_many_endpoints_is_a_stall_until_one_succeeds() {
    let down = |outage, idle, has_work| {
        with_dead_endpoint(|queue, endpoints| {
            (queue.since_success, queue.has_work, queue.dead_letters) =
                (Some(seconds(idle)), has_work, vec![]);
            endpoints.summary = Some(EndpointSummary { outage_seconds: Some(outage), ..Default::default() });
        })
    };
    let healthy = [down(14, 30, true), down(9000, 29, true), down(9000, 9000, false)];
    assert_only_first_has(Symptom::EndpointOutage, &down(15, 30, true), &healthy);
}

#[test]
fn an_outage_needs_new_failures_of_several_tenants() {
    let now = OffsetDateTime::UNIX_EPOCH;
    // Each letter is the tenant of an endpoint. The first has been failing for 100 seconds, the next for 99, and so on.
    let outage_of = |tenants: &str, healthy, idle, has_new_events: bool| {
        let endpoint = |(tenant, younger): (char, u64)| EndpointHealth {
            id: younger.to_string(),
            queue: "mail".to_owned(),
            tenant: tenant.to_string(),
            event_types: None,
            disabled_at: None,
            failing_since: Some(now - seconds(100 - younger)),
            last_error: None,
            paused_until: None,
        };
        let failing: Vec<_> = tenants.chars().zip(0..).map(endpoint).collect();
        let ids = failing.iter().filter(|_| has_new_events).map(|endpoint| endpoint.id.as_str());
        outage(&failing, &ids.collect(), healthy, seconds(idle), now).map(|time| time.as_secs())
    };
    assert_eq!(outage_of("abcdef", 900, 200, true), Some(96));
    assert_eq!(outage_of("abcdef", 900, 99, true), None, "two were failing before the latest success");
    assert_eq!(
        outage_of("abcdef", 900, 200, false),
        None,
        "they timed out after the rest of a burst had succeeded"
    );
    assert_eq!(outage_of("abcdef", 5, 200, false), Some(96));
    assert_eq!(outage_of("aaaaabcd", 900, 200, true), None);
    assert_eq!(outage_of("abc", 0, 50, true), Some(98));
    assert_eq!(outage_of("aab", 0, 200, true), None);
}
