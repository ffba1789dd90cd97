//! The builder for a cron schedule.

use outbox_runtime::schedule::{self, ScheduleOptions, ValidSchedule};
use outbox_schema::JobArgs;
use serde::{Deserialize, Serialize};

/// What a schedule does about the ticks that passed while no process was running it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Missed {
    /// Enqueues only the latest tick, however late it is.
    #[default]
    Latest,
    /// Enqueues the last 1,000 ticks, in order.
    All,
    /// Enqueues only the latest tick, and only if it is less than 60 seconds late.
    Skip,
}

/// What a schedule does if its previous job is still waiting or running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Overlap {
    /// Enqueues the next job anyway. In an ordered queue, it runs after the previous one.
    #[default]
    Allow,
    /// Skips the tick.
    Skip,
}

/// Enqueues a job at the times of a cron expression.
///
/// Any number of processes can run the same schedule, and each tick is enqueued once. The job's header `scheduled-at`
/// contains the time of its tick. Invalid settings are reported when the worker starts.
#[must_use = "pass the schedule to `Worker::schedule`"]
pub struct Schedule {
    name: String,
    options: ScheduleOptions,
    payload_error: Option<serde_json::Error>,
}

impl Schedule {
    /// Creates a schedule that enqueues `args` as a job, with the queue and type of `T`.
    ///
    /// `name` identifies the schedule in the database. `cron` has five fields, such as `30 2 * * *`, or six with
    /// leading seconds. Names such as `@daily` work too.
    pub fn new<T: JobArgs + Serialize>(name: impl Into<String>, cron: impl Into<String>, args: &T) -> Self {
        let mut options = ScheduleOptions::default();
        (options.cron, options.queue) = (cron.into(), T::QUEUE.to_owned());
        options.event_type = Some(T::TYPE.to_owned());
        let payload_error = serde_json::to_string(args).map(|json| options.payload = json).err();
        Self { name: name.into(), options, payload_error }
    }

    /// Sets the time zone by its IANA name, such as `Europe/Berlin`. The default is UTC, and never the machine's zone.
    pub fn timezone(mut self, name: impl Into<String>) -> Self {
        self.options.timezone = name.into();
        self
    }

    /// Sets the policy for ticks that pass while no process runs the schedule. The default is [`Missed::Latest`].
    pub fn missed(mut self, missed: Missed) -> Self {
        self.options.missed = match missed {
            Missed::Latest => schedule::Missed::Latest,
            Missed::All => schedule::Missed::All,
            Missed::Skip => schedule::Missed::Skip,
        };
        self
    }

    /// Sets the policy for a tick whose previous job is unfinished. The default is [`Overlap::Allow`].
    pub fn overlap(mut self, overlap: Overlap) -> Self {
        self.options.overlap = match overlap {
            Overlap::Allow => schedule::Overlap::Allow,
            Overlap::Skip => schedule::Overlap::Skip,
        };
        self
    }

    /// Sets how often a failed job of this schedule is retried. The default is the queue's `max_retries`.
    pub fn max_retries(mut self, retries: u32) -> Self {
        self.options.max_retries = Some(retries);
        self
    }

    /// Checks the settings, and describes each invalid one.
    pub(crate) fn validate(self) -> Result<ValidSchedule, Vec<String>> {
        let Self { name, options, payload_error } = self;
        let checked = match payload_error {
            Some(error) => Err(vec![format!("its arguments cannot be serialised as JSON: {error}")]),
            None => ValidSchedule::unambiguous(&name, options),
        };
        checked.map_err(|problems| {
            problems.iter().map(|problem| format!("schedule {name:?}: {problem}")).collect()
        })
    }
}

impl std::fmt::Debug for Schedule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Schedule").field("name", &self.name).finish_non_exhaustive()
    }
}
