//! Opens and aborts RabbitMQ connections, and chooses a channel for each message.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use lapin::options::{ConfirmSelectOptions, ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::tcp::{AsyncTcpStream, RustlsConnector};
use lapin::types::{AMQPValue, FieldTable, LongString};
use lapin::uri::AMQPUri;
use lapin::{Channel, Connection, ConnectionProperties, ExchangeKind};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::address::Address;
use super::errors::{describe, is_authentication_failure};
use super::message::Outgoing;
use super::shared_channel::{Outcome, SharedChannel};
use crate::shared::error::Unreachable;
use crate::shared::secrets::reload::Reloading;
use crate::shared::sending::pool::{Connector, OtherScheme};

/// Timeout for closing a connection gracefully.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A body size that is assumed to be below any server's `max_message_size`.
const SAFE_BODY_BYTES: usize = 16 << 10;

/// The server address and credentials.
pub(super) struct ConnectSettings {
    pub(super) uri: AMQPUri,
    /// The TLS connector, which is only set for `amqps://` URLs.
    pub(super) tls: Option<RustlsConnector>,
    /// Whether a client certificate is configured without a username or an authentication mechanism.
    pub(super) has_only_certificate: bool,
}

/// Opens RabbitMQ connections for the pool.
pub(super) struct Endpoint {
    pub(super) settings: Reloading<ConnectSettings>,
    pub(super) timeout: Duration,
    /// The connection name that the server displays.
    pub(super) name: String,
}

#[async_trait]
impl Connector for Endpoint {
    type Connection = Link;

    /// Returns the host, port and virtual host.
    fn address(&self) -> String {
        let AMQPUri { authority, vhost, .. } = &self.settings.get().uri;
        format!("RabbitMQ at {}:{}, virtual host {vhost}", authority.host, authority.port)
    }

    fn timeout(&self) -> Duration {
        self.timeout
    }

    fn other_scheme(&self) -> Option<OtherScheme> {
        Some(match self.settings.get().tls {
            Some(_) => OtherScheme::Plain("amqp://"),
            None => OtherScheme::Tls("amqps://"),
        })
    }

    /// Connects and logs in.
    async fn connect(&self) -> Result<Link, Unreachable> {
        let abort = AbortOnDrop::default();
        let settings = self.settings.get();
        let opened = self.open(&settings, abort.0.clone()).await;
        let connection = opened.map_err(|error| {
            let message = describe_connect(&error, &settings);
            if is_authentication_failure(&error) {
                Unreachable::authentication(message)
            } else {
                message.into()
            }
        })?;
        Ok(Link {
            connection,
            _abort: abort,
            channels: Mutex::default(),
            shared: tokio::sync::Mutex::default(),
            exchanges: Mutex::default(),
            largest_body: AtomicUsize::new(SAFE_BODY_BYTES),
        })
    }

    async fn is_alive(&self, link: &mut Link, _idle: Duration) -> bool {
        link.is_open()
    }
}

impl Endpoint {
    async fn open(&self, settings: &ConnectSettings, socket: Socket) -> lapin::Result<Connection> {
        let runtime = lapin::runtime::default_runtime()?;
        let (tls, connect_timeout) = (settings.tls.clone(), self.timeout);
        let properties =
            ConnectionProperties::default().with_connection_name(LongString::from(self.name.as_str()));
        Connection::connector(
            settings.uri.clone(),
            runtime,
            async move |uri: AMQPUri, runtime| {
                let connect = async {
                    let host = uri.authority.host.as_str();
                    let addresses: Vec<SocketAddr> =
                        tokio::net::lookup_host((host, uri.authority.port)).await?.collect();
                    let stream = AsyncTcpStream::connect(&runtime, addresses).await?;
                    if let AsyncTcpStream::Plain(plain) = &stream {
                        // With zero linger, closing the socket discards unsent data.
                        plain.get_ref().set_zero_linger()?;
                        socket.put(plain.get_ref().as_fd().try_clone_to_owned()?.into())?;
                    }
                    match &tls {
                        None => Ok(stream),
                        Some(tls) => stream.into_rustls(tls, host).await,
                    }
                };
                let connected = timeout(connect_timeout, connect).await;
                Ok(connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?)
            },
            properties,
        )
        .await
    }
}

