//! Tests Redis publishing against a fake server: transactions, confirmations, timeouts and cancellation.

use std::sync::Arc;

use bytes::Bytes;
use outbox_store::Event;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use uuid::Uuid;

use super::*;
use crate::interface::{ErrorKind, SendError, SendResult, Sink};
use crate::shared::sending::send;

fn event(key: &str) -> Event {
    Event { id: Uuid::nil(), ..Event::bare(1, key) }
}

fn message<'a>(event: &'a Event, stream: &'a str, body: &Bytes) -> Message<'a> {
    Message { body: Some(body.clone()), ..Message::to(event, stream, &[("outbox-id", "1")]) }
}

/// The server side of a connection, scripted by the test.
struct FakeServer(BufReader<TcpStream>);

impl FakeServer {
    /// Returns the next command's name and arguments. Panics on timeout.
    async fn command(&mut self) -> Option<Vec<String>> {
        let end = Instant::now() + Duration::from_secs(20);
        timeout_at(end, self.next_command()).await.expect("timed out waiting for a command")
    }

    async fn next_command(&mut self) -> Option<Vec<String>> {
        let mut words = vec![String::new(); self.number().await?];
        for word in &mut words {
            let mut bytes = vec![0; self.number().await? + 2];
            self.0.read_exact(&mut bytes).await.ok()?;
            bytes.truncate(bytes.len() - 2);
            *word = String::from_utf8_lossy(&bytes).into_owned();
        }
        Some(words)
    }

    async fn number(&mut self) -> Option<usize> {
        let mut line = String::new();
        self.0.read_line(&mut line).await.ok()?;
        line.trim_end().get(1..)?.parse().ok()
    }

    async fn answer(&mut self, lines: &[&str]) {
        for line in lines {
            self.0.get_mut().write_all(format!("{line}\r\n").as_bytes()).await.expect("write to the client");
        }
    }

    /// Replies to the commands that the client sends when it connects.
    async fn handshake(&mut self) {
        while let Some(words) = self.command().await {
            match words[0].as_str() {
                "INFO" => self.answer(&["+redis_version:7.2.4"]).await,
                "CONFIG" => return self.answer(&["*0"]).await,
                _ => self.answer(&["+OK"]).await,
            }
        }
    }
}

/// Returns a sink, and a local TCP listener that stands in for the sink's server.
async fn sink() -> (Arc<dyn Sink>, TcpListener) {
    sink_with(serde_json::json!({ "wait_replicas": 0 })).await
}

async fn sink_with(mut options: serde_json::Value) -> (Arc<dyn Sink>, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a local port");
    options["url"] = format!("redis://{}", listener.local_addr().expect("get the local address")).into();
    let config: crate::sinks::redis::Config = serde_json::from_value(options).expect("parse the options");
    (config.build("orders").expect("build the sink"), listener)
}

async fn accept_client(listener: &TcpListener) -> FakeServer {
    let (stream, _) = listener.accept().await.expect("accept a connection");
    let mut fake = FakeServer(BufReader::new(stream));
    fake.handshake().await;
    fake
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(30)
}

#[tokio::test]
async fn messages_with_the_same_key_share_a_transaction() {
    let (sink, listener) = sink().await;
    let (hot, other, body) = (event("hot"), event("other"), Bytes::from_static(b"x"));
    let batch: Vec<_> =
        [&hot, &hot, &other, &hot].iter().map(|event| message(event, "orders", &body)).collect();
    let server = async {
        let mut fake = accept_client(&listener).await;
        let mut names = Vec::new();
        for _ in 0..6 {
            names.push(fake.command().await.expect("read a command").swap_remove(0));
        }
        // Simulate running out of memory for the second entry only.
        fake.answer(&["+OK", "+QUEUED", "-OOM command not allowed", "+QUEUED"]).await;
        fake.answer(&["-EXECABORT Transaction discarded because of previous errors.", "$3", "7-0"]).await;
        names
    };
    let (answers, names) = tokio::join!(send(&*sink, &batch, soon()), server);
    assert_eq!(names, ["MULTI", "XADD", "XADD", "XADD", "EXEC", "XADD"]);
    assert!(
        matches!(&answers[0], SendResult::Refused(SendError { about: ErrorKind::Sink, error, .. }) if error.starts_with("OOM")),
        "{answers:?}"
    );
    assert_eq!(answers[1], SendResult::Unsent);
    assert_eq!(answers[2], SendResult::Accepted { receipt: Some("orders@7-0".into()) });
    assert_eq!(answers[3], SendResult::Unsent);
}

