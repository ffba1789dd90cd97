use std::cell::Cell;
use std::future::poll_fn;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use outbox_store::limits::RateLimit;
use outbox_store::lines::{Wake, Woken};
use outbox_store::routing::Endpoint;
use time::OffsetDateTime;
use tokio::time::{advance, sleep, timeout};

use super::Consequence::{Counts, JoinsLine};
use super::*;
use crate::interface::{ErrorKind, SendError};
use crate::sinks::customer_endpoints::lines::ServedQueue;

const DAY: Duration = Duration::from_hours(24);
const SECOND: Duration = Duration::from_secs(1);
const ACCEPTED: SendResult = SendResult::Accepted { receipt: None };

fn new_limiter(connections: usize) -> Limiter {
    let limiter = Limiter::new(connections);
    limiter.state().connections.max_pauses.insert(queue().name, DAY);
    limiter
}

fn queue() -> ServedQueue {
    ServedQueue { name: "q".to_owned(), batch: 500, is_drain: false }
}

fn row(id: &str, tenant: &str, url: &str, failing_for: Option<Duration>) -> Endpoint {
    let read_at = OffsetDateTime::UNIX_EPOCH;
    let health = EndpointHealth {
        id: id.to_owned(),
        queue: queue().name,
        tenant: tenant.to_owned(),
        event_types: None,
        disabled_at: None,
        failing_since: failing_for.map(|time| read_at - time),
        last_error: None,
        paused_until: None,
    };
    Endpoint { health, url: url.to_owned(), secret: String::new(), read_at }
}

fn version(url: &str) -> Version {
    Version::of(&row("", "", url, None))
}

/// Lets the limiter read an endpoint with the URL `old`.
fn read(limiter: &Limiter, id: &str, tenant: &str, failing_for: Option<Duration>) -> EndpointHealth {
    let rows = [row(id, tenant, "old", failing_for)];
    limiter.state().connections.update(&rows, Instant::now());
    rows[0].health.clone()
}

fn delivery(seq: i64, turn: Turn) -> Delivery {
    Delivery { seq, event_type: EventType::of(None), turn, age: Duration::ZERO }
}

fn take<'l>(limiter: &'l Limiter, endpoint: &'l EndpointHealth) -> Option<Slot<'l>> {
    limiter.slot(endpoint, delivery(1, Turn::Woken)).now_or_never().flatten()
}

fn take_all<'l>(limiter: &'l Limiter, endpoint: &'l EndpointHealth) -> Vec<Slot<'l>> {
    std::iter::from_fn(|| take(limiter, endpoint)).collect()
}

/// Lets 16 requests succeed after `response_time` each, which opens the endpoint's whole window.
async fn warm_up(limiter: &Limiter, endpoint: &EndpointHealth, response_time: Duration) {
    for _ in 0..16 {
        let slot = take(limiter, endpoint).unwrap();
        advance(response_time).await;
        slot.finish(&ACCEPTED, version("old"));
    }
}

fn failure(retry_after: Option<Duration>) -> SendResult {
    SendResult::Refused(SendError::new(ErrorKind::Unclear, "HTTP 429").until(retry_after))
}

fn pause(limiter: &Limiter, endpoint: &EndpointHealth) -> Option<Duration> {
    limiter.state().connections.get(endpoint).health.paused_until().map(|end| end - Instant::now())
}

/// Wakes all chosen deliveries, as if every line were long. Returns their numbers.
fn wake(limiter: &Limiter) -> Vec<(String, u32)> {
    let State { connections, lines } = &mut *limiter.state();
    let chosen = lines.choose(connections, &queue());
    let wake = |(endpoint, wake): (String, Wake)| {
        lines.woke(&endpoint, wake, Woken { count: wake.limit, last_seq: wake.from_seq });
        let tenant = connections.find(&endpoint).unwrap().tenant.clone();
        connections.shares.count_woken("q", &tenant, wake.limit as usize);
        (endpoint, wake.limit)
    };
    chosen.into_iter().map(wake).collect()
}

