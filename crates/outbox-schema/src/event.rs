//! The [`NewEvent`] builder.

use std::fmt;
use std::time::Duration;

use serde::Serialize;
use uuid::Uuid;

use crate::EnqueueError;

/// A builder for an event to insert into the outbox.
///
/// Limits are checked by [`validate`](Self::validate), which `enqueue` calls for you. The `Debug` output
/// omits the payload and header values. To read a field, for example in a test, call its `get_` method.
///
/// # Templates and retries
///
/// An event gets its id when you create it. Use a closure as a template, so that each event has its own id. If a retry
/// must not enqueue the event twice, choose the [`id`](Self::id) before the first attempt.
///
/// ```
/// let template = || outbox_schema::NewEvent::new("Order", "101").header("tenant", "acme");
/// let (paid, shipped) = (template().event_type("OrderPaid"), template().event_type("OrderShipped"));
/// assert_ne!(paid.event_id()?, shipped.event_id()?);
/// # Ok::<(), outbox_schema::EnqueueError>(())
/// ```
///
/// An event cannot be cloned, because the clone would be dropped as a duplicate:
///
/// ```compile_fail,E0599
/// let clone = outbox_schema::NewEvent::new("Order", "101").clone();
/// ```
pub struct NewEvent {
    pub(crate) identity: Identity,
    pub(crate) aggregate_type: String,
    pub(crate) aggregate_id: String,
    pub(crate) event_type: Option<String>,
    pub(crate) payload: Payload,
    pub(crate) content_type: Option<String>,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) destination: Option<String>,
    pub(crate) queue: String,
    pub(crate) delay: Option<Duration>,
    pub(crate) max_retries: Option<u32>,
    pub(crate) priority: i16,
    pub(crate) unique_key: Option<String>,
}

pub(crate) enum Identity {
    Generated(Uuid),
    Explicit(Uuid),
    Key(String),
}

pub(crate) enum Payload {
    /// JSON serialised by this crate, which needs no syntax check.
    Json(String),
    /// JSON text supplied by the caller, which must be validated.
    JsonText(String),
    Bytes(Vec<u8>),
    Tombstone,
}

impl NewEvent {
    /// Creates an event for an aggregate, such as `("Order", "101")`. The two values form the ordering key.
    ///
    /// By default the event has a new UUIDv7, has no payload (it is a tombstone), and uses the queue
    /// `default`. It can be delivered as soon as it is committed.
    #[must_use]
    pub fn new(aggregate_type: impl Into<String>, aggregate_id: impl Into<String>) -> Self {
        Self {
            identity: Identity::Generated(Uuid::now_v7()),
            aggregate_type: aggregate_type.into(),
            aggregate_id: aggregate_id.into(),
            event_type: None,
            payload: Payload::Tombstone,
            content_type: None,
            headers: Vec::new(),
            destination: None,
            queue: "default".to_owned(),
            delay: None,
            max_retries: None,
            priority: 0,
            unique_key: None,
        }
    }

    /// Sets the event's id, replacing any idempotency key. If the id already exists in the outbox, the event
    /// is reported as a duplicate.
    #[must_use]
    pub fn id(self, id: Uuid) -> Self {
        Self { identity: Identity::Explicit(id), ..self }
    }

    /// Derives the event's id from the queue, `key` and the database, replacing any explicit id.
    ///
    /// Enqueueing the same key again reports a duplicate for as long as the first event remains in the
    /// outbox. See the [crate documentation](crate#idempotency-keys).
    #[must_use]
    pub fn idempotency_key(self, key: impl Into<String>) -> Self {
        Self { identity: Identity::Key(key.into()), ..self }
    }

    /// Sets the event type, such as `OrderCreated`.
    #[must_use]
    pub fn event_type(self, event_type: impl Into<String>) -> Self {
        Self { event_type: Some(event_type.into()), ..self }.with_unique_aggregate()
    }

    /// Sets the payload to `value`, serialised as JSON.
    ///
    /// # Errors
    /// Returns [`EnqueueError::Serialize`] if serialisation fails.
    pub fn json(self, value: &(impl Serialize + ?Sized)) -> Result<Self, EnqueueError> {
        let text = serde_json::to_string(value).map_err(EnqueueError::Serialize)?;
        Ok(Self { payload: Payload::Json(text), ..self })
    }

