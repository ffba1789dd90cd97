//! Reads the fields of a [`NewEvent`]. The methods start with `get_`, because the setters have the plain names.

use std::time::Duration;

use serde::Deserialize;
use serde::de::Error;

use crate::NewEvent;
use crate::event::Identity;

impl NewEvent {
    /// Returns the aggregate type, such as `Order`.
    #[must_use]
    pub fn get_aggregate_type(&self) -> &str {
        &self.aggregate_type
    }

    /// Returns the aggregate id.
    #[must_use]
    pub fn get_aggregate_id(&self) -> &str {
        &self.aggregate_id
    }

    /// Returns the type of the event or job, if it is set.
    #[must_use]
    pub fn get_event_type(&self) -> Option<&str> {
        self.event_type.as_deref()
    }

    /// Returns the queue name.
    #[must_use]
    pub fn get_queue(&self) -> &str {
        &self.queue
    }

    /// Returns the JSON or binary payload, or `None` for a tombstone.
    #[must_use]
    pub fn get_payload(&self) -> Option<&[u8]> {
        self.payload.json().map(str::as_bytes).or(self.payload.bytes())
    }

    /// Returns the payload's media type, if it is set.
    #[must_use]
    pub fn get_content_type(&self) -> Option<&str> {
        self.content_type.as_deref()
    }

    /// Returns the destination, if it is set.
    #[must_use]
    pub fn get_destination(&self) -> Option<&str> {
        self.destination.as_deref()
    }

    /// Returns the delay, which is zero by default.
    #[must_use]
    pub fn get_delay(&self) -> Duration {
        self.delay.unwrap_or_default()
    }

    /// Returns the number of retries, if it overrides the queue's setting.
    #[must_use]
    pub fn get_max_retries(&self) -> Option<u32> {
        self.max_retries
    }

    /// Returns the priority.
    #[must_use]
    pub fn get_priority(&self) -> i16 {
        self.priority
    }

    /// Returns the key of a unique job.
    #[must_use]
    pub fn get_unique_key(&self) -> Option<&str> {
        self.unique_key.as_deref()
    }

    /// Returns the idempotency key, if it is set.
    #[must_use]
    pub fn get_idempotency_key(&self) -> Option<&str> {
        match &self.identity {
            Identity::Key(key) => Some(key),
            Identity::Generated(_) | Identity::Explicit(_) => None,
        }
    }

    /// Deserialises the payload from JSON.
    ///
    /// # Errors
    /// Returns an error if the event has no payload, or if the payload is not a `T` in JSON.
    pub fn get_json<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        let missing = || serde_json::Error::custom("the event has no payload");
        serde_json::from_slice(self.get_payload().ok_or_else(missing)?)
    }

    /// Returns the value of the header with exactly this name.
    #[must_use]
    pub fn get_header(&self, name: &str) -> Option<&str> {
        self.get_headers().find_map(|(existing, value)| (existing == name).then_some(value))
    }

    /// Returns the name and value of each header.
    pub fn get_headers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}