/// Formats a connection error and adds advice about client certificates.
///
/// If a required client certificate is missing, the server sends a TLS alert and disconnects. The alert can
/// be lost, in which case the client only sees a connection reset.
fn describe_connect(error: &lapin::Error, settings: &ConnectSettings) -> String {
    match error.kind() {
        lapin::ErrorKind::IOError(error)
            if settings.tls.is_some() && error.kind() == io::ErrorKind::ConnectionReset =>
        {
            format!(
                "cannot connect: {error}; if the server requires a client certificate, set `cert_file` and \
                 `key_file`"
            )
        }
        lapin::ErrorKind::IOError(error) => format!("cannot connect: {error}"),
        lapin::ErrorKind::ProtocolError(_) if settings.has_only_certificate => format!(
            "{}; to authenticate with the client certificate, add ?auth_mechanism=external to `url`",
            describe(error)
        ),
        _ => describe(error),
    }
}

/// A handle for aborting the underlying TCP connection. Unlike a graceful close, aborting discards data
/// buffered in the client or the kernel.
#[derive(Clone, Default)]
struct Socket(Arc<Mutex<SocketState>>);

#[derive(Default)]
enum SocketState {
    #[default]
    Connecting,
    Open(TcpStream),
    Aborted,
}

impl Socket {
    fn put(&self, stream: TcpStream) -> io::Result<()> {
        let mut state = self.0.lock();
        if matches!(*state, SocketState::Aborted) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        *state = SocketState::Open(stream);
        Ok(())
    }

