//! Producers, each lent to one publish at a time.
//!
//! A publish has a producer to itself, so that what it purges at its deadline is its own and nobody else's, and so
//! that "nothing in flight" is a fact and not a guess when it returns. Two publishes at once mean two producers.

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

use super::errors::is_auth_error;
use super::kerberos;
use super::message::{headers, millis};
use crate::Message;
use crate::error::Unreachable;
use crate::options::tls_hint;
use crate::reload::Renewed;

/// Idle producers that a queue keeps; it has two batches in flight.
const MAX_IDLE: usize = 2;

/// How much longer than the publish librdkafka keeps a message, as a share of it. A relay keeps at least a tenth
/// between `publish_timeout` and `lease`, up to 5 s: half of that is left.
const TIMEOUT_MARGIN_DIVISOR: u32 = 20;
const MAX_TIMEOUT_MARGIN: Duration = Duration::from_millis(2500);

/// How long the end of idle producers may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What became of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Delivery {
    /// Its index in the batch.
    pub(super) index: usize,
    /// Negative when it never got one.
    pub(super) partition: i32,
    /// Its offset, or why there is none.
    pub(super) outcome: Result<i64, Code>,
}

/// What a producer says.
#[derive(Debug)]
pub(super) enum Event {
    Report(Delivery),
    /// The brokers do not let us in.
    AuthFailed(String),
    /// The producer takes nothing more.
    Fatal(String),
}

/// Hands on what librdkafka says, from its thread to the publish.
pub(super) struct Listener {
    events: mpsc::UnboundedSender<Event>,
    last_error: Mutex<Option<String>>,
    /// What to try when the login fails.
    login_hint: Option<String>,
}

