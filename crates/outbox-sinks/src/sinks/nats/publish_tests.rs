//! Tests NATS publishing against a fake server: timeouts, cancellation and lost connections.

use std::sync::Arc;

use bytes::Bytes;
use outbox_store::Event;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use super::*;
use crate::interface::{ErrorKind, SendError, SendResult, Sink};
use crate::shared::sending::send;

const BODIES: usize = 64;
const BODY_BYTES: usize = 1 << 20;

fn events(count: usize) -> Vec<Event> {
    let event = |n: usize| Event { id: Uuid::from_u128(n as u128), ..Event::bare(1, format!("k{n}")) };
    (0..count).map(event).collect()
}

fn messages<'a>(events: &'a [Event], body: &Bytes) -> Vec<Message<'a>> {
    let message = |event| Message { body: Some(body.clone()), ..Message::to(event, "orders", &[]) };
    events.iter().map(message).collect()
}

/// Returns a sink, and a local TCP listener that stands in for the sink's server.
async fn sink(mut options: serde_json::Value) -> (Arc<dyn Sink>, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a local port");
    options["url"] = format!("nats://{}", listener.local_addr().expect("get the local address")).into();
    let config: crate::sinks::nats::Config = serde_json::from_value(options).expect("parse the options");
    (config.build("orders").expect("build the sink"), listener)
}

/// Accepts the sink's connection and completes the NATS handshake.
async fn accept_client(listener: &TcpListener) -> BufReader<TcpStream> {
    let (stream, _) = listener.accept().await.expect("accept a connection");
    let mut server = BufReader::new(stream);
    let info = json!({"server_id": "s", "server_name": "s", "version": "2.9.0", "go": "", "host": "h", "port": 1,
        "headers": true, "max_payload": 2 * BODY_BYTES, "proto": 1, "client_id": 1});
    server.get_mut().write_all(format!("INFO {info}\r\n").as_bytes()).await.expect("write to the client");
    line(&mut server, "PING").await;
    server.get_mut().write_all(b"PONG\r\n").await.expect("write to the client");
    server
}

/// Accepts the sink's connection, and waits until it starts to send its batch.
async fn accept_sending_client(listener: &TcpListener) -> BufReader<TcpStream> {
    let mut server = accept_client(listener).await;
    line(&mut server, "HPUB orders").await;
    server
}

/// Returns the next line that begins with `start`.
async fn line(server: &mut BufReader<TcpStream>, start: &str) -> String {
    loop {
        let mut line = String::new();
        let length = server.read_line(&mut line).await.expect("read a line");
        assert!(length > 0, "the connection closed while waiting for {start}");
        if line.starts_with(start) {
            return line;
        }
    }
}

/// Waits for the first request that begins with `start` and replies to it.
async fn answer(server: &mut BufReader<TcpStream>, start: &str, answer: &str) {
    let sub = line(server, "SUB ").await;
    let sid = sub.split_whitespace().next_back().expect("SUB has a subscription ID");
    let request = line(server, start).await;
    let reply = request.split_whitespace().nth(2).expect("the request has a reply subject");
    let message = format!("MSG {reply} {sid} {}\r\n{answer}\r\n", answer.len());
    server.get_mut().write_all(message.as_bytes()).await.expect("write to the client");
}

/// Reads until the connection closes and returns the number of bytes received.
async fn rest(mut server: BufReader<TcpStream>) -> usize {
    let mut rest = Vec::new();
    // An aborted connection may end with an error. Ignore the error and count the bytes that arrived.
    let _ = timeout_at(Instant::now() + Duration::from_secs(10), server.read_to_end(&mut rest)).await;
    rest.len()
}

