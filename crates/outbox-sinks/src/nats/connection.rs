//! A connection that ends when it is dropped.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_nats::connection::State;
use async_nats::jetstream::{self, Context};
use async_nats::{
    Client, ConnectErrorKind, ConnectOptions, Event, HeaderMap, Request, RequestErrorKind, ServerAddr,
    ServerError,
};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::error::Unreachable;
use crate::pool::Connector;
use crate::reload::Renewed;

/// How often an idle or silent server is asked whether it is there. The client gives up after the third silence.
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// The client reconnects by itself and sends what it had kept. A sink answers for each message instead and connects
/// anew, so the client waits until it is dropped.
const RECONNECT_DELAY: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Timeout for stream lookups and creation. It is short because they only happen after a send has failed or
/// stalled.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// How servers say that a user may not publish to a subject.
const PUBLISH_DENIED_PREFIX: &str = "permissions violation for publish to ";

/// Where to connect to, and as whom.
pub(super) struct ConnectSettings {
    pub(super) addresses: Vec<ServerAddr>,
    /// The login, and certificates that are not the system's.
    pub(super) options: ConnectOptions,
    /// What to say to a login that is refused.
    pub(super) auth_hint: String,
}

/// How to connect.
pub(super) struct Servers {
    pub(super) settings: Renewed<ConnectSettings>,
    pub(super) domain: Option<String>,
}

/// One connection.
pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) jetstream: Context,
    events: watch::Receiver<ServerEvents>,
    /// Requests without an answer, those that were given up included.
    unanswered: AtomicUsize,
    _runtime: ClientRuntime,
}

/// What the server said that is no answer to a request.
#[derive(Debug, Default)]
struct ServerEvents {
    denied: HashSet<String>,
    last_error: Option<String>,
    lost: bool,
}

/// Why a request has no answer.
#[derive(Debug)]
pub(super) enum RequestError {
    /// Nobody listens to the subject.
    NoResponders,
    /// The user may not publish to it.
    Denied,
    TooLarge(String),
    Lost(String),
}

/// The client's tasks write what they were given even after the client is gone. They run on a runtime of their own,
/// and end with it.
struct ClientRuntime(Option<Runtime>);

impl Drop for ClientRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[async_trait]
impl Connector for Servers {
    type Connection = Connection;

    fn address(&self) -> String {
        let shown = |address: &ServerAddr| format!("{}:{}", address.host(), address.port());
        self.settings.get().addresses.iter().map(shown).collect::<Vec<_>>().join(",")
    }

    async fn connect(&self) -> Result<Connection, Unreachable> {
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("nats").enable_all().build();
        let client_runtime = ClientRuntime(Some(
            runtime.map_err(|error| format!("cannot start the NATS client thread: {error}"))?,
        ));
        let (events_sender, events) = watch::channel(ServerEvents::default());
        let was_connected = Arc::new(AtomicBool::new(false));
        let settings = self.settings.get();
        let options =
            with_sink_options(settings.options.clone(), Arc::clone(&was_connected), Arc::new(events_sender));
        let addresses = settings.addresses.clone();
        let connect = async move { options.connect(addresses).await };
        let connecting = client_runtime
            .0
            .as_ref()
            .map(|runtime| runtime.spawn(connect))
            .ok_or("the NATS client runtime has shut down")?;
        let connected = connecting.await.map_err(|error| error.to_string())?;
        let client = connected.map_err(|error| match error.kind() {
            ConnectErrorKind::AuthorizationViolation | ConnectErrorKind::Authentication => {
                format!("the login was refused: {} (authorization violation)", settings.auth_hint)
            }
            _ => describe(&error.to_string()),
        })?;
        was_connected.store(true, Ordering::Release);
        let jetstream = match &self.domain {
            Some(domain) => jetstream::with_domain(client.clone(), domain),
            None => jetstream::new(client.clone()),
        };
        Ok(Connection {
            client,
            jetstream,
            events,
            unanswered: AtomicUsize::new(0),
            _runtime: client_runtime,
        })
    }

    async fn is_alive(&self, connection: &mut Connection, _idle: Duration) -> bool {
        connection.is_connected()
    }
}

