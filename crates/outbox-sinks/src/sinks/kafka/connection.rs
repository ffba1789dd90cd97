//! A pool of Kafka producers.
//!
//! Each batch has exclusive use of a producer, so concurrent batches use separate producers. At a batch's
//! deadline, the sink can therefore purge (discard) all messages in the producer without affecting other
//! batches. This guarantees that no message is still in flight when publishing returns.

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rdkafka::client::ClientContext;
use rdkafka::config::{ClientConfig, RDKafkaLogLevel};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{DeliveryResult, Message as _};
use rdkafka::metadata::Metadata;
use rdkafka::producer::{BaseRecord, Producer as _, ProducerContext, PurgeConfig, ThreadedProducer};
use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::errors::{error_kind, is_auth_error, is_connect_error};
use super::kerberos;
use super::message::{headers, millis};
use super::token::{Subscription, Tokens};
use crate::interface::Message;
use crate::shared::error::Unreachable;
use crate::shared::secrets::reload::Reloading;
use crate::shared::tls::hints::tls_hint;

/// Maximum idle producers per queue. A queue normally has two batches in flight.
const MAX_IDLE: usize = 2;

/// librdkafka's delivery timeout is `publish_timeout` plus a margin of 5% (at most 2.5 s). The timeout still
/// ends within the lease, because `lease` must exceed `publish_timeout` by at least twice this margin.
const TIMEOUT_MARGIN_DIVISOR: u32 = 20;
const MAX_TIMEOUT_MARGIN: Duration = Duration::from_millis(2500);

/// Timeout for closing the idle producers.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// librdkafka does not report the same connection error again within this interval.
const REPEATED_ERROR_INTERVAL: Duration = Duration::from_secs(30);

/// The delivery report for one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Delivery {
    /// The message's index in the batch.
    pub(super) index: usize,
    /// The message's partition, or a negative number if none was assigned.
    pub(super) partition: i32,
    /// The record's offset, or the error code if delivery failed.
    pub(super) outcome: Result<i64, Code>,
}

/// A notification from the producer.
#[derive(Debug)]
pub(super) enum Event {
    Report(Delivery),
    /// SASL authentication or the TLS handshake failed.
    AuthFailed(Unreachable),
    /// The producer hit a fatal error and cannot send any more messages.
    Fatal(String),
}

/// Forwards librdkafka callbacks from its polling thread to the publishing task.
pub(super) struct Listener {
    events: mpsc::UnboundedSender<Event>,
    last_error: Mutex<Option<String>>,
    /// When librdkafka last reported that it could not connect to a broker.
    connect_failed_at: Mutex<Option<Instant>>,
    /// Advice to append to authentication errors.
    login_hint: Option<String>,
    tokens: Option<Arc<Tokens>>,
}

impl Listener {
    fn last_error(&self) -> MutexGuard<'_, Option<String>> {
        self.last_error.lock()
    }

    fn emit(&self, event: Event) {
        // Sending fails only while the producer is being dropped.
        let _ = self.events.send(event);
    }
}

impl ClientContext for Listener {
    fn log(&self, _level: RDKafkaLogLevel, facility: &str, message: &str) {
        tracing::debug!(facility, "{message}");
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let login =
            matches!(error.rdkafka_error_code(), Some(Code::Authentication | Code::SaslAuthenticationFailed));
        let login_hint = match &self.tokens {
            _ if !login => "",
            Some(tokens) => tokens.rejected(),
            None => self.login_hint.as_deref().unwrap_or_default(),
        };
        let reason = format!("{}{}{login_hint}", reason.replace(['\r', '\n'], " "), tls_hint(reason));
        match error.rdkafka_error_code() {
            Some(Code::Fatal) => self.emit(Event::Fatal(reason.clone())),
            Some(code) if is_auth_error(code) => {
                self.emit(Event::AuthFailed(Unreachable { kind: error_kind(code), message: reason.clone() }));
            }
            _ => {}
        }
        if is_connect_error(&reason) {
            *self.connect_failed_at.lock() = Some(Instant::now());
        }
        // Do not let "all brokers are down" overwrite the previous error, which is more specific.
        if !matches!(error.rdkafka_error_code(), Some(Code::AllBrokersDown)) {
            *self.last_error() = Some(reason);
        }
    }
}

