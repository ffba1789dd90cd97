//! The per-queue settings that control how a store claims, settles and retains events.

use std::time::Duration;

use outbox_schema::KEYLESS_JOB_TYPE;
use serde::{Deserialize, Serialize};

/// The aggregate types whose dead letters never block a key. One failed run must not stop a schedule, and nothing waits
/// for a job without a key. `outbox_failed_blocks_v1` has the same list for PostgreSQL.
const NEVER_BLOCKING_TYPES: [&str; 2] = ["outbox-schedule", KEYLESS_JOB_TYPE];

/// Whether a queue delivers the events of each ordering key in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Ordering {
    /// Events with the same `aggregate_type` and `aggregate_id` are delivered in `seq` order.
    #[default]
    Key,
    /// No order is guaranteed. Events with a higher `priority` are claimed first, and a retry blocks no other
    /// event.
    None,
}

/// What happens to an event's row after the sink acknowledges the event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Published {
    /// The row gets the status PUBLISHED and the sink's receipt. It is deleted after the `keep_for` period.
    #[default]
    Keep,
    /// The row is deleted as soon as the relay records the delivery.
    Delete,
}

/// How a dead letter affects later events with the same ordering key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum OnFailed {
    /// Later events continue to be delivered.
    Skip,
    /// Later events wait until an operator retries or discards the dead letter.
    #[default]
    Block,
}

/// The queue settings that a store needs. They come from the configuration and do not change while the relay
/// runs.
#[derive(Clone, Debug)]
pub struct QueuePolicy {
    /// The queue's name, as in the `queue` column.
    pub name: String,
    /// Whether events with the same ordering key are delivered in order.
    pub ordering: Ordering,
    /// The maximum number of events per claim. Must be at least 1.
    pub batch: u32,
    /// The maximum total payload size of a claim, in bytes. An event that exceeds this limit is claimed on
    /// its own.
    pub batch_bytes: u64,
    /// How long a claim owns its rows, by the database's clock.
    pub lease: Duration,
    /// Whether delivered events are kept or deleted.
    pub published: Published,
    /// How long PUBLISHED and discarded rows are kept.
    pub keep_for: Duration,
    /// How long dead letters are kept. `None` keeps them until an operator retries or discards them.
    pub failed_keep_for: Option<Duration>,
    /// How a dead letter affects later events with the same ordering key.
    pub on_failed: OnFailed,
    /// The retry limit for events that do not set their own. It also limits how many times an event's lease
    /// may expire (`lost_count`).
    pub max_retries: u32,
}

impl QueuePolicy {
    /// Returns the default policy for a queue called `name`.
    #[must_use]
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ordering: Ordering::Key,
            batch: 500,
            batch_bytes: 16 << 20,
            lease: Duration::from_secs(60),
            published: Published::Keep,
            keep_for: Duration::from_secs(24 * 60 * 60),
            failed_keep_for: None,
            on_failed: OnFailed::Block,
            max_retries: 5,
        }
    }

    /// Returns whether the queue's dead letters block later events with the same ordering key.
    #[must_use]
    pub fn failed_blocks_key(&self) -> bool {
        self.ordering == Ordering::Key && self.on_failed == OnFailed::Block
    }

    /// Returns whether a dead letter of this aggregate type blocks its key.
    #[must_use]
    pub fn failed_blocks(&self, aggregate_type: &str) -> bool {
        self.failed_blocks_key() && !NEVER_BLOCKING_TYPES.contains(&aggregate_type)
    }
}