#[tokio::test]
async fn a_message_waits_for_its_predecessor_on_another_stream() {
    let (sink, listener) = sink().await;
    let (hot, body) = (event("hot"), Bytes::from_static(b"x"));
    let batch = [message(&hot, "missing", &body), message(&hot, "orders", &body)];
    let server = async {
        let mut fake = accept_client(&listener).await;
        fake.command().await.expect("read XADD");
        fake.answer(&["$-1"]).await;
        fake
    };
    let (answers, fake) = tokio::join!(send(&*sink, &batch, soon()), server);
    assert!(
        matches!(&answers[0], SendResult::Refused(SendError { about: ErrorKind::Place, error, .. }) if error.contains("`missing`")),
        "{answers:?}"
    );
    assert_eq!(answers[1], SendResult::Unsent);
    // No replies are outstanding, so the next batch reuses the connection.
    let server = async {
        let mut fake = fake;
        let words = fake.command().await.expect("read XADD");
        assert_eq!(words[..4], ["XADD", "orders", "NOMKSTREAM", "*"]);
        fake.answer(&["$3", "8-0"]).await;
    };
    let (answers, ()) = tokio::join!(send(&*sink, &batch[1..], soon()), server);
    assert_eq!(answers, [SendResult::Accepted { receipt: Some("orders@8-0".into()) }]);
}

#[tokio::test]
async fn keys_in_one_pipeline_fail_independently() {
    let (sink, listener) = sink().await;
    let (refused, taken, body) = (event("refused"), event("taken"), Bytes::from_static(b"x"));
    let to = |event, stream| message(event, stream, &body);
    let mut never = to(&taken, "orders");
    never.headers = vec![("payload".into(), "mine".into())];
    let batch = [
        to(&refused, "missing"),
        to(&taken, "orders"),
        to(&refused, "orders"),
        to(&taken, "returns"),
        never,
        to(&taken, "orders"),
    ];
    let server = async {
        let mut fake = accept_client(&listener).await;
        let mut streams = Vec::new();
        for answers in [["$-1", "$3", "7-0"].as_slice(), &["$3", "8-0"]] {
            for _ in answers.iter().filter(|answer| answer.starts_with('$')) {
                streams.push(fake.command().await.expect("read XADD").swap_remove(1));
            }
            fake.answer(answers).await;
        }
        (streams, fake)
    };
    let (answers, (streams, _fake)) = tokio::join!(send(&*sink, &batch, soon()), server);
    assert_eq!(streams, ["missing", "orders", "returns"]);
    let causes = answers.iter().map(|answer| match answer {
        SendResult::Refused(error) => format!("{:?}", error.about),
        SendResult::Accepted { receipt } => receipt.clone().expect("the ack has a receipt"),
        other => format!("{other:?}"),
    });
    let expected = ["Place", "orders@7-0", "Unsent", "returns@8-0", "Message", "Unsent"];
    assert_eq!(causes.collect::<Vec<_>>(), expected);
}

/// Simulates the replies of Redis 7.2, because the test suite has no real server of that version.
#[tokio::test]
async fn wait_aof_acknowledges_a_batch_only_after_the_flush() {
    let (sink, listener) = sink_with(serde_json::json!({ "wait_aof": true, "wait_replicas": 1 })).await;
    let (hot, body) = (event("hot"), Bytes::from_static(b"x"));
    let batch = [message(&hot, "orders", &body)];
    let server = async {
        for (flushed, replicas) in [(":0", ":1"), (":1", ":0"), (":1", ":1")] {
            let mut fake = accept_client(&listener).await;
            fake.command().await.expect("read XADD");
            fake.answer(&["$3", "7-0"]).await;
            let words = fake.command().await.expect("read WAITAOF");
            assert_eq!(words, ["WAITAOF", "1", "1", "5000"]);
            fake.answer(&["*2", flushed, replicas]).await;
        }
    };
    let publish = async {
        for expected in ["did not flush its append-only file within 5s", "0 of 1 replicas confirmed"] {
            let answers = send(&*sink, &batch, soon()).await;
            assert!(
                matches!(&answers[0], SendResult::Refused(SendError { about: ErrorKind::Sink, error, .. }) if error.contains(expected)),
                "{answers:?}"
            );
        }
        assert_eq!(
            send(&*sink, &batch, soon()).await,
            [SendResult::Accepted { receipt: Some("orders@7-0".into()) }]
        );
    };
    tokio::join!(publish, server);
}