impl ProducerContext for Listener {
    /// The message's index in the batch.
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, index: usize) {
        let (message, outcome) = match result {
            Ok(message) => (message, Ok(message.offset())),
            Err((error, message)) => (message, Err(error.rdkafka_error_code().unwrap_or(Code::Unknown))),
        };
        self.emit(Event::Report(Delivery { index, partition: message.partition(), outcome }));
    }
}

/// A producer that handles one batch at a time.
pub(super) struct Producer {
    client: ThreadedProducer<Listener>,
    _subscription: Option<Subscription>,
    /// The configuration that this producer was created with. librdkafka never reloads credentials, so the
    /// producer is replaced when they change.
    config: Arc<ClientConfig>,
    events: mpsc::UnboundedReceiver<Event>,
    /// librdkafka's `delivery.timeout.ms`. It must exceed the publish timeout. Otherwise librdkafka could
    /// expire one message and still deliver a later message with the same key.
    delivery_timeout: Duration,
    outstanding: usize,
    /// The last client error from before the producer was checked out.
    earlier_error: Option<String>,
    /// Whether the producer must be closed instead of reused.
    retired: bool,
    /// Whether the next batch needs new connections, which log in with the latest token.
    needs_new_login: bool,
}

impl Producer {
    fn new(
        config: Arc<ClientConfig>,
        tokens: Option<&Arc<Tokens>>,
        delivery_timeout: Duration,
    ) -> KafkaResult<Self> {
        let (sender, events) = mpsc::unbounded_channel();
        let mut own = (*config).clone();
        own.set("delivery.timeout.ms", delivery_timeout.as_millis().to_string());
        let listener = Listener {
            events: sender,
            last_error: Mutex::new(None),
            connect_failed_at: Mutex::new(None),
            login_hint: kerberos::hint(&config),
            tokens: tokens.cloned(),
        };
        let client: ThreadedProducer<Listener> = own.create_with_context(listener)?;
        let subscriber = client.clone();
        Ok(Self {
            client,
            _subscription: tokens
                .map(|tokens| tokens.subscribe(move |token| token.apply(subscriber.client()))),
            config,
            events,
            delivery_timeout,
            outstanding: 0,
            earlier_error: None,
            retired: false,
            needs_new_login: false,
        })
    }

    fn is_usable_for(&self, left: Duration) -> bool {
        self.delivery_timeout >= left + left / (2 * TIMEOUT_MARGIN_DIVISOR)
            && self.client.client().fatal_error().is_none()
            && !self.needs_new_login
    }

    pub(super) fn tokens(&self) -> Option<&Tokens> {
        self.client.client().context().tokens.as_deref()
    }

    /// Requests a new token and new connections, because a connection keeps the permissions of its token.
    pub(super) fn renew_login(&mut self) {
        if let Some(tokens) = self.tokens() {
            tokens.rejected();
            self.needs_new_login = true;
        }
    }

    /// Returns the number of messages awaiting a delivery report.
    pub(super) fn outstanding(&self) -> usize {
        self.outstanding
    }

    /// Marks the producer to be closed after the current batch.
    pub(super) fn retire(&mut self) {
        self.retired = true;
    }

    /// Returns the most recent client error since the producer was checked out.
    pub(super) fn last_error(&self) -> Option<String> {
        self.client.client().context().last_error().clone()
    }

    /// Returns the most recent client error before the producer was checked out. It may still apply (see
    /// [`REPEATED_ERROR_INTERVAL`]).
    pub(super) fn earlier_error(&self) -> Option<String> {
        self.earlier_error.clone()
    }

    /// Returns whether connecting to a broker may have failed since `since`, even if librdkafka suppressed the error.
    pub(super) fn connect_failed_since(&self, since: Instant) -> bool {
        let reported_at = *self.client.client().context().connect_failed_at.lock();
        reported_at.is_some_and(|at| at + REPEATED_ERROR_INTERVAL >= since)
            || self.tokens().is_some_and(|tokens| !tokens.is_valid_since(since))
    }

    /// Describes the producer's fatal error.
    pub(super) fn fatal(&self) -> String {
        match self.client.client().fatal_error() {
            Some((code, reason)) => format!("Fatal error: {code}: {reason}"),
            None => "Fatal error".to_owned(),
        }
    }

