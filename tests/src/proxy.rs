//! A TCP proxy that injects network faults between a relay and a server.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

/// The network condition that the proxy simulates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// Forwards all traffic normally.
    #[default]
    Healthy,
    /// Delays each chunk of up to 4 KiB by the given duration.
    Slow(Duration),
    /// Delays all data by the given duration in each direction. Unlike [`Condition::Slow`], this does not limit
    /// the bandwidth, so pipelined requests do not wait for each other.
    Latency(Duration),
    /// Forwards requests but drops responses. Affected connections never recover.
    DropResponses,
    /// Drops all traffic but keeps connections open, which leaves them half-open. Affected connections never
    /// recover.
    Blackhole,
    /// Resets existing connections, and resets new connections as soon as they are accepted.
    Reset,
    /// Simulates an exhausted connection pooler. Existing connections keep working, but new connections wait
    /// until the condition changes.
    StallNew,
    /// Answers each new PostgreSQL connection with an error that has this SQLSTATE. Existing connections keep
    /// working.
    RefuseNew(&'static str),
    /// The same, but also resets the existing connections.
    Refuse(&'static str),
}

/// The text of each refusal.
pub const REFUSAL_MESSAGE: &str = "refused by the proxy";

/// Codes for [`Condition::Refuse`]: those of real proxies, unknown ones, and some that mean a failed statement.
/// It omits the codes of a wrong password or startup parameter, which make a starting process exit.
pub const REFUSAL_CODES: [&str; 12] = [
    "XX000", "08P01", "53300", "ZZ999", "00000", "42501", "42P01", "40001", "23505", "22023", "58030",
    "P0001",
];

/// A proxy on a free port of 127.0.0.1. Dropping it closes the listener and all connections.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    target: watch::Sender<u16>,
    condition: watch::Sender<Condition>,
    listener: JoinHandle<()>,
}

