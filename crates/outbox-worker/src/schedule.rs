//! The builder for a cron schedule.

use outbox_schema::JobArgs;
use serde::Serialize;

use crate::internal::schedule::{Missed, Overlap, ScheduleOptions, ValidSchedule};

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
        let mut options = ScheduleOptions {
            cron: cron.into(),
            queue: T::QUEUE.to_owned(),
            event_type: Some(T::TYPE.to_owned()),
            ..ScheduleOptions::default()
        };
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
        self.options.missed = missed;
        self
    }

    /// Sets the policy for a tick whose previous job is unfinished. The default is [`Overlap::Allow`].
    pub fn overlap(mut self, overlap: Overlap) -> Self {
        self.options.overlap = overlap;
        self
    }

    /// Checks the settings, and describes each invalid one.
    pub(crate) fn validate(self) -> Result<ValidSchedule, Vec<String>> {
        let Self { name, options, payload_error } = self;
        let checked = match payload_error {
            Some(error) => Err(vec![format!("its arguments cannot be serialised as JSON: {error}")]),
            None => ValidSchedule::new(&name, options),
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