    /// Puts a message into librdkafka's queue.
    pub(super) fn send(
        &mut self,
        index: usize,
        topic: &str,
        key: &str,
        message: &Message<'_>,
    ) -> Result<(), Code> {
        let mut record = BaseRecord::<[u8], [u8], usize>::with_opaque_to(topic, index)
            .key(key.as_bytes())
            .timestamp(millis(message.claimed_at))
            .headers(headers(message));
        if let Some(body) = &message.body {
            record = record.payload(body);
        }
        match self.client.send(record) {
            Ok(()) => {
                self.outstanding += 1;
                Ok(())
            }
            Err((error, _)) => Err(error.rdkafka_error_code().unwrap_or(Code::InvalidArgument)),
        }
    }

    /// Waits for the next producer event. This method is cancel-safe.
    pub(super) async fn event(&mut self) -> Event {
        let event = self.events.recv().await;
        self.track(event).unwrap_or_else(|| Event::Fatal("the producer has shut down".to_owned()))
    }

    /// Returns the next producer event if one is already queued.
    pub(super) fn try_event(&mut self) -> Option<Event> {
        let event = self.events.try_recv().ok();
        self.track(event)
    }

    fn track(&mut self, event: Option<Event>) -> Option<Event> {
        if matches!(event, Some(Event::Report(_))) {
            self.outstanding -= 1;
        }
        // A missing permission for the cluster is a fatal error.
        if let Some(
            Event::Report(Delivery { outcome: Err(Code::TopicAuthorizationFailed), .. }) | Event::Fatal(_),
        ) = event
        {
            self.renew_login();
        }
        event
    }

    /// Discards queued and in-flight messages, and marks the producer to be closed. Each discarded message
    /// still gets a delivery report.
    pub(super) fn purge(&mut self) {
        self.retired = true;
        self.client.purge(PurgeConfig::default().queue().inflight().non_blocking());
    }

    /// Fetches metadata for one topic or all topics. The result arrives within `timeout`.
    pub(super) fn metadata(
        &self,
        topic: Option<&str>,
        timeout: Duration,
    ) -> oneshot::Receiver<KafkaResult<Metadata>> {
        let (sender, receiver) = oneshot::channel();
        let (client, topic) = (self.client.clone(), topic.map(str::to_owned));
        // Use a dedicated thread, because runtime shutdown waits for `spawn_blocking` tasks.
        let fetch = move || {
            let metadata = client.client().fetch_metadata(topic.as_deref(), timeout);
            // Ignore a send error, which only means that the caller has stopped waiting.
            let _ = sender.send(metadata);
        };
        // If spawning fails, the sender is dropped and the receiver gets an error.
        let _ = thread::Builder::new().name("kafka-metadata".to_owned()).spawn(fetch);
        receiver
    }

    /// Drops the producer on a separate thread, because dropping it blocks until its background threads exit.
    fn close(self) {
        let _ = thread::Builder::new().name("kafka-end".to_owned()).spawn(move || drop(self));
    }
}

/// Idle producers, grouped by queue because the delivery timeout depends on the queue's settings.
pub(super) struct Pool {
    config: Reloading<ClientConfig>,
    tokens: Option<Arc<Tokens>>,
    /// The idle producers by queue name, or `None` once the pool is closed.
    idle: Mutex<Option<HashMap<String, Vec<Producer>>>>,
}

impl Pool {
    pub(super) fn new(config: Reloading<ClientConfig>, tokens: Option<Tokens>) -> Self {
        Self { config, tokens: tokens.map(Arc::new), idle: Mutex::new(Some(HashMap::new())) }
    }

    pub(super) fn config(&self) -> Arc<ClientConfig> {
        self.config.get()
    }

    pub(super) fn tokens(&self) -> Option<&Arc<Tokens>> {
        self.tokens.as_ref()
    }

