//! The settings of a job queue, which the database stores so that all workers agree on them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::limits::QueueLimits;
use crate::{OnFailed, Ordering, Published, QueuePolicy, RateLimit, RetryPolicy, StoreError};

/// The version that each stored policy gets. Policies from releases up to 0.1.4 have none.
const POLICY_VERSION: u32 = 2;

#[derive(Deserialize, Serialize)]
struct Versioned<P> {
    #[serde(flatten)]
    policy: P,
    version: Option<u32>,
}

/// The settings of a job queue. Start with [`JobPolicy::default`] and change the fields that you need.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct JobPolicy {
    /// Whether jobs with the same key run one at a time, in order.
    pub ordering: Ordering,
    /// How long a job may run without a heartbeat. It must be between 1 second and 12 hours.
    #[serde(with = "crate::duration")]
    pub lease: Duration,
    /// The retry limit for jobs that do not set their own. It also limits how often a lease may expire.
    pub max_retries: u32,
    /// The backoff between attempts.
    pub retry: RetryPolicy,
    /// How a dead letter affects later jobs with the same key.
    pub on_failed: OnFailed,
    /// Whether completed jobs are kept or deleted.
    pub published: Published,
    /// How long completed jobs are kept.
    #[serde(with = "crate::duration")]
    pub keep_for: Duration,
    /// How long dead letters are kept. `None` keeps them until an operator retries or discards them.
    #[serde(with = "crate::duration::optional")]
    pub failed_keep_for: Option<Duration>,
    /// The maximum total payload size of one claim, in bytes. A larger job is claimed on its own.
    pub batch_bytes: u64,
    /// The maximum number of jobs that run at once, in all processes together. It must be at least 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_in_flight: Option<u32>,
    /// The maximum number of jobs with the same key that run at once, in all processes together. Keys with waiting jobs then
    /// take turns. It must be at least 1, and requires [`Ordering::None`]. Jobs without a key are not limited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_in_flight_per_key: Option<u32>,
    /// The maximum rate at which jobs start, in all processes together. Retries count too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limit: Option<RateLimit>,
    /// How many jobs can start at once after an idle time, from 1 to 1,000,000. It requires `rate_limit`. `None` allows
    /// as many as `rate_limit` does in one second. A small burst can be exceeded by 50 ms worth of jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_burst: Option<u32>,
    /// How long jobs may wait before the queue is reported as stalled. With `None`, jobs may wait for 6 hours
    /// while their backlog shrinks, and otherwise usually for 5 minutes.
    #[serde(with = "crate::duration::optional", skip_serializing_if = "Option::is_none")]
    pub alert_after_waiting: Option<Duration>,
    /// How long a job may run before it is reported as stalled. The job is not stopped. `None` stands for 6 hours.
    #[serde(with = "crate::duration::optional", skip_serializing_if = "Option::is_none")]
    pub alert_after_running: Option<Duration>,
}

impl Default for JobPolicy {
    fn default() -> Self {
        Self::from_parts(&QueuePolicy::named(""), RetryPolicy::default())
    }
}

impl JobPolicy {
    /// The valid lengths of a job's lease.
    pub const LEASE_RANGE: std::ops::RangeInclusive<Duration> =
        Duration::from_secs(1)..=Duration::from_hours(12);

    /// Copies the settings that apply to jobs from `queue`.
    #[must_use]
    pub fn from_parts(queue: &QueuePolicy, retry: RetryPolicy) -> Self {
        let &QueuePolicy {
            ordering,
            lease,
            max_retries,
            on_failed,
            published,
            keep_for,
            failed_keep_for,
            batch_bytes,
            ..
        } = queue;
        Self {
            ordering,
            lease,
            max_retries,
            retry,
            on_failed,
            published,
            keep_for,
            failed_keep_for,
            batch_bytes,
            max_in_flight: None,
            max_in_flight_per_key: None,
            rate_limit: None,
            rate_burst: None,
            alert_after_waiting: None,
            alert_after_running: None,
        }
    }

    /// Returns the limits that all workers share.
    #[must_use]
    pub fn limits(&self) -> QueueLimits {
        QueueLimits::new(self.max_in_flight, self.rate_limit).with_burst(self.rate_burst)
    }

    /// Returns the settings in the form that claims and sweeps take.
    #[must_use]
    pub fn for_queue(&self, name: &str) -> QueuePolicy {
        let &Self {
            ordering,
            lease,
            max_retries,
            on_failed,
            published,
            keep_for,
            failed_keep_for,
            batch_bytes,
            ..
        } = self;
        QueuePolicy {
            ordering,
            lease,
            max_retries,
            on_failed,
            published,
            keep_for,
            failed_keep_for,
            batch_bytes,
            ..QueuePolicy::named(name)
        }
    }

    /// Returns whether this policy has a different `ordering` than the stored policy `previous`.
    #[must_use]
    pub fn changes_ordering(&self, previous: Option<&str>) -> bool {
        let previous = previous.and_then(|json| serde_json::from_str::<Self>(json).ok());
        previous.is_some_and(|previous| previous.ordering != self.ordering)
    }

    /// Returns the text to store in `outbox_queues.job_policy`.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(&Versioned { policy: self, version: Some(POLICY_VERSION) })
            .expect("a policy contains only strings and numbers")
    }
}

/// A job queue and its stored policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobQueue {
    /// The queue's name.
    pub name: String,
    /// The policy exactly as it is stored. Claims compare this text to detect a change.
    pub policy_json: String,
}

impl JobQueue {
    /// Wraps the columns of a row of `outbox_queues`.
    #[must_use]
    pub fn new(name: String, policy_json: String) -> Self {
        Self { name, policy_json }
    }

    /// Parses the policy. Unknown settings are ignored, because a newer version may have stored them.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Unfit`] if the text is not a valid policy, for example after a manual edit.
    pub fn policy(&self) -> Result<JobPolicy, StoreError> {
        serde_json::from_str(&self.policy_json).map_err(|error| {
            StoreError::Unfit(format!(
                "cannot read the stored policy of job queue {:?}: {error}; to replace it, start a relay or \
                 worker with `workers = true` for this queue",
                self.name
            ))
        })
    }

    /// Returns whether a release up to 0.1.4 stored its defaults, which then count as no policy. They include
    /// `on_failed = "skip"`, although no user chose that.
    #[must_use]
    pub fn has_outdated_defaults(&self) -> bool {
        let outdated = JobPolicy { on_failed: OnFailed::Skip, ..JobPolicy::default() };
        serde_json::from_str::<Versioned<JobPolicy>>(&self.policy_json)
            .is_ok_and(|stored| stored.version.is_none() && stored.policy == outdated)
    }

    /// Returns the policy for settling a running job, whose queue may no longer have a stored policy.
    ///
    /// # Errors
    ///
    /// Returns the error of [`JobQueue::policy`].
    pub fn policy_or_default(name: &str, policy_json: Option<String>) -> Result<JobPolicy, StoreError> {
        policy_json.map_or_else(|| Ok(JobPolicy::default()), |json| Self::new(name.to_owned(), json).policy())
    }
}

/// The result of trying to replace a stored policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyChange {
    /// The policy was replaced.
    Applied,
    /// Nothing changed, because the stored policy was not the expected one.
    Outdated,
    /// Nothing changed, because the new policy has a different `ordering` and jobs are running.
    JobsRunning,
}
