//! Builds the events that represent background jobs.

use serde::Serialize;
use uuid::Uuid;

use crate::{EnqueueError, NewEvent};

/// The `aggregate_type` of a job that has no ordering key.
///
/// This type is reserved. Jobs that have it are not ordered, even if they have the same `aggregate_id`.
pub const KEYLESS_JOB_TYPE: &str = "outbox-job";

/// The `aggregate_type` of a unique job. Its `aggregate_id` is the job's type, a slash and its unique key.
///
/// This type is reserved. When such a job starts, its waiting duplicates are merged into it.
pub const UNIQUE_JOB_TYPE: &str = "outbox-unique";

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
    /// In a queue with `ordering = "key"`, jobs with the same key run one at a time, in the order in which they were committed.
    #[must_use]
    pub fn aggregate(self, aggregate_type: impl Into<String>, aggregate_id: impl Into<String>) -> Self {
        Self { aggregate_type: aggregate_type.into(), aggregate_id: aggregate_id.into(), ..self }
    }

    /// Makes the job unique: when it starts, the waiting jobs with the same queue, type and `key` are merged into it.
    ///
    /// The run gets the newest payload. Unlike an idempotency key, this never drops a request that arrives during a run.
    /// To collect a burst into one run, give its requests the same [`delay`](Self::delay). A request with a longer delay
    /// runs separately. A unique job needs a type, and cannot have an ordering key, an idempotency key or a priority.
    #[must_use]
    pub fn unique_key(self, key: impl Into<String>) -> Self {
        Self { unique_key: Some(key.into()), ..self }.with_unique_aggregate()
    }

    /// Derives a unique job's aggregate. An ordering key stays, so that validation can report the conflict.
    pub(crate) fn with_unique_aggregate(self) -> Self {
        match (&self.unique_key, &self.event_type, self.aggregate_type.as_str()) {
            (Some(key), Some(job_type), KEYLESS_JOB_TYPE | UNIQUE_JOB_TYPE) => {
                let id = format!("{job_type}/{key}");
                self.aggregate(UNIQUE_JOB_TYPE, id)
            }
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unique_key_gives_the_same_row_in_any_order_of_calls() {
        for job in [
            NewEvent::keyless().event_type("a").unique_key("1"),
            NewEvent::keyless().unique_key("1").event_type("a"),
        ] {
            assert_eq!(
                (&*job.aggregate_type, &*job.aggregate_id, job.delay_us()),
                (UNIQUE_JOB_TYPE, "a/1", Some(0))
            );
        }
    }

    #[test]
    fn a_unique_key_excludes_other_keys_and_priorities() {
        let job = || NewEvent::keyless().event_type("a");
        for (job, expected) in [
            (job().unique_key("1").aggregate("User", "1"), "an ordering key"),
            (job().aggregate("User", "1").unique_key("1"), "an ordering key"),
            (job().unique_key("1").idempotency_key("1"), "an idempotency key"),
            (job().unique_key("1").priority(1), "a priority"),
            (NewEvent::keyless().unique_key("1"), "needs a job type"),
        ] {
            let error = job.validate().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
