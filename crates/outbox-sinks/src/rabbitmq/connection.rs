//! One connection: how it is made, cut, and used for some messages at a time on each of its channels.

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
use super::errors::describe;
use super::message::Outgoing;
use super::shared_channel::{Outcome, SharedChannel};
use crate::error::Unreachable;
use crate::pool::{Connector, OtherScheme};
use crate::reload::Renewed;

/// How long a polite goodbye may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Bytes of a body that is smaller than anybody's `max_message_size`.
const SAFE_BODY_BYTES: usize = 16 << 10;

/// Where to connect to, and as whom.
pub(super) struct ConnectSettings {
    pub(super) uri: AMQPUri,
    /// With `amqps://`.
    pub(super) tls: Option<RustlsConnector>,
    /// There is a client's certificate, and nobody to log in as but the default user.
    pub(super) has_only_certificate: bool,
}

/// What it takes to connect.
pub(super) struct Endpoint {
    pub(super) settings: Renewed<ConnectSettings>,
    pub(super) timeout: Duration,
    /// What the server shows as the connection's name.
    pub(super) name: String,
}

#[async_trait]
impl Connector for Endpoint {
    type Connection = Link;

    /// Host, port and virtual host.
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
        let connection = opened.map_err(|error| describe_connect(&error, &settings))?;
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
                        // Whoever closes it throws away what was not sent yet.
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

/// Over TLS a server that misses the client's certificate says so and closes; its word may be lost with the connection.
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

/// The TCP connection under a connection, to end it at once and for certain: what lies in a buffer, the client's or
/// the kernel's, is never sent. A polite close would send it first.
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
            // Fails when it is closed already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

/// Also of a connection that was not made in time.
#[derive(Default)]
struct AbortOnDrop(Socket);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A connection in use by one batch at a time. Dropped, it is cut: nothing that it was given is sent afterwards.
pub(super) struct Link {
    connection: Connection,
    _abort: AbortOnDrop,
    /// Channels with nothing in flight.
    channels: Mutex<Vec<Channel>>,
    /// Those that messages to one address share, so that a queue that does not answer holds up no other's. Locked while a
    /// channel is made, or each message would make its own.
    shared: tokio::sync::Mutex<HashMap<Address, Arc<SharedChannel>>>,
    /// Exchanges that have taken a message.
    exchanges: Mutex<HashSet<String>>,
    /// Bytes of the largest body that was no reason for an error.
    largest_body: AtomicUsize,
}

impl Link {
    /// Whether it can be used.
    pub(super) fn is_open(&self) -> bool {
        self.connection.status().connected()
    }

    /// Whether the server takes nothing from publishers, out of memory or disk.
    pub(super) fn is_blocked(&self) -> bool {
        self.connection.status().blocked()
    }

    /// The largest frame.
    pub(super) fn frame_max(&self) -> usize {
        usize::try_from(self.connection.configuration().frame_max()).unwrap_or(usize::MAX)
    }

    /// How many channels there may be, one of them set aside for declarations; 0 from the server means any number.
    pub(super) fn channel_limit(&self) -> usize {
        match self.connection.configuration().channel_max() {
            0 => usize::MAX,
            limit => usize::from(limit).saturating_sub(1).max(1),
        }
    }

    /// Publishes a message and waits for the verdict. From `resolve_by` on, what is known is judged without the others.
    ///
    /// An error closes the channel for all that are on it. So a message shares one only when nothing is wrong with it, no
    /// larger than others that were taken, on its way to an exchange that has taken some, and is sent again on a channel of
    /// its own when that fails all the same.
    pub(super) async fn publish(&self, message: &Outgoing, resolve_by: Instant) -> Outcome {
        let exchange = &message.address.exchange;
        // The nameless one is always there.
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

    /// A place on a channel that others use too.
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

    /// Makes a durable exchange, if it is not there.
    pub(super) async fn declare_exchange(&self, name: &str, kind: ExchangeKind) -> lapin::Result<()> {
        let options = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
        let channel = self.connection.create_channel().await?;
        channel.exchange_declare(name.into(), kind, options, FieldTable::default()).await
    }

    /// Makes a durable queue, if it is not there.
    pub(super) async fn declare_queue(&self, name: &str, kind: &str) -> lapin::Result<()> {
        let options = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString(LongString::from(kind)));
        let channel = self.connection.create_channel().await?;
        channel.queue_declare(name.into(), options, arguments).await.map(|_| ())
    }

    /// Whether there is an exchange of this name.
    pub(super) async fn exchange_exists(&self, name: &str) -> lapin::Result<()> {
        let options = ExchangeDeclareOptions { passive: true, ..ExchangeDeclareOptions::default() };
        let channel = self.connection.create_channel().await?;
        channel.exchange_declare(name.into(), ExchangeKind::Direct, options, FieldTable::default()).await
    }

    /// Whether there is a queue of this name.
    pub(super) async fn queue_exists(&self, name: &str) -> lapin::Result<()> {
        let options = QueueDeclareOptions { passive: true, ..QueueDeclareOptions::default() };
        let channel = self.connection.create_channel().await?;
        channel.queue_declare(name.into(), options, FieldTable::default()).await.map(|_| ())
    }

    /// Declares an exchange as durable in a way that is always refused, so that it is never made: for what it is not,
    /// where it is there, or else for an alternate exchange that is a number.
    pub(super) async fn probe_exchange_durability(
        &self,
        name: &str,
        kind: ExchangeKind,
    ) -> lapin::Result<()> {
        let options = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
        let mut arguments = FieldTable::default();
        arguments.insert("alternate-exchange".into(), AMQPValue::LongInt(1));
        let channel = self.connection.create_channel().await?;
        channel.exchange_declare(name.into(), kind, options, arguments).await
    }

    /// The same for a queue, with a length that none can have.
    pub(super) async fn probe_queue_durability(&self, name: &str) -> lapin::Result<()> {
        let options = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
        let mut arguments = FieldTable::default();
        arguments.insert("x-max-length".into(), AMQPValue::LongInt(-1));
        let channel = self.connection.create_channel().await?;
        channel.queue_declare(name.into(), options, arguments).await.map(|_| ())
    }

    /// Says goodbye; nothing is in flight.
    pub(super) async fn close(self) {
        // A server that does not answer is left without.
        let _ = timeout(CLOSE_TIMEOUT, self.connection.close(200, "OK".into())).await;
    }
}
