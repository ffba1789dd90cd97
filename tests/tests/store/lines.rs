//! Tests the lines in which deliveries wait for their endpoints, and the endpoints' pauses.

use std::time::Duration;

use outbox_store::lines::{LineId, LinePage, Wake, Woken, join_line};
use outbox_store::routing::{DisableRule, EndpointFilter, EndpointHealth, EndpointResult};
use outbox_store::stored_error::ENDPOINT_IS_FAILING;
use outbox_store::{Change, Store, Verdict};
use outbox_tests::contract::{Relay, insert, retry, row};
use outbox_tests::harness::SqlHarness;

use crate::engines::{on_each_engine, on_each_postgres};
use crate::routing::{add_endpoint, copy_of};

const DAY: Duration = Duration::from_hours(24);

/// Settles one delivery with a key of its own for each pair of an endpoint and a verdict. Returns the relay and the deliveries' seqs.
async fn settled(h: &dyn SqlHarness, deliveries: &[(&str, Verdict)]) -> (Relay, Vec<i64>) {
    insert(h, &Vec::from_iter((0..deliveries.len()).map(|n| row(&n.to_string(), &n.to_string())))).await;
    let mut relay = Relay::with(h, |policy| "q".clone_into(&mut policy.name)).await;
    let sources = h.rows().await;
    let copies =
        sources.iter().zip(deliveries).map(|(source, (endpoint, _))| copy_of(source, "q", Some(endpoint)));
    relay.store.routing().insert_copies(copies.collect()).await.unwrap();
    let claim = relay.rows().await;
    relay.settle(&claim, &Vec::from_iter(deliveries.iter().map(|(_, verdict)| verdict.clone()))).await;
    (relay, claim.events.iter().map(|event| event.seq).collect())
}

async fn wake(relay: &Relay, endpoint: &str, limit: u32) -> Woken {
    let wake = Wake { line: LineId::of(endpoint), from_seq: 0, limit, is_probe: false };
    relay.store.routing().wake_lines("q", vec![wake]).await.unwrap()[0]
}

/// Records a result of the endpoint `a`, which may fail for five days. Returns its row.
async fn record(store: &dyn Store, error: Option<&str>, pause: Duration) -> EndpointHealth {
    let result = EndpointResult { id: "a".to_owned(), error: error.map(str::to_owned), pause };
    let rule = DisableRule { after: 5 * DAY, max_gap: 6 * DAY };
    store.routing().record_endpoint_results(vec![result], Some(rule)).await.unwrap();
    health(store).await
}

async fn health(store: &dyn Store) -> EndpointHealth {
    store.routing().endpoint_health(&EndpointFilter::default(), 1).await.unwrap().remove(0)
}

/// Moves columns of the endpoint into the past.
async fn age(h: &dyn SqlHarness, columns: &[&str], days: i64) {
    let time = if h.concurrent_writers() {
        format!("interval '{days} days'")
    } else {
        (days * 86_400_000).to_string()
    };
    for column in columns {
        h.sql(&format!("UPDATE outbox_endpoints SET {column} = {column} - {time}")).await;
    }
}

#[tokio::test]
async fn a_line_uses_no_attempts_and_is_woken_oldest_first() {
    on_each_engine(async |h| {
        let (mut relay, seqs) = settled(h, &["a", "b", "a", "a"].map(|id| (id, join_line()))).await;
        relay.expect_empty().await;
        let log = "SELECT status FROM outbox_deliveries WHERE attempts = 0 AND error IS NULL AND next_attempt_at IS NULL";
        assert_eq!(h.texts(log).await, ["waiting"; 4]);

        let store = h.store().await;
        let routing = store.routing();
        let mut expected = [(LineId::of("a"), "a", seqs[0]), (LineId::of("b"), "b", seqs[1])];
        expected.sort_unstable();
        for (from, limit, expected) in [(LineId::FIRST, 9, &expected[..]), (LineId::FIRST, 1, &expected[..1]), (expected[1].0, 9, &expected[1..])] {
            let lines = routing.lines("q", from, limit).await.unwrap();
            assert_eq!(Vec::from_iter(lines.iter().map(|line| (line.id, &*line.endpoint, line.first_seq))), expected);
        }

        assert_eq!(wake(&relay, "a", 2).await, Woken { count: 2, last_seq: seqs[2] });
        assert!(routing.is_backed_up("q", 2).await.unwrap() && !routing.is_backed_up("q", 3).await.unwrap());
        assert_eq!(relay.drain().await, ["0", "2"]);
        assert_eq!([wake(&relay, "a", 2).await.count, wake(&relay, "a", 2).await.count], [1, 0]);
        store.set_paused("q", true).await.unwrap();
        assert!(routing.is_backed_up("q", 3).await.unwrap());
    })
    .await;
}

#[tokio::test]
async fn a_probe_is_the_newest_of_the_least_attempted_deliveries() {
    on_each_engine(async |h| {
        let (relay, seqs) = settled(h, &["a"; 3].map(|id| (id, join_line()))).await;
        assert!(relay.store.stats().await.unwrap().iter().all(|queue| queue.blocked_keys == 0));
        h.sql(&format!("UPDATE outbox_tasks SET retry_count = 1 WHERE seq = {}", seqs[2])).await;
        let probe = Wake { line: LineId::of("a"), from_seq: 0, limit: 1, is_probe: true };
        let woken = relay.store.routing().wake_lines("q", vec![probe; 4]).await.unwrap();
        assert_eq!(Vec::from_iter(woken.iter().map(|woken| woken.last_seq)), [seqs[1], seqs[0], seqs[2], 0]);
    })
    .await;
}

