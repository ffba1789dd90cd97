//! The database side of cron schedules. See `crates/outbox-runtime/src/schedule/README.md`.
//!
//! A store has no rules about ticks. Callers read a schedule, decide, and save it if nobody else has changed it.

use async_trait::async_trait;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::{EventState, StoreError};

/// The database operations for schedules.
#[async_trait]
pub trait ScheduleStore: Send + Sync {
    /// Creates a schedule that starts at the current time, unless it exists already.
    async fn register_schedule(&self, name: &str) -> Result<(), StoreError>;

    /// Returns the database's current time, and all schedules.
    async fn read_schedules(&self) -> Result<(OffsetDateTime, Vec<ScheduleRow>), StoreError>;

    /// Returns the definition that was last saved with a schedule. It contains the payload, so it can be large.
    async fn schedule_definition(&self, name: &str) -> Result<Option<String>, StoreError>;

    /// Writes `row` with the next revision, replaces the definition if one is given, and enqueues and records `run`,
    /// in one transaction. Returns `false`, and changes nothing, if the stored revision is no longer that of `row`.
    async fn save_schedule(
        &self,
        row: &ScheduleRow,
        definition: Option<&str>,
        run: Option<&NewRun>,
    ) -> Result<bool, StoreError>;

    /// Advances `checked_until` of the schedules that still have the given revisions, and records the results of their
    /// runs.
    async fn confirm_schedules(
        &self,
        revisions: &[(String, i64)],
        until: OffsetDateTime,
    ) -> Result<(), StoreError>;

    /// Returns the latest runs of a schedule, newest first.
    async fn schedule_runs(&self, name: &str, limit: u32) -> Result<Vec<Run>, StoreError>;

    /// Returns the schedule's earliest unfinished run in `queue`, if it has failed and is waiting for its retry.
    async fn waiting_retry(&self, name: &str, queue: &str) -> Result<Option<WaitingRetry>, StoreError>;

    /// Makes a run due now, and lowers its `retry_count` by one unless the attempt `counts`. Does nothing if the run
    /// is no longer waiting for that retry.
    async fn retry_early(&self, retry: &WaitingRetry, counts: bool) -> Result<(), StoreError>;
}

/// A row of `outbox_schedules`, with what its runs show.
#[derive(Clone, Debug)]
pub struct ScheduleRow {
    /// The schedule's name.
    pub name: String,
    /// The number of changes to the row.
    pub revision: i64,
    /// When the schedule was registered.
    pub created_at: OffsetDateTime,
    /// The latest tick that was enqueued or skipped. It equals `created_at` until the first tick.
    pub last_tick: OffsetDateTime,
    /// No tick up to this time remains to be fired. It is `None` if only `last_tick` was set since, with SQL or by 0.1.1.
    pub checked_until: Option<OffsetDateTime>,
    /// When an operator paused the schedule.
    pub paused_at: Option<OffsetDateTime>,
    /// The scheduler's other state, as a JSON object.
    pub state: String,
    /// The state of the latest run's event, if it still exists. It is not saved.
    pub last_run: Option<EventState>,
    /// The tick of the latest run that is recorded as completed. It is not saved.
    pub last_completed: Option<OffsetDateTime>,
}

/// The event for one run. Its ordering key is `outbox-schedule` and the schedule's name.
#[derive(Clone, Debug)]
pub struct NewRun {
    /// The event's id. For a tick it is a hash, to which the store adds its offset as it does for an idempotency key.
    pub id: Uuid,
    /// The time of the tick, or of the operator's request.
    pub scheduled_at: OffsetDateTime,
    /// Whether an operator requested the run.
    pub is_manual: bool,
    /// The event's queue.
    pub queue: String,
    /// The event's type.
    pub event_type: String,
    /// The payload, as JSON.
    pub payload: String,
    /// The headers, as a JSON object.
    pub headers: String,
    /// Overrides the queue's `max_retries`.
    pub max_retries: Option<u32>,
}

/// A recorded run of a schedule.
#[derive(Clone, Debug)]
pub struct Run {
    /// The event's id.
    pub id: Uuid,
    /// The time of the tick, or of the operator's request.
    pub scheduled_at: OffsetDateTime,
    /// Whether an operator requested the run.
    pub is_manual: bool,
    /// The event's state, or `None` if the event was deleted before it had a result.
    pub state: Option<EventState>,
    /// When the run ended.
    pub finished_at: Option<OffsetDateTime>,
    /// The number of failed attempts.
    pub retry_count: u32,
    /// The last error, as long as the event exists.
    pub last_error: Option<String>,
}

/// A run that waits for the end of its backoff.
#[derive(Clone, Debug)]
pub struct WaitingRetry {
    /// The event's id.
    pub id: Uuid,
    /// The number of failed attempts. It is at least 1.
    pub retry_count: u32,
    /// The end of the backoff.
    pub due_at: OffsetDateTime,
    /// Whether the queue is ordered, so that later runs wait for this one.
    pub is_ordered: bool,
}