impl Listener {
    fn last_error(&self) -> MutexGuard<'_, Option<String>> {
        self.last_error.lock()
    }

    fn emit(&self, event: Event) {
        // Nobody listens to a producer that is being dropped.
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
        let login_hint = self.login_hint.as_deref().filter(|_| login).unwrap_or_default();
        let reason = format!("{}{}{login_hint}", reason.replace(['\r', '\n'], " "), tls_hint(reason));
        match error.rdkafka_error_code() {
            Some(Code::Fatal) => self.emit(Event::Fatal(reason.clone())),
            Some(code) if is_auth_error(code) => self.emit(Event::AuthFailed(reason.clone())),
            _ => {}
        }
        // That all are down says less than why the last one is.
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

/// A producer with nobody else's messages.
pub(super) struct Producer {
    client: ThreadedProducer<Listener>,
    /// librdkafka reads no file, and logs in as long as it lives with what it was given.
    config: Arc<ClientConfig>,
    events: mpsc::UnboundedReceiver<Event>,
    /// How long librdkafka keeps a message: longer than the publish, so that it never gives up one of a key and goes
    /// on with the next.
    delivery_timeout: Duration,
    outstanding: usize,
    /// Not to be used again.
    retired: bool,
}

impl Producer {
    fn new(config: Arc<ClientConfig>, delivery_timeout: Duration) -> KafkaResult<Self> {
        let (sender, events) = mpsc::unbounded_channel();
        let mut own = (*config).clone();
        own.set("delivery.timeout.ms", delivery_timeout.as_millis().to_string());
        let listener =
            Listener { events: sender, last_error: Mutex::new(None), login_hint: kerberos::hint(&config) };
        let client = own.create_with_context(listener)?;
        Ok(Self { client, config, events, delivery_timeout, outstanding: 0, retired: false })
    }

    fn is_usable_for(&self, left: Duration) -> bool {
        self.delivery_timeout >= left + left / (2 * TIMEOUT_MARGIN_DIVISOR)
            && self.client.client().fatal_error().is_none()
    }

    /// Messages without a report.
    pub(super) fn outstanding(&self) -> usize {
        self.outstanding
    }

    /// It ends with this publish.
    pub(super) fn retire(&mut self) {
        self.retired = true;
    }

    /// What went wrong last since the producer was lent.
    pub(super) fn last_error(&self) -> Option<String> {
        self.client.client().context().last_error().clone()
    }

    /// Why it takes nothing more.
    pub(super) fn fatal(&self) -> String {
        match self.client.client().fatal_error() {
            Some((code, reason)) => format!("Fatal error: {code}: {reason}"),
            None => "Fatal error".to_owned(),
        }
    }

    /// Puts a message into librdkafka's queue.
    pub(super) fn send(&mut self, index: usize, topic: &str, message: &Message<'_>) -> Result<(), Code> {
        let mut record = BaseRecord::<[u8], [u8], usize>::with_opaque_to(topic, index)
            .key(message.event.aggregate_id.as_bytes())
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

    /// The next thing that the producer says. Cancel-safe.
    pub(super) async fn event(&mut self) -> Event {
        let event = self.events.recv().await;
        self.track(event).unwrap_or_else(|| Event::Fatal("the producer has shut down".to_owned()))
    }

    /// The same for what it has said already.
    pub(super) fn try_event(&mut self) -> Option<Event> {
        let event = self.events.try_recv().ok();
        self.track(event)
    }

    fn track(&mut self, event: Option<Event>) -> Option<Event> {
        if matches!(event, Some(Event::Report(_))) {
            self.outstanding -= 1;
        }
        event
    }

    /// Takes back what waits and gives up what was sent: each of them gets its report.
    pub(super) fn purge(&mut self) {
        self.retired = true;
        self.client.purge(PurgeConfig::default().queue().inflight().non_blocking());
    }

    /// Asks the brokers about a topic, or about all of them. The answer comes within `timeout`.
    pub(super) fn metadata(
        &self,
        topic: Option<&str>,
        timeout: Duration,
    ) -> oneshot::Receiver<KafkaResult<Metadata>> {
        let (sender, receiver) = oneshot::channel();
        let (client, topic) = (self.client.clone(), topic.map(str::to_owned));
        // A thread of its own: a runtime waits for its blocking tasks when it ends, however long they take.
        let fetch = move || {
            let metadata = client.client().fetch_metadata(topic.as_deref(), timeout);
            // The publish may be over.
            let _ = sender.send(metadata);
        };
        // Without a thread the sender is dropped, which the receiver sees.
        let _ = thread::Builder::new().name("kafka-metadata".to_owned()).spawn(fetch);
        receiver
    }

    /// Ends the producer on a thread of its own: it joins others.
    fn close(self) {
        let _ = thread::Builder::new().name("kafka-end".to_owned()).spawn(move || drop(self));
    }
}

/// Producers that nobody uses, for each queue its own: they differ in how long they keep a message.
pub(super) struct Pool {
    config: Renewed<ClientConfig>,
    /// `None` once closed.
    idle: Mutex<Option<HashMap<String, Vec<Producer>>>>,
}

impl Pool {
    pub(super) fn new(config: Renewed<ClientConfig>) -> Self {
        Self { config, idle: Mutex::new(Some(HashMap::new())) }
    }

    pub(super) fn config(&self) -> Arc<ClientConfig> {
        self.config.get()
    }

    fn idle(&self) -> MutexGuard<'_, Option<HashMap<String, Vec<Producer>>>> {
        self.idle.lock()
    }

    /// A producer for a publish that has this long.
    pub(super) fn checkout<'p>(
        &'p self,
        queue: &'p str,
        left: Duration,
    ) -> Result<PooledProducer<'p>, Unreachable> {
        let config = self.config();
        let idle = self.idle().as_mut().and_then(|idle| idle.get_mut(queue)?.pop());
        let producer = match idle {
            Some(mut producer) if producer.is_usable_for(left) && Arc::ptr_eq(&producer.config, &config) => {
                // What it said since it was last used is old news.
                while producer.try_event().is_some() {}
                *producer.client.client().context().last_error() = None;
                producer
            }
            other => {
                if let Some(unusable) = other {
                    unusable.close();
                }
                let delivery_timeout = left
                    + (left / TIMEOUT_MARGIN_DIVISOR).clamp(Duration::from_millis(1), MAX_TIMEOUT_MARGIN);
                Producer::new(config, delivery_timeout)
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

    /// Ends all that nobody uses, and those in use as they come back.
    pub(super) async fn close(&self) {
        let idle = self.idle().take();
        let producers: Vec<Producer> = idle.into_iter().flatten().flat_map(|(_, idle)| idle).collect();
        let (ended, end) = oneshot::channel::<()>();
        let end_all = move || {
            for producer in producers {
                // Nothing is in flight in an idle producer: this returns at once.
                let _ = producer.client.flush(CLOSE_TIMEOUT);
            }
            drop(ended);
        };
        if thread::Builder::new().name("kafka-close".to_owned()).spawn(end_all).is_ok() {
            // Either way nothing can be done about it.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, end).await;
        }
    }
}

/// A producer in use by one publish. Dropped with messages in flight it takes them back and ends the producer.
pub(super) struct PooledProducer<'p> {
    pool: &'p Pool,
    queue: &'p str,
    producer: Option<Producer>,
}

impl PooledProducer<'_> {
    /// When the publish must end: at its deadline, and before librdkafka gives up the first message.
    pub(super) fn end(&self, deadline: Instant) -> Instant {
        deadline.min(Instant::now() + self.delivery_timeout)
    }
}

impl Deref for PooledProducer<'_> {
    type Target = Producer;

    fn deref(&self) -> &Producer {
        self.producer.as_ref().expect("the producer is only taken on drop")
    }
}

impl DerefMut for PooledProducer<'_> {
    fn deref_mut(&mut self) -> &mut Producer {
        self.producer.as_mut().expect("the producer is only taken on drop")
    }
}

impl Drop for PooledProducer<'_> {
    fn drop(&mut self) {
        let Some(mut producer) = self.producer.take() else { return };
        if producer.outstanding > 0 && !producer.retired {
            // The publish was dropped. Waits for librdkafka's threads: what they hold must not be sent any more.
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
