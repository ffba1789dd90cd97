//! NATS connections that never reconnect and that stop sending as soon as they are dropped.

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

use crate::shared::error::Unreachable;
use crate::shared::secrets::reload::Reloading;
use crate::shared::sending::pool::Connector;

/// Interval between pings to an idle or unresponsive server. The client disconnects after the third missed
/// reply.
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// A delay so long that the client never reconnects automatically. Reconnecting would send buffered messages
/// that the sink has already reported as failed. The sink opens a new connection instead.
const RECONNECT_DELAY: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Timeout for stream lookups and creation. The timeout is short because these requests only run after a send
/// has failed or stalled.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The prefix of the server error for a subject that the user may not publish to.
const PUBLISH_DENIED_PREFIX: &str = "permissions violation for publish to ";

/// Server addresses and credentials.
pub(super) struct ConnectSettings {
    pub(super) addresses: Vec<ServerAddr>,
    /// The credentials and any custom TLS certificates.
    pub(super) options: ConnectOptions,
    /// Advice to include in authentication errors.
    pub(super) auth_hint: String,
}

/// Opens NATS connections for the pool.
pub(super) struct Servers {
    pub(super) settings: Reloading<ConnectSettings>,
    pub(super) domain: Option<String>,
}

/// A connection to a NATS server.
pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) jetstream: Context,
    events: watch::Receiver<ServerEvents>,
    /// The number of requests that have not received a response. Cancelled requests still count.
    unanswered: AtomicUsize,
    _runtime: ClientRuntime,
}

/// Errors and disconnects that the client reports separately from any request.
#[derive(Debug, Default)]
struct ServerEvents {
    denied: HashSet<String>,
    last_error: Option<String>,
    lost: bool,
}

/// The reason that a request received no response.
#[derive(Debug)]
pub(super) enum RequestError {
    /// No stream or subscriber listens on the subject.
    NoResponders,
    /// The user lacks permission to publish to the subject.
    Denied,
    TooLarge(String),
    Lost(String),
}

/// A dedicated runtime for the client's background tasks. These tasks keep writing buffered messages after
/// the client is dropped, so the runtime is shut down to stop them.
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
                let hint = &settings.auth_hint;
                Unreachable::authentication(format!(
                    "authentication failed: {hint} (authorization violation)"
                ))
            }
            _ => describe(&error.to_string()).into(),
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

/// Disables reconnection, server discovery and the request timeout. Forwards the client's errors and
/// disconnect notifications to `events_sender`.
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

/// Formats a connection error, and suggests `tls_first` if the server sent no `INFO` greeting. A server with
/// `handshake_first` disconnects clients that wait for the greeting before starting TLS.
fn describe(error: &str) -> String {
    // The client's advice names its own functions, such as `tls_server_name()`, which are not options of the sink.
    let error = error.split_once("; tls_").map_or(error, |(cause, _)| cause);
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

/// Extracts the subject from `Permissions Violation for Publish to "subject"`.
fn denied_subject(error: &str) -> Option<&str> {
    let start = error
        .get(..PUBLISH_DENIED_PREFIX.len())
        .filter(|start| start.eq_ignore_ascii_case(PUBLISH_DENIED_PREFIX))?;
    Some(error[start.len()..].trim().trim_matches('"'))
}

impl Connection {
    /// Returns whether the connection is still open.
    pub(super) fn is_connected(&self) -> bool {
        self.client.connection_state() == State::Connected && !self.events.borrow().lost
    }

    /// Returns whether the connection is open and has no outstanding requests.
    pub(super) fn is_idle(&self) -> bool {
        self.is_connected() && self.unanswered.load(Ordering::Acquire) == 0
    }

    /// Sends a message and waits for the response, without a timeout.
    ///
    /// This method is cancel-safe, but after a cancellation the connection must not be reused for another
    /// batch.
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

    /// Waits until the connection is lost or the server denies permission to publish to `subject`.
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
    fn an_error_does_not_suggest_a_function_of_the_client() {
        let cause = r#"the certificate of "tls://a" is not valid for "a": it is issued for "b""#;
        assert_eq!(describe(&format!("{cause}; tls_server_name() sets the name")), cause);
    }

    #[test]
    fn the_subject_is_parsed_from_a_permissions_violation() {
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