    fn abort(&self) {
        if let SocketState::Open(stream) = std::mem::replace(&mut *self.0.lock(), SocketState::Aborted) {
            // This fails if the socket is already closed, which is harmless.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

/// Aborts the socket on drop, including when the connection attempt times out.
#[derive(Default)]
struct AbortOnDrop(Socket);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A connection used by one batch at a time. Dropping it aborts the socket, so that buffered messages are
/// never sent later.
pub(super) struct Link {
    connection: Connection,
    _abort: AbortOnDrop,
    /// Idle channels that can be reused.
    channels: Mutex<Vec<Channel>>,
    /// The current shared channel for each address. Addresses use separate channels, so that an unresponsive
    /// queue does not delay others. The lock is held while a channel is being opened, so that concurrent
    /// sends do not open duplicate channels.
    shared: tokio::sync::Mutex<HashMap<Address, Arc<SharedChannel>>>,
    /// Exchanges that have been published to without a channel error.
    exchanges: Mutex<HashSet<String>>,
    /// The size in bytes of the largest body published without a channel error.
    largest_body: AtomicUsize,
}

impl Link {
    /// Returns whether the connection is still open.
    pub(super) fn is_open(&self) -> bool {
        self.connection.status().connected()
    }

    /// Returns whether the server has blocked publishing because of a memory or disk alarm.
    pub(super) fn is_blocked(&self) -> bool {
        self.connection.status().blocked()
    }

    /// Returns the negotiated maximum frame size in bytes.
    pub(super) fn frame_max(&self) -> usize {
        usize::try_from(self.connection.configuration().frame_max()).unwrap_or(usize::MAX)
    }

    /// Returns how many channels can be used for publishing, reserving one for declarations. A `channel_max`
    /// of 0 means unlimited.
    pub(super) fn channel_limit(&self) -> usize {
        match self.connection.configuration().channel_max() {
            0 => usize::MAX,
            limit => usize::from(limit).saturating_sub(1).max(1),
        }
    }

    /// Publishes a message and waits for its outcome. The outcome can depend on the confirms of other
    /// messages on the same channel, which are awaited until `resolve_by`.
    ///
    /// An error closes the channel and fails every message on it. A message therefore shares a channel only
    /// if it is expected to succeed: its exchange has worked before, its size is known to be safe, and it has
    /// no `CC` or `BCC` header. If the shared channel fails anyway, the message is resent on a dedicated
    /// channel.
    pub(super) async fn publish(&self, message: &Outgoing, resolve_by: Instant) -> Outcome {
        let exchange = &message.address.exchange;
        // The default exchange always exists.
        let known = exchange.is_empty() || self.exchanges.lock().contains(exchange);
        let fits = message.body.len() <= self.largest_body.load(Ordering::Relaxed);
        if known && fits && !message.expects_rejection {
            match self.publish_on(self.shared(&message.address).await, message, resolve_by).await {
                Outcome::Failed(_) if self.is_open() => {
                    self.exchanges.lock().remove(exchange);
                    self.largest_body.store(SAFE_BODY_BYTES, Ordering::Relaxed);
                }
                outcome => return outcome,
            }
        }
        let own = self.channel().await.map(|channel| Arc::new(SharedChannel::new(channel)));
        let outcome = self.publish_on(own, message, resolve_by).await;
        if !matches!(outcome, Outcome::Failed(_) | Outcome::Unmatched) {
            self.largest_body.fetch_max(message.body.len(), Ordering::Relaxed);
            if !exchange.is_empty() {
                self.exchanges.lock().insert(exchange.clone());
            }
        }
        outcome
    }

    async fn publish_on(
        &self,
        shared_channel: lapin::Result<Arc<SharedChannel>>,
        message: &Outgoing,
        resolve_by: Instant,
    ) -> Outcome {
        let shared_channel = match shared_channel {
            Ok(shared_channel) => shared_channel,
            Err(error) => return Outcome::Failed(error),
        };
        let confirmed = shared_channel.send(message).await;
        if shared_channel.record_confirm(&confirmed) {
            self.channels.lock().push(shared_channel.channel.clone());
            let mut shared = self.shared.lock().await;
            if shared.get(&message.address).is_some_and(|known| Arc::ptr_eq(known, &shared_channel)) {
                shared.remove(&message.address);
            }
        }
        shared_channel.resolve(message, confirmed, resolve_by).await
    }

    /// Reserves a slot on the shared channel for `address`, or on a new shared channel if no slot is
    /// available.
    async fn shared(&self, address: &Address) -> lapin::Result<Arc<SharedChannel>> {
        let mut shared = self.shared.lock().await;
        if let Some(shared_channel) = shared.get(address).filter(|shared_channel| shared_channel.join()) {
            return Ok(Arc::clone(shared_channel));
        }
        let shared_channel = Arc::new(SharedChannel::new(self.channel().await?));
        shared.insert(address.clone(), Arc::clone(&shared_channel));
        Ok(shared_channel)
    }

    async fn channel(&self) -> lapin::Result<Channel> {
        loop {
            let idle = self.channels.lock().pop();
            match idle {
                Some(channel) if channel.status().connected() => return Ok(channel),
                Some(_) => {}
                None => break,
            }
        }
        let channel = self.connection.create_channel().await?;
        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        Ok(channel)
    }

    /// Declares a durable exchange.
    pub(super) async fn declare_exchange(&self, name: &str, kind: ExchangeKind) -> lapin::Result<()> {
        let options = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
        let channel = self.connection.create_channel().await?;
        channel.exchange_declare(name.into(), kind, options, FieldTable::default()).await
    }

    /// Declares a durable queue.
    pub(super) async fn declare_queue(&self, name: &str, kind: &str) -> lapin::Result<()> {
        let options = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString(LongString::from(kind)));
        let channel = self.connection.create_channel().await?;
        channel.queue_declare(name.into(), options, arguments).await.map(|_| ())
    }

    /// Checks that the exchange exists, using a passive declaration.
    pub(super) async fn exchange_exists(&self, name: &str) -> lapin::Result<()> {
        let options = ExchangeDeclareOptions { passive: true, ..ExchangeDeclareOptions::default() };
        let channel = self.connection.create_channel().await?;
        channel.exchange_declare(name.into(), ExchangeKind::Direct, options, FieldTable::default()).await
    }

    /// Checks that the queue exists, using a passive declaration.
    pub(super) async fn queue_exists(&self, name: &str) -> lapin::Result<()> {
        let options = QueueDeclareOptions { passive: true, ..QueueDeclareOptions::default() };
        let channel = self.connection.create_channel().await?;
        channel.queue_declare(name.into(), options, FieldTable::default()).await.map(|_| ())
    }

    /// Opens a channel for a declaration that is expected to close it.
    pub(super) async fn probe_channel(&self) -> lapin::Result<Channel> {
        self.connection.create_channel().await
    }

    /// Closes an idle connection gracefully.
    pub(super) async fn close(self) {
        // If the server does not respond, dropping `self` aborts the connection.
        let _ = timeout(CLOSE_TIMEOUT, self.connection.close(200, "OK".into())).await;
    }
}
