//! What all libraries have in common: ids, outcomes, limits.

use std::borrow::Cow;
use std::time::Duration;

use uuid::Uuid;

/// Longest event id in bytes.
pub const MAX_EVENT_ID_BYTES: usize = 1024;

/// Most rows that a purge deletes in one statement.
pub const MAX_PURGE_BATCH: u32 = 100_000;

/// Longest horizon of a purge: ten years.
pub const MAX_HORIZON: Duration = Duration::from_secs(3650 * 24 * 3600);

/// Whether this transaction is the first to process an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "a duplicate event must be skipped"]
pub enum Outcome {
    /// Nobody has processed it: let it have its effect, in this transaction.
    First,
    /// It was processed: skip it, and acknowledge it to the broker.
    Duplicate,
}

impl Outcome {
    /// True when the event is to have its effect.
    #[must_use]
    pub fn is_first(self) -> bool {
        self == Self::First
    }

    /// True when the event had its effect already.
    #[must_use]
    pub fn is_duplicate(self) -> bool {
        self == Self::Duplicate
    }
}

/// What an event's id can be given as: text, taken as it is, or a UUID, in the form in which the relay writes it.
pub trait EventId {
    /// The id as it is stored.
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
