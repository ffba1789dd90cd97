//! The database side of cron schedules. See "Schedules" in `docs/internals/claim-protocol.md`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::StoreError;

/// The database operations for schedules.
#[async_trait]
pub trait ScheduleStore: Send + Sync {
    /// Starts a schedule at the current time, unless it exists already.
    async fn register_schedule(&self, name: &str) -> Result<(), StoreError>;

    /// Returns the progress of all schedules.
    async fn cursors(&self) -> Result<Cursors, StoreError>;

    /// Advances a schedule to the time `tick` and enqueues `event`, in one transaction. Without an event, the tick is
    /// skipped.
    async fn fire(
        &self,
        name: &str,
        tick: OffsetDateTime,
        event: Option<&TickEvent>,
    ) -> Result<Fired, StoreError>;
}

/// The progress of all schedules at one moment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Cursors {
    /// The database's current time.
    pub now: OffsetDateTime,
    /// The cursor of each registered schedule.
    pub by_name: BTreeMap<String, Cursor>,
}

impl Cursors {
    /// Collects rows of `outbox_schedules`, each given as its `name`, `created_at` and `last_tick`.
    pub fn new(
        now: OffsetDateTime,
        rows: impl IntoIterator<Item = (String, OffsetDateTime, OffsetDateTime)>,
    ) -> Self {
        let cursor = |(name, created_at, at)| (name, Cursor { at, is_tick: at != created_at });
        Self { now, by_name: rows.into_iter().map(cursor).collect() }
    }
}

/// The time up to which all ticks of a schedule have been enqueued or skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cursor {
    /// The latest tick, or the time at which the schedule was registered.
    pub at: OffsetDateTime,
    /// False until the schedule's first tick.
    pub is_tick: bool,
}

/// The event of one tick. Its ordering key is `outbox-schedule` and the schedule's name.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TickEvent {
    /// The event's id.
    pub id: Uuid,
    /// The event's queue.
    pub queue: String,
    /// The event's type.
    pub event_type: String,
    /// The payload, as JSON.
    pub payload: String,
    /// The headers, as a JSON object.
    pub headers: String,
    /// Whether to skip the tick while the schedule's previous event is waiting or in flight.
    pub skip_overlap: bool,
}

/// The result of [`ScheduleStore::fire`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fired {
    /// The event was enqueued.
    Enqueued,
    /// The schedule advanced without an event.
    Skipped,
    /// Nothing changed, because another process had already reached the tick, or the schedule is not registered.
    AlreadyDone,
}
