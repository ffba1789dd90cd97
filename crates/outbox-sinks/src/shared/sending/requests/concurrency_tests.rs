//! Tests how connections are shared among keys, queues and destinations.

use futures_util::FutureExt;
use tokio::time::advance;

use super::*;

fn lane(queue: &str, destination: &str) -> LaneKey {
    Arc::new((queue.to_owned(), destination.to_owned()))
}

/// Takes all connections that the lane may use now.
fn take_all<'l>(limiter: &'l ConcurrencyLimiter, lane: &'l LaneKey) -> Vec<Slot<'l>> {
    std::iter::from_fn(|| limiter.slot(lane, Rank::Seq(0)).now_or_never()).collect()
}

fn overload() -> SendResult {
    SendResult::refused(ErrorKind::Load, "429")
}

#[tokio::test(start_paused = true)]
async fn the_oldest_event_goes_first_unless_another_has_waited_too_long() {
    let (limiter, lane) = (ConcurrencyLimiter::new(1), lane("q", ""));
    let slot = limiter.slot(&lane, Rank::Seq(1)).await;
    let mut newer = Box::pin(limiter.slot(&lane, Rank::Seq(9)));
    assert!(newer.as_mut().now_or_never().is_none());
    drop(slot);
    let slot = limiter.slot(&lane, Rank::Seq(2)).now_or_never().expect("the busy key's next event is older");
    advance(MAX_OVERTAKEN_TIME).await;
    drop(slot);
    assert!(limiter.slot(&lane, Rank::Seq(3)).now_or_never().is_none());
    assert!(newer.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_busy_key_of_an_unordered_queue_leaves_connections_for_quiet_keys() {
    let (limiter, lane) = (ConcurrencyLimiter::new(16), lane("q", ""));
    let take_busy =
        || std::iter::from_fn(|| limiter.slot(&lane, Rank::Key(1)).now_or_never()).collect::<Vec<_>>();
    assert_eq!(take_busy().len(), 16, "no other key is in use");
    limiter.slot(&lane, Rank::Key(2)).await.finish();
    let busy = take_busy();
    assert_eq!(busy.len(), 14);
    let mut waiting = Box::pin(limiter.slot(&lane, Rank::Key(1)));
    assert!(waiting.as_mut().now_or_never().is_none());
    assert!(limiter.slot(&lane, Rank::Key(3)).now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_free_connection_goes_to_the_queue_with_the_fewest() {
    let (limiter, busy, quiet) = (ConcurrencyLimiter::new(4), lane("busy", ""), lane("quiet", ""));
    let mut slots = take_all(&limiter, &busy);
    assert_eq!(slots.len(), 4);
    let (mut more, mut other) =
        (Box::pin(limiter.slot(&busy, Rank::Seq(1))), Box::pin(limiter.slot(&quiet, Rank::Seq(9))));
    assert!(more.as_mut().now_or_never().is_none() && other.as_mut().now_or_never().is_none());
    slots.pop();
    assert!(more.as_mut().now_or_never().is_none());
    assert!(other.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_slow_destination_leaves_connections_for_the_others() {
    let (limiter, slow, prompt) = (ConcurrencyLimiter::new(16), lane("q", "slow"), lane("q", "prompt"));
    let slots = take_all(&limiter, &slow);
    assert_eq!(slots.len(), 14, "two connections are reserved");
    advance(Duration::from_secs(5)).await;
    assert!(limiter.is_slow("q", "slow") && !limiter.is_slow("q", "prompt"));
    limiter.slot(&prompt, Rank::Seq(0)).now_or_never().expect("a reserved connection").finish();
    slots.into_iter().for_each(Slot::finish);
    assert_eq!(take_all(&limiter, &slow).len(), 8, "another destination is in use");
    assert_eq!(take_all(&limiter, &prompt).len(), 14, "it may become slow too");
    advance(RESERVATION_TIME).await;
    assert_eq!(take_all(&limiter, &slow).len(), 14);
}

#[tokio::test(start_paused = true)]
async fn a_single_prompt_destination_uses_all_connections() {
    let (limiter, only) = (ConcurrencyLimiter::new(16), lane("q", "only"));
    limiter.slot(&only, Rank::Seq(0)).await.finish();
    assert_eq!(take_all(&limiter, &only).len(), 16);
    advance(SLOW_RESPONSE_TIME).await;
    assert_eq!(take_all(&limiter, &only).len(), 14, "it may have become slow while it was idle");
}

#[tokio::test(start_paused = true)]
async fn one_destinations_rate_limit_does_not_throttle_the_others() {
    let (limiter, limited, other) = (ConcurrencyLimiter::new(16), lane("q", "limited"), lane("q", ""));
    let began = Instant::now();
    advance(Duration::from_millis(1)).await;
    // A rate limiter accepts a request now and then.
    for _ in 0..100 {
        limiter.slot(&limited, Rank::Seq(0)).await.record(&SendResult::Accepted { receipt: None });
        limiter.slot(&limited, Rank::Seq(0)).await.record(&overload());
    }
    for _ in 0..100 {
        limiter.slot(&limited, Rank::Seq(0)).await.record(&overload());
    }
    assert_eq!(take_all(&limiter, &limited).len(), 1);
    assert!(limiter.slot(&limited, Rank::Seq(0)).await.is_unavailable(began));
    assert_eq!(take_all(&limiter, &other).len(), 16);
    assert!(!limiter.slot(&other, Rank::Seq(0)).await.is_unavailable(began));
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_many_destinations_stops_the_batch() {
    let (limiter, began) = (ConcurrencyLimiter::new(16), Instant::now());
    advance(Duration::from_millis(1)).await;
    for destination in 0..20 {
        limiter.slot(&lane("q", &destination.to_string()), Rank::Seq(0)).await.record(&overload());
    }
    assert!(limiter.slot(&lane("q", "other"), Rank::Seq(0)).await.is_unavailable(began));
}

#[tokio::test(start_paused = true)]
async fn idle_lanes_are_dropped() {
    let limiter = ConcurrencyLimiter::new(16);
    for destination in 0..10_000 {
        limiter.slot(&lane("q", &destination.to_string()), Rank::Seq(0)).await.finish();
    }
    assert!(limiter.0.lock().lanes.len() <= MAX_IDLE_LANES + 1);
}
