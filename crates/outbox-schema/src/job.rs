//! Builds the events that represent background jobs.

use serde::Serialize;
use uuid::Uuid;

use crate::{EnqueueError, NewEvent};

/// The `aggregate_type` of a job that has no ordering key.
///
/// This type is reserved. Jobs that have it are not ordered, even if they have the same `aggregate_id`.
pub const KEYLESS_JOB_TYPE: &str = "outbox-job";

/// The arguments of one type of background job. They are stored as the job's JSON payload.
///
/// To enqueue the job with [`NewEvent::job`], also implement `Serialize`. To run it with the `outbox-worker`
/// crate, also implement `Deserialize`.
///
/// ```
/// use outbox_schema::{JobArgs, NewEvent};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Book {
///     account: i64,
///     cents: i64,
/// }
///
/// impl JobArgs for Book {
///     const TYPE: &str = "book";
///     const QUEUE: &str = "ledger";
/// }
///
/// let job = NewEvent::job(&Book { account: 7, cents: 500 })?.aggregate("Account", "7");
/// # Ok::<(), outbox_schema::EnqueueError>(())
/// ```
pub trait JobArgs {
    /// The job's `event_type`, which selects its handler. Do not change it while such jobs are waiting.
    const TYPE: &'static str;
    /// The name of the job's queue.
    const QUEUE: &'static str;
}

impl NewEvent {
    /// Creates a background job, with the queue and type of `T` and with `args` as its JSON payload.
    ///
    /// The job has no ordering key, so it may run concurrently with any other job. To give it a key, call
    /// [`aggregate`](Self::aggregate).
    ///
    /// # Errors
    /// Returns [`EnqueueError::Serialize`] if serialisation fails.
    pub fn job<T: JobArgs + Serialize>(args: &T) -> Result<Self, EnqueueError> {
        Self::keyless().queue(T::QUEUE).event_type(T::TYPE).json(args)
    }

    /// Creates an event that has no ordering key, such as a job whose type is known only at run time.
    ///
    /// It gets [`KEYLESS_JOB_TYPE`] and a random aggregate id. The other defaults are those of
    /// [`new`](Self::new).
    #[must_use]
    pub fn keyless() -> Self {
        Self::new(KEYLESS_JOB_TYPE, Uuid::new_v4())
    }

    /// Sets the aggregate, such as `("Account", "7")`. The two values form the ordering key.
    ///
    /// In a queue with `ordering = "key"`, jobs with the same key run one at a time, in insertion order.
    #[must_use]
    pub fn aggregate(mut self, aggregate_type: impl Into<String>, aggregate_id: impl Into<String>) -> Self {
        self.aggregate_type = aggregate_type.into();
        self.aggregate_id = aggregate_id.into();
        self
    }
}