#[tokio::test]
async fn by_default_a_batch_waits_for_all_replicas_and_a_lost_one_stops_it() {
    let (sink, listener) = sink_with(serde_json::json!({})).await;
    let (hot, body) = (event("hot"), Bytes::from_static(b"x"));
    let batch = [message(&hot, "orders", &body)];
    let server = async {
        let mut fake = accept_client(&listener).await;
        let (one, two) = ("slave0:state=online", "slave0:state=online\r\nslave1:state=online");
        let (one_length, two_length) = (format!("${}", one.len()), format!("${}", two.len()));
        for (expected, answer) in [
            ("INFO replication", ["$0", ""].as_slice()),
            ("XADD", &["$3", "7-0"]),
            ("INFO replication", &[&two_length, two]),
            ("WAIT 0", &[":2"]),
            ("XADD", &["$3", "8-0"]),
            ("WAIT 2 5000", &[":2"]),
            ("INFO replication", &[&one_length, one]),
        ] {
            let command = fake.command().await.expect("read a command").join(" ");
            assert!(command.starts_with(expected), "{command} instead of {expected}");
            fake.answer(answer).await;
        }
        assert_eq!(fake.command().await, None, "the sink must disconnect without sending the batch");
    };
    let publish = async {
        for _ in 0..2 {
            assert!(send(&*sink, &batch, soon()).await[0].is_accepted());
        }
        assert_eq!(send(&*sink, &batch, soon()).await, [SendResult::Unsent]);
    };
    tokio::join!(publish, server);
}

/// Returns events that cycle through four keys, and a body large enough that the batch uses two connections.
fn two_connections_worth() -> (Vec<Event>, Bytes) {
    let events = (0..16).map(|n| event(&format!("k{}", n % 4))).collect();
    (events, Bytes::from(vec![b'x'; MIN_BYTES_PER_CONNECTION / 7]))
}

#[test]
fn messages_with_the_same_key_use_one_connection() {
    let (events, body) = two_connections_worth();
    let batch: Vec<_> = events.iter().map(|event| message(event, "orders", &body)).collect();
    assert_eq!((connections(&batch), connections(&batch[..1])), (2, 1));
    let large = Bytes::from(vec![b'x'; 10 * MIN_BYTES_PER_CONNECTION]);
    assert_eq!(connections(&[message(&events[0], "orders", &large)]), 1);
    let positions =
        |keys: SegmentsByKey| keys.into_iter().flatten().map(|segment| segment.messages).collect::<Vec<_>>();
    let shares: Vec<_> = distribute_keys(&batch, u64::MAX, 2).into_iter().map(positions).collect();
    let key = |first: usize| (first..16).step_by(4).collect::<Vec<_>>();
    assert_eq!(shares, [[key(0), key(2)], [key(1), key(3)]]);
}

/// Replies to `MULTI`, four `XADD` commands and `EXEC`, with entry IDs that start with `number`.
async fn add_four_of_a_key(fake: &mut FakeServer, number: u32) {
    for _ in 0..6 {
        fake.command().await.expect("read a command");
    }
    fake.answer(&["+OK", "+QUEUED", "+QUEUED", "+QUEUED", "+QUEUED", "*4"]).await;
    for entry in 0..4 {
        fake.answer(&["$3", &format!("{number}-{entry}")]).await;
    }
}

#[tokio::test]
async fn results_from_several_connections_are_merged_in_batch_order() {
    let (sink, listener) = sink().await;
    let (events, body) = two_connections_worth();
    let batch: Vec<_> = events.iter().map(|event| message(event, "orders", &body)).collect();
    let server = async {
        let mut fakes = [accept_client(&listener).await, accept_client(&listener).await];
        for (fake, number) in fakes.iter_mut().zip(1..) {
            add_four_of_a_key(fake, number).await;
            add_four_of_a_key(fake, number).await;
        }
    };
    let (answers, ()) = tokio::join!(send(&*sink, &batch, soon()), server);
    for (index, answer) in answers.iter().enumerate() {
        let receipt = format!("orders@{}-{}", index % 2 + 1, index / 4);
        assert_eq!(*answer, SendResult::Accepted { receipt: Some(receipt) }, "{index}");
    }
}

