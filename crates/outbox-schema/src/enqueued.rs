//! Defines [`Enqueued`], which distinguishes new events from duplicates.

use uuid::Uuid;

/// The outcome of enqueueing an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "applications write or match it in full")]
pub enum Enqueued {
    /// The event was inserted with this id. The relay can deliver it once the transaction commits.
    ///
    /// In a source on PostgreSQL or MySQL, this is also the outcome for a repeated id, which the relay drops later.
    Inserted(Uuid),
    /// An event with this id already exists and was left unchanged. That event can be in any state. If it was
    /// cancelled, discarded or dead-lettered, it will not be delivered.
    Duplicate(Uuid),
}

impl Enqueued {
    /// Returns the event's id.
    ///
    /// If the relay's `source.url` is a pattern, such as `mysql://relay@db/tenant_*`, the relay derives another id from this
    /// one and the tenant's name. Consumers and the `outbox` commands see only the derived id.
    #[must_use]
    pub fn id(self) -> Uuid {
        match self {
            Self::Inserted(id) | Self::Duplicate(id) => id,
        }
    }

    /// Returns `true` if an event with the same id already existed.
    #[must_use]
    pub fn is_duplicate(self) -> bool {
        matches!(self, Self::Duplicate(_))
    }
}