#[tokio::test(start_paused = true)]
async fn a_failing_type_yields_to_a_key_only_if_that_has_a_backlog() {
    let old = KEY_BACKLOG_AGE;
    for (turn, age, yields) in
        [(Turn::InRun, old, true), (Turn::InRun, old / 2, false), (Turn::New, old, false)]
    {
        let limiter = new_limiter(256);
        let endpoint = read(&limiter, "a", "acme", None);
        let paid = Delivery { seq: 2, event_type: EventType::of(Some("Paid")), turn, age };
        limiter.slot(&endpoint, paid).await.unwrap().finish(&ACCEPTED, version("old"));
        take(&limiter, &endpoint).unwrap().finish(&failure(None), version("old"));
        assert_eq!(take(&limiter, &endpoint).is_none(), yields, "{turn:?} after {age:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_earns_concurrency_by_succeeding_and_loses_it_by_failing() {
    let limiter = new_limiter(256);
    let endpoint = read(&limiter, "a", "acme", None);
    for expected in [1, 2, 4, 8, 16, 16] {
        let slots = take_all(&limiter, &endpoint);
        assert_eq!(slots.len(), expected);
        slots
            .into_iter()
            .for_each(|slot| assert_eq!(slot.finish(&ACCEPTED, version("old")), Consequence::Counts));
    }
    take(&limiter, &endpoint).unwrap().finish(&failure(None), version("old"));
    assert_eq!(take_all(&limiter, &endpoint).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn each_tenant_gets_at_most_half_of_the_free_connections_and_so_do_all_failing_endpoints() {
    for (tenants, failing_for, expected) in
        [(1, None, 8), (100, None, 16), (100, Some(DAY), 8), (1, Some(DAY), 4)]
    {
        let limiter = new_limiter(16);
        let read = |id: usize| read(&limiter, &id.to_string(), &(id % tenants).to_string(), failing_for);
        let endpoints: Vec<_> = (0..100).map(read).collect();
        assert_eq!(Vec::from_iter(endpoints.iter().filter_map(|one| take(&limiter, one))).len(), expected);
    }
    let limiter = new_limiter(1);
    assert!(take(&limiter, &read(&limiter, "a", "acme", Some(DAY))).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_delivery_joins_the_line_after_a_short_wait_and_later_ones_join_at_once() {
    let limiter = new_limiter(16);
    let endpoint = read(&limiter, "a", "acme", None);
    let (first, began) = (take(&limiter, &endpoint), Instant::now());
    assert!(limiter.slot(&endpoint, delivery(10, Turn::New)).await.is_none());
    assert_eq!(began.elapsed(), MAX_WAIT);
    drop(first);
    let is_sent = |seq, turn| limiter.slot(&endpoint, delivery(seq, turn)).now_or_never().unwrap().is_some();
    assert!(!is_sent(11, Turn::New));
    assert!(is_sent(9, Turn::New) && is_sent(11, Turn::Woken) && is_sent(11, Turn::InRun));
}

#[tokio::test(start_paused = true)]
async fn only_a_failing_endpoints_delivery_joins_the_line_while_all_connections_are_in_use() {
    for (failing_for, is_sent) in [(None, true), (Some(SECOND), false)] {
        let limiter = new_limiter(2);
        let [a, b] = ["a", "b"].map(|id| read(&limiter, id, id, None));
        let endpoint = read(&limiter, "c", "c", failing_for);
        let in_flight = [&a, &b].map(|other| take(&limiter, other).unwrap());
        let respond = async {
            sleep(20 * MAX_WAIT).await;
            drop(in_flight);
        };
        let (slot, ()) = tokio::join!(limiter.slot(&endpoint, delivery(1, Turn::New)), respond);
        assert_eq!(slot.is_some(), is_sent);
    }
}

#[tokio::test(start_paused = true)]
async fn a_delivery_for_a_busy_endpoint_joins_the_line_once_others_could_have_had_a_connection() {
    let limiter = new_limiter(2);
    let [busy, other] = ["a", "b"].map(|id| read(&limiter, id, id, None));
    let (_in_flight, last, began) = (take(&limiter, &busy), take(&limiter, &other), Instant::now());
    let respond = async {
        sleep(SECOND + MAX_WAIT / 2).await;
        drop(last);
    };
    let (slot, ()) = tokio::join!(limiter.slot(&busy, delivery(2, Turn::New)), respond);
    assert!(slot.is_none());
    assert_eq!(began.elapsed(), SECOND + MAX_WAIT / 2 + MAX_WAIT);
}

#[tokio::test(start_paused = true)]
async fn a_burst_joins_its_line_even_if_it_uses_the_only_connection() {
    let limiter = new_limiter(1);
    let endpoint = read(&limiter, "a", "acme", None);
    let _in_flight = take(&limiter, &endpoint);
    assert!(timeout(DAY, limiter.slot(&endpoint, delivery(2, Turn::New))).await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_freed_connection_of_a_full_sink_goes_to_the_first_delivery_without_waking_all_others() {
    let (limiter, polls) = (&new_limiter(2), &Cell::new(0));
    let other = read(limiter, "other", "rival", None);
    let _in_flight = take(limiter, &other);
    let endpoints = Vec::from_iter((0..50).map(|id| read(limiter, &id.to_string(), "acme", None)));
    let send = async |endpoint| {
        let mut slot = pin!(limiter.slot(endpoint, delivery(1, Turn::New)));
        let counted = poll_fn(|context| {
            polls.set(polls.get() + 1);
            slot.as_mut().poll(context)
        });
        let _slot = counted.await.unwrap();
        sleep(SECOND).await;
        endpoint.id.clone()
    };
    let sent: Vec<_> = endpoints.iter().map(send).collect::<FuturesUnordered<_>>().collect().await;
    assert!(sent.iter().eq(endpoints.iter().map(|endpoint| &endpoint.id)), "{sent:?}");
    assert!(polls.get() <= 3 * endpoints.len(), "{polls:?}");
}

#[tokio::test(start_paused = true)]
async fn deliveries_for_a_prompt_endpoint_wait_longer_and_may_pass_its_line() {
    let limiter = new_limiter(256);
    let endpoint = read(&limiter, "a", "acme", None);
    warm_up(&limiter, &endpoint, Duration::from_millis(40)).await;
    let (_in_flight, began) = (take_all(&limiter, &endpoint), Instant::now());
    limiter.state().lines.found("a", 1);
    let wait = async |seq| limiter.slot(&endpoint, delivery(seq, Turn::New)).map(|_| began.elapsed()).await;
    let waits = futures_util::future::join_all((2..22).map(wait)).await;
    assert_eq!(waits, [&[MAX_PROMPT_WAIT; 16][..], &[Duration::ZERO; 4]].concat());
}

#[tokio::test(start_paused = true)]
async fn retry_after_pauses_the_endpoint_and_only_the_first_such_failure_uses_an_attempt() {
    let limiter = new_limiter(256);
    let endpoint = read(&limiter, "a", "acme", None);
    warm_up(&limiter, &endpoint, Duration::ZERO).await;
    let results = [failure(Some(5 * SECOND)), failure(Some(2 * DAY)), ACCEPTED, failure(None)];
    let slots = take_all(&limiter, &endpoint).into_iter().zip(&results);
    let consequences: Vec<_> = slots.map(|(slot, result)| slot.finish(result, version("old"))).collect();
    assert_eq!(consequences, [Counts, JoinsLine, Counts, Counts]);
    read(&limiter, "a", "acme", None);
    assert_eq!(
        pause(&limiter, &endpoint),
        Some(DAY),
        "neither an older request nor an older row ends a pause"
    );
    assert!(take(&limiter, &endpoint).is_none() && wake(&limiter).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_failed_probe_pauses_for_a_tenth_of_the_outage_but_at_most_a_minute() {
    for (failing_for, expected) in
        [(9 * SECOND, None), (50 * SECOND, Some(5 * SECOND)), (DAY, Some(60 * SECOND))]
    {
        let limiter = new_limiter(16);
        let endpoint = read(&limiter, "a", "acme", Some(failing_for));
        let consequence = take(&limiter, &endpoint).unwrap().finish(&failure(None), version("old"));
        assert_eq!(
            (pause(&limiter, &endpoint), consequence == Consequence::FailedProbe),
            (expected, expected.is_some())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_type_leaves_the_next_probe_to_a_type_that_has_not_failed() {
    let limiter = new_limiter(16);
    let endpoint = read(&limiter, "a", "acme", Some(DAY));
    let paid = Delivery { event_type: EventType::of(Some("Paid")), ..delivery(2, Turn::Woken) };
    let is_sent = |delivery| limiter.slot(&endpoint, delivery).now_or_never().unwrap().is_some();
    let probe = take(&limiter, &endpoint).unwrap();
    assert!(!is_sent(paid));
    probe.finish(&failure(None), version("old"));
    assert!(!is_sent(delivery(1, Turn::Woken)) && is_sent(paid));
}

#[tokio::test(start_paused = true)]
async fn a_probe_that_hangs_at_the_old_url_neither_delays_nor_pauses_a_repaired_endpoint() {
    let limiter = new_limiter(16);
    let endpoint = read(&limiter, "a", "acme", Some(DAY));
    let probe = take(&limiter, &endpoint).unwrap();
    assert!(limiter.slot(&endpoint, delivery(2, Turn::New)).now_or_never().unwrap().is_none());
    limiter.state().connections.update(&[row("a", "acme", "new", None)], Instant::now());
    assert_eq!(wake(&limiter), [("a".to_owned(), 1)]);
    assert_eq!(probe.finish(&failure(Some(DAY)), version("old")), Consequence::JoinsLine);
    assert_eq!(pause(&limiter, &endpoint), None);
}

#[tokio::test(start_paused = true)]
async fn a_wake_fills_the_room_of_each_endpoint_only_once() {
    for (response_ms, failing_for, expected) in [(300, None, 16), (40, None, 48), (0, Some(DAY), 1)] {
        let limiter = new_limiter(256);
        warm_up(&limiter, &read(&limiter, "a", "acme", None), Duration::from_millis(response_ms)).await;
        read(&limiter, "a", "acme", failing_for);
        limiter.state().lines.found("a", 1);
        assert_eq!(wake(&limiter), [("a".to_owned(), expected)]);
        assert_eq!(wake(&limiter), []);
        advance(SECOND).await;
        {
            let State { connections, lines } = &mut *limiter.state();
            lines.forget_overdue(connections, &queue());
        }
        assert_eq!(wake(&limiter).len(), 1, "another relay has claimed the woken deliveries");
    }
}

#[tokio::test(start_paused = true)]
async fn a_tenant_gets_only_its_share_while_the_queue_is_at_a_limit() {
    let limiter = new_limiter(256);
    let (large, small) = (read(&limiter, "a", "acme", None), read(&limiter, "b", "rival", None));
    warm_up(&limiter, &large, Duration::ZERO).await;
    let sent = |endpoint, turn, count: i64| {
        (0..count)
            .filter_map(|seq| limiter.slot(endpoint, delivery(seq, turn)).now_or_never().unwrap())
            .count()
    };
    let one_share = || {
        assert_eq!(wake(&limiter), [("a".to_owned(), 10)]);
        (0..10).for_each(|_| limiter.state().lines.arrived("a"));
        assert_eq!(wake(&limiter), []);
    };
    limiter.state().connections.shares.reach_limit("q", RateLimit::per_second(20));
    assert_eq!(
        [sent(&large, Turn::New, 50), sent(&large, Turn::Woken, 50), sent(&small, Turn::New, 1)],
        [10, 20, 1]
    );
    one_share();
    limiter.state().connections.shares.end_round("q");
    one_share();
    advance(DAY).await;
    limiter.state().connections.shares.end_round("q");
    assert_eq!(sent(&large, Turn::New, 50), 50);
}

#[tokio::test(start_paused = true)]
async fn lines_keep_most_of_the_rate_however_slowly_a_burst_is_set_aside() {
    for claims in [100_u32, 5000] {
        let limiter = new_limiter(256);
        let endpoint = read(&limiter, "a", "acme", None);
        warm_up(&limiter, &endpoint, SECOND).await;
        limiter.state().connections.shares.reach_limit("q", RateLimit::per_second(10));
        limiter.state().lines.found("a", 0);
        let mut sent = 0;
        for _ in 0..claims {
            advance(100 * SECOND / claims).await;
            assert!(limiter.slot(&endpoint, delivery(1_000_000, Turn::New)).await.is_none());
            for _ in wake(&limiter).into_iter().flat_map(|(_, count)| 0..count) {
                limiter.state().lines.arrived("a");
                sent += u32::from(take(&limiter, &endpoint).is_some());
            }
        }
        assert!((780..=810).contains(&sent), "{sent} were sent in 100 seconds with {claims} claims");
    }
}

#[tokio::test(start_paused = true)]
async fn lines_take_turns_for_their_tenants_share() {
    let limiter = new_limiter(2);
    for id in ["a", "b", "c"] {
        read(&limiter, id, "acme", None);
        limiter.state().lines.found(id, 1);
    }
    let mut woken = Vec::new();
    for _ in 0..3 {
        let [(id, 1)] = &wake(&limiter)[..] else { panic!("the tenant has one connection") };
        limiter.state().lines.arrived(id);
        woken.push(id.clone());
    }
    woken.sort();
    assert_eq!(woken, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_fast_line_is_not_woken_ahead_while_another_has_no_connection() {
    let limiter = new_limiter(1);
    let fast = read(&limiter, "fast", "acme", None);
    warm_up(&limiter, &fast, Duration::from_millis(40)).await;
    limiter.state().lines.found("fast", 1);
    assert_eq!(wake(&limiter), [("fast".to_owned(), 3)]);
    (0..3).for_each(|_| limiter.state().lines.arrived("fast"));
    let last = take(&limiter, &fast);
    read(&limiter, "other", "rival", None);
    limiter.state().lines.found("other", 1);
    assert_eq!(wake(&limiter), []);
    drop(last);
    assert_eq!(wake(&limiter), [("other".to_owned(), 1)]);
}