#[tokio::test]
async fn a_batch_falls_back_to_one_connection() {
    let (sink, listener) = sink().await;
    let (events, body) = two_connections_worth();
    let batch: Vec<_> = events.iter().map(|event| message(event, "orders", &body)).collect();
    let server = async {
        let mut fake = accept_client(&listener).await;
        drop(listener.accept().await.expect("accept the second connection"));
        for _ in 0..4 {
            add_four_of_a_key(&mut fake, 1).await;
        }
    };
    let (answers, ()) = tokio::join!(send(&*sink, &batch, soon()), server);
    assert!(answers.iter().all(SendResult::is_accepted), "{answers:?}");
}

/// Reads until the connection closes, and returns the byte count.
///
/// Panics if the connection stays open, because the client could then still send buffered data.
async fn bytes_after_cancel(mut fake: FakeServer) -> usize {
    let mut rest = Vec::new();
    // An aborted connection may end with an error. Ignore the error and count the bytes that arrived.
    let end = Instant::now() + Duration::from_secs(20);
    let _ = timeout_at(end, fake.0.read_to_end(&mut rest)).await.expect("the client should disconnect");
    rest.len()
}

/// Accepts the sink's connection, and waits until it starts to send its batch.
async fn accept_sending_client(listener: &TcpListener) -> FakeServer {
    let mut fake = accept_client(listener).await;
    fake.0.fill_buf().await.expect("read from the client");
    fake
}

const BODIES: usize = 64;
const BODY_BYTES: usize = 1 << 20;

#[tokio::test]
async fn buffered_messages_are_discarded_at_the_deadline() {
    let (sink, listener) = sink().await;
    let events: Vec<Event> = (0..BODIES).map(|n| event(&format!("k{n}"))).collect();
    let body = Bytes::from(vec![b'x'; BODY_BYTES]);
    let batch: Vec<_> = events.iter().map(|event| message(event, "orders", &body)).collect();
    let deadline = soon();
    let server = async {
        let fake = accept_sending_client(&listener).await;
        // The deadline is far enough away for a slow handshake. Skip all but its last second.
        tokio::time::pause();
        tokio::time::advance(deadline - Duration::from_secs(1) - Instant::now()).await;
        tokio::time::resume();
        fake
    };
    let (answers, fake) = tokio::join!(send(&*sink, &batch, deadline), server);
    let bytes = bytes_after_cancel(fake).await;
    let silent = |answer: &SendResult| matches!(answer, SendResult::Silent { .. });
    // On a busy machine, the deadline may pass before the last messages are sent.
    let given_up = |answer: &SendResult| silent(answer) || *answer == SendResult::Unsent;
    assert!(silent(&answers[0]) && answers.iter().all(given_up), "{answers:?}");
    assert!(bytes < BODIES * BODY_BYTES, "all {bytes} bytes arrived after the deadline");
}

#[tokio::test]
async fn cancelling_a_publish_discards_buffered_messages() {
    let (sink, listener) = sink().await;
    let events: Vec<Event> = (0..BODIES).map(|n| event(&format!("k{n}"))).collect();
    let body = Bytes::from(vec![b'x'; BODY_BYTES]);
    let batch: Vec<_> = events.iter().map(|event| message(event, "orders", &body)).collect();
    let mut publish = Box::pin(send(&*sink, &batch, soon()));
    let fake = tokio::select! {
        fake = accept_sending_client(&listener) => fake,
        _ = &mut publish => panic!("publish returned before it sent anything"),
    };
    // Let the publish run until the socket buffers are full.
    let _ = timeout_at(Instant::now() + Duration::from_millis(500), &mut publish).await;
    drop(publish);
    let bytes = bytes_after_cancel(fake).await;
    assert!(bytes > 0 && bytes < BODIES * BODY_BYTES, "{bytes} bytes arrived");
}
