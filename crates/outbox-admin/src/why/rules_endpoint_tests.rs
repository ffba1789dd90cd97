//! Tests the diagnosis of customers' endpoints, and of the relays that deliver to them.

use super::*;

/// Returns a queue with 100 failing endpoints among 1,000, a disabled one, retries, blocked keys and dead letters.
fn with_dead_endpoints() -> View {
    let mut view = view(vec![queue("orders", 300, 0)], vec![relay(3, None)]);
    view.queues[0].failed = 7;
    let endpoints = &mut view.survey.queues.entry("orders".to_owned()).or_default().endpoints;
    endpoints.get_or_insert_default().summary =
        Some(EndpointSummary { healthy: 900, failing: 100, disabled: 1, outage_seconds: None });
    for number in 0..=100 {
        let since = Some(view.now - Duration::from_mins(101 - number));
        view.unhealthy_endpoints.push(EndpointHealth {
            id: format!("e{number}"),
            queue: "orders".to_owned(),
            tenant: number.to_string(),
            event_types: None,
            disabled_at: since.filter(|_| number == 100),
            failing_since: since,
            last_error: Some("HTTP 503".to_owned()),
            paused_until: None,
        });
        let mut retries = postponed("HTTP 503", 1, number % 2 == 0);
        (retries.destination, retries.attempts) = (Some(format!("e{number}")), 9);
        view.postponed.push(retries);
        view.blocked.push(blocked_key(number, EventState::Waiting, "HTTP 503"));
    }
    view
}

#[test]
fn dead_endpoints_are_named_in_notices_that_do_not_fail_the_check() {
    let mut view = with_dead_endpoints();
    assert_eq!(codes(&view), ["endpoint-failing", "endpoint-disabled", "endpoint-dead-letters"]);
    let found = reasons(&view);
    let title =
        r#"Queue "orders": 100 of 1,000 enabled endpoints are failing (e99, e98, e97, e96, e95 and 95 more)"#;
    assert_eq!(found[0].title, title);
    assert!(found[0].text.starts_with("Endpoint e99 has been failing for 2 min: HTTP 503."), "{found:?}");
    assert_eq!(found[0].text.matches("HTTP 503").count(), 5);
    assert_eq!((verdict(&view), states(&view)), (Verdict::Healthy, vec!["enabled"]));
    assert!(crate::check::queues(&view, &found).iter().all(|finding| finding.ok));
    assert_eq!(
        status_notes(&found).next().unwrap(),
        format!("{title}. For the errors, run `outbox why orders`.")
    );
    assert_eq!(
        counts_json(&view, "orders"),
        serde_json::json!({"healthy": 900, "failing": 100, "disabled": 1})
    );

    view.postponed[0].destination = Some("recovered".to_owned());
    assert!(reasons(&view)[1].title.ends_with("1 event is postponed for 1 healthy endpoint (recovered)"));
}

#[test]
fn a_broken_relay_is_named_although_another_leaves_nothing_waiting() {
    let may_have_recovered = vec![busy_relay(3), relay(3, Some("HTTP 503"))];
    assert!(!reasons(&view(vec![queue("orders", 0, 0)], may_have_recovered))[0].is_problem());
    for (kind, error) in [("sink", PROXY_IS_DOWN), (SinkReport::NETWORK_FAULT, "timed out")] {
        let mut broken = relay(3, Some(error));
        broken.heartbeat.relay = "zone-b".to_owned();
        broken.report.sinks.get_mut("kafka").unwrap().error_kind = Some(kind.to_owned());
        let view = view(vec![queue("orders", 0, 0)], vec![busy_relay(3), broken]);
        assert_eq!(codes(&view), ["sink-partly-down"]);
        let reason = &reasons(&view)[0];
        assert!(reason.title.ends_with("1 of 2 relays (zone-b)"), "{reason:?}");
        assert_eq!(reason.text.contains("use up retries"), kind == SinkReport::NETWORK_FAULT);
    }
}

#[test]
fn dead_endpoints_explain_no_stall() {
    for (symptom, code) in [
        (Symptom::EndpointOutage, "endpoint-outage"),
        (Symptom::IdleLine, "endpoint-delayed"),
        (Symptom::Waiting, "no-progress"),
        (Symptom::Behind, "behind"),
    ] {
        let mut view = with_dead_endpoints();
        let (queue, duration, row) = ("orders".to_owned(), RETRY_THRESHOLD, OutstandingRow::default());
        view.survey.stalls.push(Stall { queue, symptom, duration, row, schedule: None });
        assert_eq!((&*codes(&view)[0], states(&view)), (code, vec!["stalled"]));
        assert!(crate::check::queues(&view, &reasons(&view)).iter().any(|finding| !finding.ok));
    }
}

#[test]
fn a_running_relay_that_bypasses_fan_out_or_endpoints_is_reported() {
    for kind in [SinkReport::FAN_OUT, SinkReport::ENDPOINTS] {
        let mut router = relay(3, None);
        kind.clone_into(&mut router.report.sinks.get_mut("kafka").unwrap().kind);
        for (other, expected) in
            [(relay(3, None), &["mixed-consumers"][..]), (relay(60, None), &[]), (router.clone(), &[])]
        {
            assert_eq!(codes(&view(vec![queue("orders", 0, 0)], vec![router.clone(), other])), expected);
        }
    }
}
