//! Tests the shared concurrency limit against simulated receivers, on a paused clock.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::interface::{ErrorKind, SendResult};
use crate::shared::sending::requests::concurrency::{ConcurrencyLimiter, Rank};

const CONCURRENCY: usize = 32;
const EVENTS: usize = 1000;
const RESPONSE_TIME: Duration = Duration::from_millis(200);

/// A proxy rejects a request at once, whereas an application may take as long as for any other request.
const REJECTION_TIMES: [Duration; 2] = [Duration::from_millis(10), RESPONSE_TIME];

/// A rejected event is sent again after this many others, like one that was snoozed.
const RETRY_DISTANCE: usize = 50;

/// How often an event is sent if even an idle receiver would reject it.
const MAX_FUTILE_SENDS: usize = 2;

/// Sends events to the destinations in turn, and returns the receiver's concurrency limit at the end. `accepts` gets
/// the event's number, and the number of requests that the receiver is working on.
async fn final_limit(
    destinations: usize,
    rejection_time: Duration,
    accepts: impl Fn(usize, usize) -> bool,
) -> usize {
    let limiter = ConcurrencyLimiter::new(CONCURRENCY);
    let backlog: RefCell<VecDeque<_>> = RefCell::new((0..EVENTS).map(|event| (event, 1)).collect());
    let working = Cell::new(0);
    let next = || backlog.borrow_mut().pop_front();
    let sender = async |_| {
        while let Some((event, sends)) = next() {
            let lane = Arc::new(("q".to_owned(), (event % destinations).to_string()));
            let slot = limiter.slot(&lane, Rank::Seq(0)).await;
            if accepts(event, working.get()) {
                working.set(working.get() + 1);
                sleep(RESPONSE_TIME).await;
                working.set(working.get() - 1);
                slot.record(&SendResult::Accepted { receipt: None });
            } else {
                sleep(rejection_time).await;
                slot.record(&SendResult::refused(ErrorKind::Load, "503"));
                if sends < MAX_FUTILE_SENDS || accepts(event, 0) {
                    let position = RETRY_DISTANCE.min(backlog.borrow().len());
                    backlog.borrow_mut().insert(position, (event, sends + 1));
                }
            }
            slot.finish();
        }
    };
    join_all((0..CONCURRENCY).map(sender)).await;
    // Events without a destination are subject only to the receiver's limit.
    let lane = Arc::new(("q".to_owned(), String::new()));
    let slots: Vec<_> = std::iter::from_fn(|| limiter.slot(&lane, Rank::Seq(0)).now_or_never()).collect();
    slots.len()
}

#[tokio::test(start_paused = true)]
async fn destinations_that_reject_every_request_do_not_throttle_the_others() {
    for (destinations, tenths_down) in [(100, 1), (100, 7), (EVENTS, 1)] {
        for rejection_time in REJECTION_TIMES {
            let limit = final_limit(destinations, rejection_time, |event, _| event % 10 >= tenths_down).await;
            assert_eq!(limit, CONCURRENCY, "{tenths_down} tenths of {destinations}, {rejection_time:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn destinations_with_their_own_rate_limits_do_not_throttle_the_others() {
    for rejection_time in REJECTION_TIMES {
        // Five of the destinations accept only every other event.
        let limit = final_limit(50, rejection_time, |event, _| event % 10 != 0 || event % 100 < 50).await;
        assert_eq!(limit, CONCURRENCY, "{rejection_time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_receiver_gets_fewer_requests_however_many_destinations_it_has() {
    const CAPACITY: usize = 8;
    for destinations in [4, 20, 200, EVENTS] {
        for rejection_time in REJECTION_TIMES {
            let limit = final_limit(destinations, rejection_time, |_, working| working < CAPACITY).await;
            // The limit keeps growing until a request is rejected, so it can exceed the capacity by one.
            assert!(
                (CAPACITY..=CAPACITY + 1).contains(&limit),
                "{limit} for {destinations} destinations, {rejection_time:?}"
            );
        }
    }
}
