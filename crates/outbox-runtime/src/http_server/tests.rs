//! Tests the server's limits over real connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Barrier;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{ClaimSlots, Limits, serve};

const SHORT: Duration = Duration::from_millis(200);
const LONG: Duration = Duration::from_hours(1);
const ECHO: &str = "POST /echo HTTP/1.1\r\nContent-Length: 4\r\n\r\ndone";
const SLOW: &str = "POST /slow HTTP/1.1\r\nConnection: close\r\nContent-Length: 4\r\n\r\ndone";

fn limits(connections: usize, [header_timeout, body_timeout, idle_timeout]: [Duration; 3]) -> Limits {
    Limits { name: "test", connections, header_timeout, body_timeout, idle_timeout }
}

/// Starts a server whose route `/slow` waits twice at the returned barrier.
async fn start(limits: Limits) -> (SocketAddr, Arc<Barrier>) {
    let (listener, barrier) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(Barrier::new(2)));
    let (address, handler_barrier) = (listener.local_addr().unwrap(), Arc::clone(&barrier));
    let slow = move |body: String| async move {
        handler_barrier.wait().await;
        handler_barrier.wait().await;
        body
    };
    let router = Router::new().route("/echo", post(async |body: String| body)).route("/slow", post(slow));
    tokio::spawn(serve(listener, router, limits, CancellationToken::new()));
    (address, barrier)
}

async fn send(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

async fn read_until_closed(mut stream: TcpStream) -> String {
    let mut text = Vec::new();
    let _ = timeout(Duration::from_secs(30), stream.read_to_end(&mut text))
        .await
        .expect("the connection is still open");
    String::from_utf8(text).unwrap()
}

#[tokio::test]
async fn a_connection_is_closed_wherever_its_client_stalls() {
    for (timeouts, sent, response) in [
        ([SHORT, LONG, LONG], "", ""),
        ([SHORT, LONG, LONG], &ECHO[..25], ""),
        ([LONG, SHORT, LONG], &ECHO[..ECHO.len() - 1], ""),
        ([LONG, LONG, SHORT], ECHO, "done"),
    ] {
        let (address, _) = start(limits(10, timeouts)).await;
        assert!(read_until_closed(send(address, sent).await).await.ends_with(response), "{sent:?}");
    }
}

#[tokio::test]
async fn a_request_in_progress_outlasts_the_timeouts() {
    let (address, barrier) = start(limits(10, [LONG; 3])).await;
    let slow = send(address, SLOW).await;
    barrier.wait().await;
    // Short timeouts could expire before the request arrives, so let long ones pass on a paused clock.
    tokio::time::pause();
    sleep(LONG * 2).await;
    tokio::time::resume();
    barrier.wait().await;
    assert!(read_until_closed(slow).await.ends_with("done"));
}

#[tokio::test]
async fn a_full_listener_closes_idle_connections_but_not_busy_ones() {
    let (address, barrier) = start(limits(3, [LONG; 3])).await;
    let slow = send(address, SLOW).await;
    barrier.wait().await;
    let mut idle = Vec::new();
    for sent in ["", "POST", ECHO, &ECHO[..ECHO.len() - 1], "", ""] {
        idle.push(send(address, sent).await);
    }
    let newest = send(address, &SLOW.replace("slow", "echo")).await;
    assert!(read_until_closed(newest).await.ends_with("done"));
    for stream in idle.drain(..4) {
        read_until_closed(stream).await;
    }
    barrier.wait().await;
    assert!(read_until_closed(slow).await.ends_with("done"));
}

#[test]
fn the_claims_of_one_queue_leave_slots_for_the_others() {
    let slots = ClaimSlots::new(&limits(16, [LONG; 3]), ["busy", "quiet"].map(str::to_owned).iter());
    let take_all = |queue| std::iter::from_fn(|| slots.try_take(queue)).collect::<Vec<_>>();
    let (busy, quiet) = (take_all("busy"), take_all("quiet"));
    assert_eq!((busy.len(), quiet.len(), take_all("unknown").len()), (9, 3, 0));
    drop(busy);
    assert_eq!(take_all("quiet").len(), 6);
}