#[tokio::test]
async fn buffered_messages_are_discarded_at_the_deadline() {
    let (sink, listener) = sink(json!({"ack_timeout": "10m"})).await;
    let (events, body) = (events(BODIES), Bytes::from(vec![b'x'; BODY_BYTES]));
    let batch = messages(&events, &body);
    // With a much later deadline, the client could disconnect first because its pings get no response.
    let deadline = Instant::now() + Duration::from_secs(9);
    let server = async {
        let server = accept_sending_client(&listener).await;
        // The deadline is far enough away for a slow handshake. Skip all but its last second.
        tokio::time::pause();
        tokio::time::advance(deadline - Duration::from_secs(1) - Instant::now()).await;
        tokio::time::resume();
        server
    };
    let (answers, server) = tokio::join!(send(&*sink, &batch, deadline), server);
    let silent = |answer: &SendResult| matches!(answer, SendResult::Silent { .. });
    assert!(answers.iter().all(silent), "{answers:?}");
    let bytes = rest(server).await;
    assert!(bytes < BODIES * BODY_BYTES, "all {bytes} bytes arrived after the deadline");
}

#[tokio::test]
async fn cancelling_a_publish_discards_buffered_messages() {
    let (sink, listener) = sink(json!({})).await;
    let (events, body) = (events(BODIES), Bytes::from(vec![b'x'; BODY_BYTES]));
    let batch = messages(&events, &body);
    let mut publish = Box::pin(send(&*sink, &batch, Instant::now() + Duration::from_secs(30)));
    let server = tokio::select! {
        server = accept_sending_client(&listener) => server,
        _ = &mut publish => panic!("publish returned before it sent anything"),
    };
    // Keep publishing until the socket buffers are full.
    let _ = timeout_at(Instant::now() + Duration::from_millis(500), &mut publish).await;
    drop(publish);
    let bytes = rest(server).await;
    assert!(bytes > 0 && bytes < BODIES * BODY_BYTES, "{bytes} bytes arrived");
}

#[tokio::test]
async fn a_lost_connection_fails_immediately_with_a_sink_error() {
    let (sink, listener) = sink(json!({})).await;
    let events = events(3);
    let batch = messages(&events, &Bytes::from_static(b"x"));
    let server = async { drop(accept_sending_client(&listener).await) };
    let (answers, ()) = tokio::join!(send(&*sink, &batch, Instant::now() + Duration::from_secs(30)), server);
    let lost = |answer: &SendResult| matches!(answer, SendResult::Refused(SendError { about: ErrorKind::Sink, error, .. }) if error.contains("lost"));
    assert!(answers.iter().all(lost), "{answers:?}");
}

/// A server that is cut off from its cluster keeps the connection open but returns errors. The sink must
/// reconnect, because a new connection may reach a healthy server.
#[tokio::test]
async fn reconnects_when_jetstream_is_unavailable() {
    let (sink, listener) = sink(json!({})).await;
    let events = events(1);
    let batch = messages(&events, &Bytes::from_static(b"x"));
    for _ in 0..2 {
        let server = async {
            let mut server = accept_client(&listener).await;
            let error = r#"{"error":{"code":503,"err_code":10008,"description":"unavailable"},"seq":0}"#;
            answer(&mut server, "HPUB orders", error).await;
            server
        };
        let publish = send(&*sink, &batch, Instant::now() + Duration::from_secs(10));
        let (answers, _server) = tokio::join!(publish, server);
        assert!(
            matches!(&answers[0], SendResult::Refused(SendError { about: ErrorKind::Sink, .. })),
            "{answers:?}"
        );
    }
}

/// A missing stream normally causes a "no responders" error, but not if an ordinary subscriber listens on the
/// subject. The sink must then detect the missing stream with a lookup.
#[tokio::test]
async fn a_missing_stream_is_distinguished_from_a_server_timeout() {
    let (sink, listener) = sink(json!({"ack_timeout": "50ms"})).await;
    let events = events(1);
    let batch = messages(&events, &Bytes::from_static(b"x"));
    let server = async {
        let mut server = accept_client(&listener).await;
        let none = r#"{"total":0,"offset":0,"limit":1024,"streams":null}"#;
        answer(&mut server, "PUB $JS.API.STREAM.NAMES", none).await;
        server
    };
    let (answers, _server) =
        tokio::join!(send(&*sink, &batch, Instant::now() + Duration::from_secs(30)), server);
    assert!(
        matches!(&answers[0], SendResult::Refused(SendError { about: ErrorKind::Place, error, .. }) if error.contains("no stream captures")),
        "{answers:?}"
    );
}