    /// Sets the payload to JSON text, which is delivered byte for byte. [`validate`](Self::validate) checks
    /// its syntax.
    #[must_use]
    pub fn json_text(self, text: impl Into<String>) -> Self {
        Self { payload: Payload::JsonText(text.into()), ..self }
    }

    /// Sets a binary payload. Use [`content_type`](Self::content_type) to declare its format.
    #[must_use]
    pub fn bytes(self, bytes: impl Into<Vec<u8>>) -> Self {
        Self { payload: Payload::Bytes(bytes.into()), ..self }
    }

    /// Sets the payload's media type. The default is `application/json` for JSON and
    /// `application/octet-stream` for bytes.
    #[must_use]
    pub fn content_type(self, content_type: impl Into<String>) -> Self {
        Self { content_type: Some(content_type.into()), ..self }
    }

    /// Adds a header to deliver with the event, replacing any header with the same name.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let (name, value) = (name.into(), value.into());
        match self.headers.iter_mut().find(|(existing, _)| *existing == name) {
            Some((_, existing)) => *existing = value,
            None => self.headers.push((name, value)),
        }
        self
    }

    /// Adds several headers. See [`header`](Self::header).
    #[must_use]
    pub fn headers<N: Into<String>, V: Into<String>>(
        self,
        headers: impl IntoIterator<Item = (N, V)>,
    ) -> Self {
        headers.into_iter().fold(self, |event, (name, value)| event.header(name, value))
    }

    /// Sets the topic, routing key, stream or subject, overriding the queue's destination template.
    #[must_use]
    pub fn destination(self, destination: impl Into<String>) -> Self {
        Self { destination: Some(destination.into()), ..self }
    }

    /// Sets the queue name. The default is `default`. At least one relay must be configured to serve the
    /// queue.
    #[must_use]
    pub fn queue(self, queue: impl Into<String>) -> Self {
        Self { queue: queue.into(), ..self }
    }

    /// Delays delivery until `delay` after the insert, measured by the database's clock.
    ///
    /// Later events with the same ordering key do not wait for a delayed event. The delayed event keeps the
    /// `seq` assigned at insertion, so a consumer's `SeqGuard` may report it as out of order. Do not check
    /// delayed events with `SeqGuard`.
    ///
    /// The resolution is 1 µs on PostgreSQL. SQLite rounds up to 1 ms, and MySQL to 1 s.
    #[must_use]
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay: (!delay.is_zero()).then_some(delay), ..self }
    }

    /// Sets how many retries are allowed before the event becomes a dead letter, overriding the queue's
    /// setting. With 0, the event gets a single attempt.
    #[must_use]
    pub fn max_retries(self, max_retries: u32) -> Self {
        Self { max_retries: Some(max_retries), ..self }
    }

    /// Sets the priority. Events with a priority above 0 are delivered first, highest first. In an ordered
    /// queue, which is the default, only jobs without an ordering key have priorities.
    #[must_use]
    pub fn priority(self, priority: i16) -> Self {
        Self { priority, ..self }
    }

    /// Returns the id that the event will be inserted with.
    ///
    /// A tenant's event is [delivered with another id](crate::Enqueued::id).
    ///
    /// # Errors
    /// Returns [`EnqueueError::Invalid`] if the event has an idempotency key, whose id depends on the database. Use
    /// [`Enqueued::id`](crate::Enqueued::id) or `id_for_key` instead.
    pub fn event_id(&self) -> Result<Uuid, EnqueueError> {
        match self.identity {
            Identity::Generated(id) | Identity::Explicit(id) => Ok(id),
            Identity::Key(_) => Err(EnqueueError::Invalid {
                field: "id",
                reason: "depends on the database, because the event has an idempotency key: use Enqueued::id or id_for_key"
                    .to_owned(),
            }),
        }
    }
}

impl Payload {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Json(text) | Self::JsonText(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::Tombstone => 0,
        }
    }
}

impl fmt::Debug for NewEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let header_names: Vec<&str> = self.headers.iter().map(|(name, _)| name.as_str()).collect();
        f.debug_struct("NewEvent")
            .field("id", &self.event_id().ok())
            .field("queue", &self.queue)
            .field("aggregate_type", &self.aggregate_type)
            .field("aggregate_id", &self.aggregate_id)
            .field("event_type", &self.event_type)
            .field("header_names", &header_names)
            .field("payload_bytes", &self.payload.len())
            .finish_non_exhaustive()
    }
}
