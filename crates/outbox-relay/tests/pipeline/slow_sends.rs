//! Tests sends that take a large part of `publish_timeout`, on a clock that the test moves.

use outbox_sinks::scripted::Reply;

use crate::fixture::{Fixture, PUBLISH_TIMEOUT, TIMEOUT, pass};

/// The backlog takes longer than a batch may last, but each send takes less than half of `publish_timeout`.
#[tokio::test]
async fn a_healthy_request_is_not_abandoned_when_its_batch_runs_out_of_time() {
    let fixture = Fixture::new(|_| Reply::Hold).await;
    for _ in 0..3 {
        fixture.insert("default", "a", "1").await;
    }
    let (shutdown, run) = fixture.start();
    for sends in 1..=3 {
        assert!(fixture.controller.wait_for(TIMEOUT, |recorded| recorded.len() >= sends).await);
        let sent = fixture.controller.delivered();
        assert!(sent.iter().map(|delivery| delivery.seq).eq(1..=sends as i64), "{sent:?}");
        pass(PUBLISH_TIMEOUT * 9 / 20).await;
        fixture.controller.answer_held(|_| Some(Reply::Ack));
    }
    fixture.until_count("status = 'PUBLISHED' AND retry_count = 0", 3).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
    assert_eq!(fixture.controller.arrived(), 3);
}

/// To the relay, a jump of its clock looks the same as a suspension.
#[tokio::test]
async fn a_timeout_while_the_relay_is_suspended_is_not_an_attempt() {
    let mut fixture = Fixture::new(|_| Reply::Hold).await;
    fixture.settings("default").max_retries = 1;
    fixture.insert("default", "a", "1").await;
    // The event has failed before, so one more attempt would make it a dead letter.
    fixture.execute("UPDATE outbox_tasks SET retry_count = 1").await;
    let (shutdown, run) = fixture.start();
    assert!(fixture.controller.wait_for(TIMEOUT, |recorded| recorded.len() == 1).await);
    pass(PUBLISH_TIMEOUT * 2).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
    assert_eq!(fixture.count("status = 'PENDING' AND retry_count = 1 AND last_error IS NULL").await, 1);
}