/// The options with how a sink connects: it alone decides when.
fn with_sink_options(
    options: ConnectOptions,
    was_connected: Arc<AtomicBool>,
    events_sender: Arc<watch::Sender<ServerEvents>>,
) -> ConnectOptions {
    options
        .name("outbox")
        .ping_interval(PING_INTERVAL)
        .request_timeout(None)
        .ignore_discovered_servers()
        .reconnect_delay_callback(move |_| {
            if was_connected.load(Ordering::Acquire) { RECONNECT_DELAY } else { Duration::ZERO }
        })
        .event_callback(move |event| {
            events_sender.send_modify(|events| events.record(event));
            std::future::ready(())
        })
}

/// A server that wants TLS first hangs up on a client that waits for its first word.
fn describe(error: &str) -> String {
    let hint = match error.contains("expected INFO") {
        true => "; if the server has `handshake_first`, add `?tls_first=true` to `url`",
        false => "",
    };
    format!("{error}{hint}")
}

impl ServerEvents {
    fn record(&mut self, event: Event) {
        match event {
            Event::Disconnected | Event::Closed => self.lost = true,
            Event::ServerError(ServerError::Other(error)) => match denied_subject(&error) {
                Some(subject) => {
                    self.denied.insert(subject.to_owned());
                }
                None => self.last_error = Some(error),
            },
            Event::ServerError(error) => self.last_error = Some(error.to_string()),
            _ => {}
        }
    }
}

/// The subject in `Permissions Violation for Publish to "subject"`.
fn denied_subject(error: &str) -> Option<&str> {
    let start = error
        .get(..PUBLISH_DENIED_PREFIX.len())
        .filter(|start| start.eq_ignore_ascii_case(PUBLISH_DENIED_PREFIX))?;
    Some(error[start.len()..].trim().trim_matches('"'))
}

impl Connection {
    /// Whether it can be used.
    pub(super) fn is_connected(&self) -> bool {
        self.client.connection_state() == State::Connected && !self.events.borrow().lost
    }

    /// Whether it owes no answer.
    pub(super) fn is_idle(&self) -> bool {
        self.is_connected() && self.unanswered.load(Ordering::Acquire) == 0
    }

    /// Sends a message and waits for its answer, however long that takes. Cancel-safe, but a connection whose request
    /// was given up must not be used for another batch.
    pub(super) async fn request(
        &self,
        subject: &str,
        headers: HeaderMap,
        payload: Bytes,
    ) -> Result<Bytes, RequestError> {
        let request = Request::new().headers(headers).payload(payload);
        self.unanswered.fetch_add(1, Ordering::AcqRel);
        let answered = tokio::select! {
            biased;
            answer = self.client.send_request(subject.to_owned(), request) => answer,
            error = self.wait_for_failure(subject) => return Err(error),
        };
        let error = match answered {
            Ok(message) => {
                self.unanswered.fetch_sub(1, Ordering::AcqRel);
                return Ok(message.payload);
            }
            Err(error) => error,
        };
        match error.kind() {
            RequestErrorKind::NoResponders => {
                self.unanswered.fetch_sub(1, Ordering::AcqRel);
                Err(RequestError::NoResponders)
            }
            RequestErrorKind::MaxPayloadExceeded => {
                self.unanswered.fetch_sub(1, Ordering::AcqRel);
                Err(RequestError::TooLarge(error.to_string()))
            }
            _ => Err(RequestError::Lost(error.to_string())),
        }
    }

    /// Waits until the server says that there will be no answer.
    async fn wait_for_failure(&self, subject: &str) -> RequestError {
        let mut events = self.events.clone();
        let changed = events.wait_for(|events| events.lost || events.denied.contains(subject)).await;
        match changed {
            Ok(events) if events.denied.contains(subject) => RequestError::Denied,
            Ok(events) => RequestError::Lost(
                events.last_error.clone().unwrap_or_else(|| "closed by the server".to_owned()),
            ),
            Err(_) => RequestError::Lost("closed".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_subject_of_a_violation_is_found() {
        let mut events = ServerEvents::default();
        for error in [
            "Permissions Violation for Publish to \"orders.created\"",
            "Permissions Violation for Subscription to \"x\"",
        ] {
            events.record(Event::ServerError(ServerError::Other(error.to_owned())));
        }
        assert_eq!(events.denied, HashSet::from(["orders.created".to_owned()]));
        assert!(events.last_error.unwrap().contains("Subscription") && !events.lost);
    }
}