impl Proxy {
    /// Starts a proxy that forwards to `127.0.0.1:port`. Requires a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the listener cannot be bound.
    pub async fn to(port: u16) -> std::io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let (condition, conditions) = watch::channel(Condition::Healthy);
        let (target, targets) = watch::channel(port);
        let listener = tokio::spawn(accept(listener, targets, conditions));
        Ok(Self { address, target, condition, listener })
    }

    /// Forwards new connections to another port. Existing ones stay open, as they do when a DNS name moves.
    pub fn move_to(&self, port: u16) {
        self.target.send_replace(port);
    }

    /// Returns the port that the proxy listens on.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// Sets the network condition for both existing and new connections.
    pub fn set_condition(&self, condition: Condition) {
        self.condition.send_replace(condition);
    }

    /// Applies a condition for `duration`, and then makes the proxy healthy again.
    pub async fn disrupt(&self, condition: Condition, duration: Duration) {
        self.set_condition(condition);
        tokio::time::sleep(duration).await;
        self.set_condition(Condition::Healthy);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

async fn accept(listener: TcpListener, target: watch::Receiver<u16>, conditions: watch::Receiver<Condition>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Ok((client, _)) = listener.accept() => {
                connections.spawn(serve(client, *target.borrow(), conditions.clone()));
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Proxies one connection. When either side closes, both are reset so that the other side does not hang.
async fn serve(client: TcpStream, port: u16, mut conditions: watch::Receiver<Condition>) {
    if conditions.wait_for(|condition| *condition != Condition::StallNew).await.is_err() {
        return;
    }
    let condition = *conditions.borrow();
    if let Condition::Refuse(code) | Condition::RefuseNew(code) = condition {
        // The client may have disconnected already.
        let _ = refuse(client, code).await;
        return;
    }
    // If the server is down, close the client connection too.
    let Ok(server) = TcpStream::connect(("127.0.0.1", port)).await else { return };
    for stream in [&client, &server] {
        let _ = stream.set_nodelay(true);
        let _ = stream.set_zero_linger();
    }
    let ((from_client, to_client), (from_server, to_server)) = (client.into_split(), server.into_split());
    tokio::select! {
        () = forward(from_client, to_server, conditions.clone(), false) => {}
        () = forward(from_server, to_client, conditions.clone(), true) => {}
        () = reset(conditions) => {}
    }
}

/// Declines TLS, reads the startup message, and responds with a PostgreSQL error.
async fn refuse(mut client: TcpStream, code: &str) -> anyhow::Result<()> {
    const SSL_REQUEST_LENGTH: usize = 8;
    loop {
        let length = client.read_u32().await? as usize;
        client.read_exact(&mut vec![0; length - 4]).await?;
        if length != SSL_REQUEST_LENGTH {
            break;
        }
        client.write_all(b"N").await?;
    }
    let fields = format!("SERROR\0C{code}\0M{REFUSAL_MESSAGE}\0\0");
    let length = u32::try_from(fields.len() + 4)?.to_be_bytes();
    Ok(client.write_all(&[b"E", &length[..], fields.as_bytes()].concat()).await?)
}

async fn reset(mut conditions: watch::Receiver<Condition>) {
    // An error means that the proxy was dropped, which also closes the connection.
    let _ =
        conditions.wait_for(|condition| matches!(condition, Condition::Reset | Condition::Refuse(_))).await;
}

/// Forwards data in one direction until the source closes.
async fn forward(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut conditions: watch::Receiver<Condition>,
    is_response: bool,
) {
    let (mut chunk, mut dead) = (vec![0; 4096], false);
    // Chunks that were read but not written yet, with the time at which each is due.
    let mut in_transit: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    loop {
        let next_due = in_transit.front().map(|(due, _)| *due);
        let length = tokio::select! {
            read = from.read(&mut chunk) => match read {
                Ok(length) if length > 0 => length,
                _ => break,
            },
            () = sleep_until(next_due.unwrap_or_else(Instant::now)), if next_due.is_some() => 0,
            // Wake up whenever the network condition changes, so that a fault also breaks idle connections.
            Ok(()) = conditions.changed() => 0,
        };
        let condition = *conditions.borrow_and_update();
        dead |= condition == Condition::Blackhole || (is_response && condition == Condition::DropResponses);
        if let Condition::Slow(delay) = condition {
            tokio::time::sleep(delay).await;
        }
        if dead {
            in_transit.clear();
        } else if length > 0 {
            let latency = if let Condition::Latency(latency) = condition { latency } else { Duration::ZERO };
            in_transit.push_back((Instant::now() + latency, chunk[..length].to_vec()));
        }
        while let Some((due, data)) = in_transit.front()
            && *due <= Instant::now()
        {
            if to.write_all(data).await.is_err() {
                return;
            }
            in_transit.pop_front();
        }
    }
    for (due, data) in in_transit {
        sleep_until(due).await;
        if to.write_all(&data).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn echo() -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let port = listener.local_addr().expect("local address").port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut read, mut write) = stream.split();
                    tokio::io::copy(&mut read, &mut write).await
                });
            }
        });
        port
    }

    async fn round_trip(stream: &mut TcpStream) -> std::io::Result<u8> {
        stream.write_u8(7).await?;
        stream.read_u8().await
    }

    #[tokio::test(start_paused = true)]
    async fn latency_delays_data_without_limiting_bandwidth() {
        let proxy = Proxy::to(echo().await).await.expect("start proxy");
        proxy.set_condition(Condition::Latency(Duration::from_millis(200)));
        let mut connection = TcpStream::connect(("127.0.0.1", proxy.port())).await.expect("connect");
        let sent: Vec<u8> = (0..=250).cycle().take(100 * 4096).collect();
        let mut received = vec![0; sent.len()];
        let (mut read, mut write) = connection.split();
        let started = Instant::now();
        tokio::try_join!(write.write_all(&sent), read.read_exact(&mut received)).expect("echo");
        assert!(received == sent, "the data should arrive unchanged");
        assert!(started.elapsed() >= Duration::from_millis(400), "both directions should be delayed");
        assert!(started.elapsed() < Duration::from_secs(10), "the delays of 100 chunks should not add up");
    }

    #[tokio::test]
    async fn faults_affect_connections_and_reconnecting_recovers() {
        let proxy = Proxy::to(echo().await).await.expect("start proxy");
        let connect = || TcpStream::connect(("127.0.0.1", proxy.port()));
        let mut connection = connect().await.expect("connect");
        assert_eq!(round_trip(&mut connection).await.expect("echo"), 7);
        proxy.set_condition(Condition::Slow(Duration::from_millis(20)));
        let started = tokio::time::Instant::now();
        assert_eq!(round_trip(&mut connection).await.expect("echo"), 7);
        assert!(started.elapsed() >= Duration::from_millis(40), "both directions should be delayed");
        proxy.set_condition(Condition::StallNew);
        assert_eq!(round_trip(&mut connection).await.expect("echo"), 7);
        let mut waiting = connect().await.expect("connect");
        let response = tokio::time::timeout(Duration::from_millis(100), round_trip(&mut waiting)).await;
        assert!(response.is_err(), "a new connection should have to wait");
        proxy.set_condition(Condition::Reset);
        assert!(round_trip(&mut connection).await.is_err(), "the connection should be reset");
        for condition in [Condition::Blackhole, Condition::DropResponses] {
            proxy.set_condition(Condition::Healthy);
            let mut connection = connect().await.expect("connect");
            assert_eq!(round_trip(&mut connection).await.expect("echo"), 7);
            proxy.set_condition(condition);
            let timeout = Duration::from_millis(100);
            assert!(
                tokio::time::timeout(timeout, round_trip(&mut connection)).await.is_err(),
                "expected no response"
            );
            proxy.set_condition(Condition::Healthy);
            assert!(
                tokio::time::timeout(timeout, round_trip(&mut connection)).await.is_err(),
                "the connection should stay broken"
            );
            assert_eq!(round_trip(&mut connect().await.expect("connect")).await.expect("echo"), 7);
        }
    }
}