    fn idle(&self) -> MutexGuard<'_, Option<HashMap<String, Vec<Producer>>>> {
        self.idle.lock()
    }

    /// Takes a producer that belongs to no queue.
    pub(super) async fn checkout_for_check(
        &self,
        deadline: Instant,
    ) -> Result<PooledProducer<'_>, Unreachable> {
        self.checkout("", deadline.saturating_duration_since(Instant::now()), deadline).await
    }

    /// Takes an idle producer from the pool, or creates one. `left` is the time until the batch's deadline.
    pub(super) async fn checkout<'p>(
        &'p self,
        queue: &'p str,
        left: Duration,
        token_deadline: Instant,
    ) -> Result<PooledProducer<'p>, Unreachable> {
        // Without a token, librdkafka neither connects nor reports an error.
        if let Some(tokens) = &self.tokens {
            tokens.wait(token_deadline).await?;
        }
        let config = self.config();
        let idle = self.idle().as_mut().and_then(|idle| idle.get_mut(queue)?.pop());
        let producer = match idle {
            Some(mut producer) if producer.is_usable_for(left) && Arc::ptr_eq(&producer.config, &config) => {
                // Notifications and errors that arrived while the producer was idle do not concern the new batch.
                while producer.try_event().is_some() {}
                let last_error = producer.client.client().context().last_error().take();
                producer.earlier_error = last_error.or(producer.earlier_error);
                producer
            }
            other => {
                if let Some(unusable) = other {
                    unusable.close();
                }
                let delivery_timeout = left
                    + (left / TIMEOUT_MARGIN_DIVISOR).clamp(Duration::from_millis(1), MAX_TIMEOUT_MARGIN);
                Producer::new(config, self.tokens(), delivery_timeout)
                    .map_err(|error| format!("cannot create a Kafka producer: {error}"))?
            }
        };
        Ok(PooledProducer { pool: self, queue, producer: Some(producer) })
    }

    fn checkin(&self, queue: &str, producer: Producer) {
        let surplus = match &mut *self.idle() {
            Some(idle) => {
                let idle = idle.entry(queue.to_owned()).or_default();
                if idle.len() < MAX_IDLE {
                    idle.push(producer);
                    return;
                }
                producer
            }
            None => producer,
        };
        surplus.close();
    }

    /// Closes all idle producers. Producers in use are closed when they are returned.
    pub(super) async fn close(&self) {
        if let Some(tokens) = &self.tokens {
            tokens.close().await;
        }
        let idle = self.idle().take();
        let producers: Vec<Producer> = idle.into_iter().flatten().flat_map(|(_, idle)| idle).collect();
        let (ended, end) = oneshot::channel::<()>();
        let end_all = move || {
            for producer in producers {
                // The flush returns immediately, because an idle producer has nothing in flight.
                let _ = producer.client.flush(CLOSE_TIMEOUT);
            }
            drop(ended);
        };
        if thread::Builder::new().name("kafka-close".to_owned()).spawn(end_all).is_ok() {
            // Closing is best effort, so a timeout is ignored.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, end).await;
        }
    }
}

/// A producer checked out of the pool for one batch.
///
/// If messages are still in flight, dropping this value discards the messages and closes the producer.
pub(super) struct PooledProducer<'p> {
    pool: &'p Pool,
    queue: &'p str,
    producer: Option<Producer>,
}

impl PooledProducer<'_> {
    /// Returns the effective deadline: the earlier of `deadline` and the time at which librdkafka could start
    /// expiring messages.
    pub(super) fn end(&self, deadline: Instant) -> Instant {
        deadline.min(Instant::now() + self.delivery_timeout)
    }
}

impl Deref for PooledProducer<'_> {
    type Target = Producer;

    fn deref(&self) -> &Producer {
        self.producer.as_ref().expect("the producer should be present until `PooledProducer` is dropped")
    }
}

impl DerefMut for PooledProducer<'_> {
    fn deref_mut(&mut self) -> &mut Producer {
        self.producer.as_mut().expect("the producer should be present until `PooledProducer` is dropped")
    }
}

impl Drop for PooledProducer<'_> {
    fn drop(&mut self) {
        let Some(mut producer) = self.producer.take() else { return };
        if producer.outstanding > 0 && !producer.retired {
            // The publish future was cancelled. Use a blocking purge, so that librdkafka's threads cannot
            // send these messages later.
            producer.client.purge(PurgeConfig::default().queue().inflight());
            producer.retire();
        }
        if producer.retired {
            producer.close();
        } else {
            self.pool.checkin(self.queue, producer);
        }
    }
}
