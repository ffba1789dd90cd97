//! Checks that a relay never sleeps through an event that it could claim.

use outbox_sinks::scripted::Reply;
use outbox_tests::contract::{Relay, When, insert};
use tokio::time::sleep;

use super::fixture::{DELAY, QUIET_TIME, event, on_each_postgres_queue, on_each_queue};

/// On SQLite, the open transaction would keep the relay from claiming and therefore from falling asleep.
#[tokio::test]
async fn a_transaction_that_was_open_before_the_relay_slept_is_delivered() {
    on_each_postgres_queue(async |f| {
        let mut late = f.h.begin().await;
        late.insert(&event("a")).await;
        f.insert("b").await;
        f.start_relay().await;
        f.until_published("b").await;
        f.until_asleep().await;
        late.commit().await;
        f.until_published("a").await;
    })
    .await;
}

#[tokio::test]
async fn a_transaction_that_opens_while_the_relay_sleeps_is_delivered() {
    on_each_queue(async |f| {
        f.start_idle_relay().await;
        let mut late = f.h.begin().await;
        late.insert(&event("a")).await;
        if f.h.concurrent_writers() {
            f.insert("b").await;
            f.until_published("b").await;
        }
        sleep(QUIET_TIME).await;
        late.commit().await;
        f.until_published("a").await;
    })
    .await;
}

#[tokio::test]
async fn an_event_behind_a_key_in_flight_follows_its_settle() {
    for relays in [1, 2] {
        on_each_queue(async |f| {
            for _ in 0..relays {
                f.start_idle_relay().await;
            }
            // The claim that leaves the follower behind returns nothing at first, and then another key.
            for (first, follower, other) in [("a1", "a2", ""), ("b1", "b2", "c")] {
                f.hold(first).await;
                f.insert(&format!("{follower} {other}")).await;
                f.until_published(other).await;
                f.until_asleep().await;
                f.answer_held(&Reply::Ack);
                f.until_published(&format!("{first} {follower}")).await;
            }
        })
        .await;
    }
}

#[tokio::test]
async fn an_event_behind_another_relays_key_follows_its_last_settle() {
    for other in ["", "b"] {
        on_each_queue(async |f| {
            let mut stopping = Relay::with(f.h, |policy| policy.clone_from(&f.policy)).await;
            f.insert("a1").await;
            let claim = stopping.expect(&["a1"]).await;
            f.start_idle_relay().await;
            f.insert(&format!("a2 {other}")).await;
            f.until_published(other).await;
            f.until_asleep().await;
            stopping.publish(&claim).await;
            f.until_published("a2").await;
        })
        .await;
    }
}

#[tokio::test]
async fn a_retry_and_its_followers_are_delivered() {
    for relays in [1, 2] {
        on_each_queue(async |f| {
            for _ in 0..relays {
                f.start_idle_relay().await;
            }
            for (failing, labels) in [("a", "a"), ("b1", "b1 b2 b3 c")] {
                f.reply_once(failing, Reply::Nack("try again".to_owned()));
                f.insert(labels).await;
                f.until_published(labels).await;
                f.until_asleep().await;
            }
        })
        .await;
    }
}

#[tokio::test]
async fn an_event_behind_a_retry_in_flight_follows_its_settle() {
    on_each_queue(async |f| {
        let mut replies = [Reply::Nack("try again".to_owned()), Reply::Hold].into_iter();
        f.sink.set_script(move |_| replies.next().unwrap_or(Reply::Ack));
        f.start_idle_relay().await;
        f.insert("a1").await;
        f.until("the retry is in flight", async || f.sink.held() == 1).await;
        f.insert("a2 b").await;
        f.until_published("b").await;
        f.until_asleep().await;
        f.answer_held(&Reply::Ack);
        f.until_published("a1 a2").await;
    })
    .await;
}

#[tokio::test]
async fn delayed_events_that_are_written_with_a_ready_one_are_delivered() {
    on_each_queue(async |f| {
        f.start_idle_relay().await;
        insert(f.h, &[event("a").when(When::In(DELAY)), event("b").when(When::In(DELAY * 2)), event("c")])
            .await;
        f.until_published("a b c").await;
    })
    .await;
}

#[tokio::test]
async fn a_delayed_event_is_delivered_while_a_batch_is_in_flight() {
    on_each_queue(async |f| {
        f.start_idle_relay().await;
        f.hold("a").await;
        insert(f.h, &[event("b").when(When::In(DELAY))]).await;
        f.until_published("b").await;
        f.answer_held(&Reply::Ack);
    })
    .await;
}

#[tokio::test]
async fn a_second_relay_takes_over_when_the_first_stops() {
    on_each_queue(async |f| {
        f.start_idle_relay().await;
        f.start_idle_relay().await;
        insert(f.h, &[event("a"), event("b").when(When::In(DELAY))]).await;
        f.until_published("a").await;
        f.stop_first_relay().await;
        f.until_published("b").await;
        f.until_asleep().await;
        f.insert("c").await;
        f.until_published("c").await;
    })
    .await;
}

#[tokio::test]
async fn a_locked_row_beside_a_claimable_one_is_delivered_once_it_is_unlocked() {
    on_each_postgres_queue(async |f| {
        let relay = f.start_idle_relay().await;
        let mut lock = f.h.begin().await;
        let gate = relay.claim_gate.lock().await;
        lock.lock_row(f.insert("a b").await[0]).await;
        drop(gate);
        f.until_published("b").await;
        sleep(DELAY).await;
        lock.rollback().await;
        f.until_published("a").await;
    })
    .await;
}

#[tokio::test]
async fn events_that_exceed_batch_or_batch_bytes_are_delivered() {
    for limits in [(1, 1 << 20), (500, 1)] {
        on_each_queue(async |f| {
            (f.policy.batch, f.policy.batch_bytes) = limits;
            let relay = f.start_idle_relay().await;
            f.insert("a1 a2 b c a3").await;
            f.until_published("a1 a2 b c a3").await;
            assert_eq!(relay.activity().batches.len(), 5);
        })
        .await;
    }
}
