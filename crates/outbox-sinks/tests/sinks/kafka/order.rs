//! Tests that the Kafka sink preserves per-key order when a batch times out.
//!
//! When a message expires, librdkafka still delivers later messages with the same key. This is why the sink discards
//! all outstanding messages at the deadline.

use super::*;

/// Enough injected errors to outlast every deadline in these tests.
const REFUSALS: [RDKafkaRespErr; 1000] = [RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS; 1000];

/// The broker writes the messages but acknowledges them long after the deadline.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn order_is_preserved_when_acknowledgements_miss_the_deadline() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    let mut next = 1;
    for end in [31, 61, 91] {
        mock.cluster.broker_round_trip_time(-1, Duration::from_millis(600)).unwrap();
        let answers = mock.publish(&run_of("a", next..end), after(250)).await;
        // As the relay does, count messages as delivered only up to the first unacknowledged one.
        let acked = answers.iter().take_while(|answer| answer.is_acked()).count();
        assert!(!answers[acked..].iter().any(Answer::is_acked), "acknowledged after a gap: {answers:?}");
        next += acked as i64;
        mock.cluster.broker_round_trip_time(-1, Duration::ZERO).unwrap();
        let answers = mock.publish(&run_of("a", next..end), soon()).await;
        assert!(answers.iter().all(Answer::is_acked), "{answers:?}");
        next = end;
    }
    assert_eq!(first_deliveries(&mock.log()), (1..91).collect::<Vec<_>>());
}

/// The broker rejects all writes until the deadline and then recovers. Messages that timed out must not be
/// written later, because they may have been dead-lettered or sent by another relay.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_out_messages_are_written_only_when_resent() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    let mut expected = Vec::new();
    for first in [1, 11, 21] {
        let (given_up, later) = (with_distinct_keys(first..first + 5), run_of("a", first + 5..first + 10));
        mock.fail(RDKafkaApiKey::Produce, &REFUSALS);
        let answers = mock.time_out(&given_up).await;
        assert_eq!(causes(&answers), [Some(Cause::Sink); 5], "{answers:?}");
        // Reading the topic's records also gives the broker time to reject requests that are still in flight.
        assert_eq!(first_deliveries(&mock.log()), expected);
        mock.cluster.clear_request_errors(RDKafkaApiKey::Produce);
        for events in [&later, &given_up] {
            let answers = mock.publish(events, soon()).await;
            assert!(answers.iter().all(Answer::is_acked), "{answers:?}");
        }
        expected.extend((first + 5..first + 10).chain(first..first + 5));
    }
    assert_eq!(first_deliveries(&mock.log()), expected);
}