#[tokio::test]
async fn a_line_is_read_in_both_directions_and_woken_from_any_seq() {
    on_each_engine(async |h| {
        let (relay, seqs) = settled(h, &["a", "a", "b", "a", "a", "a"].map(|id| (id, join_line()))).await;
        let (routing, line) = (relay.store.routing(), LineId::of("a"));
        for (is_newest_first, expected) in [(false, [seqs[1], seqs[3]]), (true, [seqs[4], seqs[3]])] {
            let page = LinePage { first_seq: seqs[1], last_seq: seqs[4], limit: 2, is_newest_first };
            let entries = routing.read_line("q", line, page).await.unwrap();
            assert_eq!(Vec::from_iter(entries.iter().map(|entry| entry.seq)), expected);
        }
        let wake = Wake { line, from_seq: seqs[3], limit: 1, is_probe: false };
        assert_eq!(routing.wake_lines("q", vec![wake]).await.unwrap()[0].last_seq, seqs[3]);
    })
    .await;
}

#[tokio::test]
async fn a_wake_skips_locked_rows() {
    on_each_postgres(async |h| {
        let (mut relay, seqs) = settled(h, &[("a", join_line()), ("a", join_line())]).await;
        h.sql("BEGIN").await;
        h.sql(&format!("SELECT FROM outbox_tasks WHERE seq = {} FOR UPDATE", seqs[0])).await;
        assert_eq!(wake(&relay, "a", 1).await, Woken { count: 1, last_seq: seqs[1] });
        h.sql("COMMIT").await;
        assert_eq!(relay.drain().await, ["1"]);
    })
    .await;
}

#[tokio::test]
async fn a_pause_outlasts_older_results_but_not_retry_now() {
    on_each_engine(async |h| {
        add_endpoint(h, "a", "q", "acme").await;
        settled(h, &[("a", join_line()), ("a", retry())]).await;
        let store = &*h.store().await;
        let paused = record(store, Some("HTTP 429"), DAY).await;
        assert!(paused.paused_until > paused.failing_since);
        assert_eq!(record(store, Some("HTTP 500"), Duration::ZERO).await.paused_until, paused.paused_until);
        assert_eq!(record(store, None, Duration::ZERO).await.paused_until, paused.paused_until);
        for (limit, expected) in [(1, 1), (9, 2)] {
            assert_eq!(
                store.routing().waiting_deliveries(&[health(store).await], limit).await.unwrap(),
                [expected]
            );
        }

        let delivery = h.rows().await.pop().unwrap().id;
        store.admin().change(&Change::RetryNow, &[delivery], None).await.unwrap();
        let resumed = health(store).await;
        assert_eq!((resumed.paused_until, resumed.failing_since), (None, paused.failing_since));
    })
    .await;
}

#[tokio::test]
async fn a_success_resumes_an_endpoints_failed_probes_and_a_change_all_its_retries() {
    // Each case has the days of failures, the change that ends them instead of a success, and the resumed deliveries.
    for (days, change, resumed) in
        [(0, None, &[][..]), (1, None, &["0"]), (0, Some("url = 'corrected'"), &["0", "1"])]
    {
        on_each_engine(async |h| {
            add_endpoint(h, "a", "q", "acme").await;
            let probe = || Verdict::Retry { after: DAY, error: format!("{ENDPOINT_IS_FAILING}: HTTP 500") };
            let (mut relay, _) =
                settled(h, &[("a", probe()), ("a", retry()), ("b", probe()), ("a", join_line())]).await;
            let store = &*h.store().await;
            record(store, Some("HTTP 500"), Duration::ZERO).await;
            // A negative age keeps a slow test from reaching the time that makes a repair.
            age(h, &["failing_since"], if days == 0 { -1 } else { days }).await;
            match change {
                Some(change) => h.sql(&format!("UPDATE outbox_endpoints SET {change}")).await,
                None => assert_eq!(record(store, None, Duration::ZERO).await.failing_since, None),
            }
            for expected in [u32::from(!resumed.is_empty()), 0] {
                assert_eq!(store.routing().resume_repaired_endpoints().await.unwrap(), expected);
            }
            assert_eq!(relay.drain().await, resumed);
        })
        .await;
    }
}

#[tokio::test]
async fn time_without_requests_does_not_count_as_failing() {
    // The data of releases before 0.1.2 has no `paused_until`.
    for (quiet_days, has_pause, is_disabled) in
        [(5, true, true), (7, true, false), (10, false, true), (12, false, false)]
    {
        on_each_engine(async |h| {
            add_endpoint(h, "a", "q", "acme").await;
            let store = &*h.store().await;
            let first = record(store, Some("HTTP 500"), Duration::ZERO).await;
            age(h, &["failing_since", "paused_until"], quiet_days).await;
            if !has_pause {
                h.sql("UPDATE outbox_endpoints SET paused_until = NULL").await;
            }
            let second = record(store, Some("HTTP 500"), Duration::ZERO).await;
            assert_eq!(second.disabled_at.is_some(), is_disabled, "{quiet_days} days");
            assert!(is_disabled || second.failing_since >= first.failing_since);
        })
        .await;
    }
}
