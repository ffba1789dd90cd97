//! Tests the scripted sink and its controller with each kind of reply.

use std::sync::Arc;

use crate::common::{advance_clock_to, event, messages, send, soon};
use outbox_sinks::scripted::{Controller, Delivery, Reply};
use outbox_sinks::{ErrorKind, SendResult, Sink, SinkSpec};
use tokio::time::{Duration, Instant};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

fn sink(controller: &Controller, pipelined: bool) -> Arc<dyn Sink> {
    let config = serde_json::json!({
        "type": "scripted", "address": controller.address(), "relay": "r1", "pipelined": pipelined,
    });
    serde_json::from_value::<SinkSpec>(config).unwrap().build("orders").unwrap()
}

fn cause(answer: &SendResult) -> Option<ErrorKind> {
    match answer {
        SendResult::Refused(error) => Some(error.about),
        _ => None,
    }
}

fn by_key(delivery: &Delivery) -> Reply {
    match delivery.aggregate_id.as_str() {
        "nack" => Reply::Nack("nack".into()),
        "refuse" => Reply::Refuse("down".into()),
        "reject" => Reply::Reject("too large".into()),
        "miss" => Reply::Miss("no such topic".into()),
        "lose" => Reply::Lose,
        "late" => Reply::AckAfter(Duration::from_millis(5)),
        _ => Reply::Ack,
    }
}

#[tokio::test]
async fn each_reply_maps_to_the_expected_result() {
    let controller = Controller::bind(by_key).await.unwrap();
    let keys = ["ok", "nack", "refuse", "reject", "miss", "late"];
    let events: Vec<_> = keys.iter().zip(1..).map(|(key, seq)| event(seq, key, "{\"a\":1}")).collect();
    let answers = send(&*sink(&controller, false), &messages(&events), soon()).await;
    let causes: Vec<_> = answers.iter().map(cause).collect();
    let expected = [
        None,
        Some(ErrorKind::Unclear),
        Some(ErrorKind::Sink),
        Some(ErrorKind::Message),
        Some(ErrorKind::Place),
        None,
    ];
    assert_eq!(causes, expected);
    let delivered: Vec<_> = controller.delivered().iter().map(|one| one.aggregate_id.clone()).collect();
    assert_eq!(delivered, ["ok", "late"]);
    let first = &controller.recorded()[0].delivery;
    assert_eq!((first.relay.as_str(), first.seq, first.body()), ("r1", 1, Some(b"{\"a\":1}".to_vec())));
}

#[tokio::test]
async fn a_lost_reply_times_out_at_the_deadline() {
    let controller = Controller::bind(by_key).await.unwrap();
    let events = [event(1, "lose", "1"), event(2, "lose", "1")];
    let (sink, batch, deadline) =
        (sink(&controller, false), messages(&events), Instant::now() + WAIT_TIMEOUT);
    let reach_deadline = async {
        assert!(controller.wait_for(WAIT_TIMEOUT, |recorded| !recorded.is_empty()).await);
        advance_clock_to(deadline).await;
    };
    let (answers, ()) = tokio::join!(send(&*sink, &batch, deadline), reach_deadline);
    assert!(matches!(answers[..], [SendResult::Silent { .. }, SendResult::Unsent]), "{answers:?}");
    assert_eq!(controller.delivered().len(), 1);
}

#[tokio::test]
async fn a_held_message_waits_until_the_test_replies() {
    let controller = Controller::bind(|_| Reply::Hold).await.unwrap();
    let sink = sink(&controller, false);
    let published = tokio::spawn(async move {
        let events = [event(1, "a", "1")];
        send(&*sink, &messages(&events), soon()).await
    });
    assert!(controller.wait_for(WAIT_TIMEOUT, |recorded| recorded.len() == 1).await);
    assert_eq!(controller.answer_held(|_| None), 0);
    assert_eq!((controller.held(), controller.answer_held(|_| Some(Reply::Ack))), (1, 1));
    assert!(published.await.unwrap()[0].is_accepted());
}

#[tokio::test]
async fn a_closed_connection_is_a_sink_failure_and_is_reopened() {
    let controller = Controller::bind(|_| Reply::Cut).await.unwrap();
    let sink = sink(&controller, false);
    let events = [event(1, "a", "1"), event(2, "b", "1")];
    let answers = send(&*sink, &messages(&events), soon()).await;
    assert!(answers.iter().all(|answer| cause(answer) == Some(ErrorKind::Sink)));
    controller.set_script(|_| Reply::Ack);
    assert!(send(&*sink, &messages(&events), soon()).await.iter().all(SendResult::is_accepted));
}

#[tokio::test]
async fn a_missing_controller_is_a_sink_failure() {
    let controller = Controller::bind(|_| Reply::Ack).await.unwrap();
    let sink = sink(&controller, false);
    drop(controller);
    let events = [event(1, "a", "1")];
    assert_eq!(cause(&send(&*sink, &messages(&events), soon()).await[0]), Some(ErrorKind::Sink));
}

#[tokio::test]
async fn nothing_is_sent_after_publish_is_cancelled() {
    let controller = Controller::bind(|_| Reply::Hold).await.unwrap();
    let sink = sink(&controller, false);
    let events = [event(1, "a", "1"), event(2, "a", "1")];
    let batch = messages(&events);
    tokio::select! {
        _ = send(&*sink, &batch, soon()) => panic!("publish finished without a reply"),
        arrived = controller.wait_for(WAIT_TIMEOUT, |recorded| recorded.len() == 1) => assert!(arrived),
    }
    controller.answer_held(|_| Some(Reply::Ack));
    controller.set_script(|_| Reply::Ack);
    let last = [event(3, "c", "1")];
    assert!(send(&*sink, &messages(&last), soon()).await[0].is_accepted());
    let seqs: Vec<_> = controller.recorded().iter().map(|one| one.delivery.seq).collect();
    assert_eq!(seqs, [1, 3]);
}

#[tokio::test]
async fn pipelined_messages_arrive_in_order() {
    let controller = Controller::bind(|_| Reply::Ack).await.unwrap();
    let events: Vec<_> = (0..5000).map(|seq| event(seq, "a", "1")).collect();
    let answers = send(&*sink(&controller, true), &messages(&events), soon()).await;
    assert!(answers.iter().all(SendResult::is_accepted));
    assert!(controller.delivered().iter().map(|one| one.seq).eq(0..5000));
}
