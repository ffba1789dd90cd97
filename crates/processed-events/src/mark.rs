//! Event ids, outcomes and limits shared by all drivers.

use std::borrow::Cow;
use std::time::Duration;

use uuid::Uuid;

/// Maximum length of a stored id, in bytes. It consists of the consumer's name, a slash and the event's id.
pub const MAX_EVENT_ID_BYTES: usize = 1024;

/// Maximum combined length of the aggregate type and id, in bytes. This covers the limits of `outbox-schema`, a store's
/// name before the type, and a tenant's name before the id.
pub const MAX_KEY_BYTES: usize = (64 + 255) + (64 + 1024);

/// Maximum number of rows that `purge` can delete per statement.
pub const MAX_PURGE_BATCH: u32 = 100_000;

/// Maximum retention period (`older_than`) that `purge` accepts: 3,650 days.
pub const MAX_HORIZON: Duration = Duration::from_secs(3650 * 24 * 3600);

/// Whether this transaction is the first to process an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "check this outcome and skip the event if it is a duplicate"]
#[expect(clippy::exhaustive_enums, reason = "applications write or match it in full")]
pub enum Outcome {
    /// The event has not been processed before. Apply it in this transaction.
    First,
    /// The event has already been processed. Skip it and acknowledge it to the broker.
    Duplicate,
}

impl Outcome {
    /// Returns `true` if the event is new and should be applied.
    #[must_use]
    pub fn is_first(self) -> bool {
        self == Self::First
    }

    /// Returns `true` if the event has already been processed.
    #[must_use]
    pub fn is_duplicate(self) -> bool {
        self == Self::Duplicate
    }
}

/// A type that can be used as an event id.
///
/// Strings are used unchanged. UUIDs are written in lowercase with hyphens, as the relay formats them.
pub trait EventId {
    /// Returns the text to store for this id.
    fn as_text(&self) -> Cow<'_, str>;
}

impl EventId for str {
    fn as_text(&self) -> Cow<'_, str> {
        self.into()
    }
}

impl EventId for String {
    fn as_text(&self) -> Cow<'_, str> {
        self.as_str().into()
    }
}

impl EventId for Cow<'_, str> {
    fn as_text(&self) -> Cow<'_, str> {
        Cow::Borrowed(self)
    }
}

impl EventId for Uuid {
    fn as_text(&self) -> Cow<'_, str> {
        self.to_string().into()
    }
}

impl<T: EventId + ?Sized> EventId for &T {
    fn as_text(&self) -> Cow<'_, str> {
        (**self).as_text()
    }
}
