//! Decides which work is stalled. Every rule is a pure function of the evidence.

use std::time::Duration;

use outbox_store::OutstandingRow;
use outbox_store::routing::ENDPOINT_KEY_PREFIX;

use super::progress::{AlertLimits, QueueProgress};
use crate::schedule::LATE_THRESHOLD;
use crate::status::ScheduleView;

/// A queue is failing once its failures span this time, and nothing has succeeded for [`MIN_TIME_WITHOUT_SUCCESS`].
const MIN_FAILING_TIME: Duration = Duration::from_secs(15);
pub(super) const MIN_TIME_WITHOUT_SUCCESS: Duration = Duration::from_secs(30);

/// While other jobs complete, a job may keep snoozing for this long. Jobs often snooze to poll for something.
const MAX_POLLING_TIME: Duration = Duration::from_hours(1);

/// New rows get a turn within three claims, so the first one was skipped if this many others were delivered instead.
const MIN_OVERTAKING_ROWS: u64 = 10;

/// The line of an endpoint that could take deliveries may stand still for this long.
const MAX_LINE_IDLE_TIME: Duration = Duration::from_mins(2);

/// By default, a run may make its schedule skip this many ticks, or skip ticks for [`MAX_SKIPPING_TIME`].
const MAX_SKIPPED_TICKS: u64 = 60;
const MAX_SKIPPING_TIME: Duration = Duration::from_hours(1);

/// The way in which work fails to finish. The more specific symptoms come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// A row is in a state that no claim looks for.
    Stranded,
    /// A key waits for a running job.
    KeyBehindRun,
    /// A key waits for a dead letter.
    KeyBehindFailure,
    /// A key waits for a retry, a snooze or a row that no longer exists.
    KeyBlocked,
    /// The endpoints of many tenants fail, and none succeeds.
    EndpointOutage,
    /// An endpoint could take deliveries, but no relay wakes those in its line. The row's aggregate type is the endpoint's id.
    IdleLine,
    /// Attempts have failed, and none has succeeded since.
    Failing,
    /// Work keeps ending as dead letters, and nothing succeeds.
    DeadLetters,
    /// Work keeps being snoozed.
    Snoozing,
    /// Work is due, and nothing has completed.
    Waiting,
    /// The first ready row stays where it is while others complete.
    Skipped,
    /// Work completes, but waits for longer than the queue's own `alert_after_waiting`.
    Behind,
    /// A job runs for longer than `alert_after_running`.
    Running,
    ScheduleLate,
    ScheduleSkipping,
}

/// Work that has been outstanding for longer than its queue allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    pub queue: String,
    pub symptom: Symptom,
    /// How long the work has not moved.
    pub duration: Duration,
    /// The row that shows the symptom. It has no id for a schedule, for dead letters or for endpoints.
    pub row: OutstandingRow,
    pub schedule: Option<String>,
}

/// Returns the stalls of a queue that could have been delivering for the last `enabled_for`.
pub(super) fn of_queue(queue: &str, progress: &QueueProgress, enabled_for: Duration) -> Vec<Stall> {
    let QueueProgress { limits, work, longest_run, since_success, .. } = progress;
    let (idle, max_wait) = (since_success.unwrap_or(Duration::MAX), limits.max_wait());
    let rules = Rules { queue, progress, enabled_for, idle, max_wait };
    let running = rules.stall(Symptom::Running, longest_run.as_ref(), Duration::MAX, limits.max_run());
    // A paused queue holds back everything except its running jobs.
    if enabled_for.is_zero() {
        return Vec::from_iter(running);
    }
    let stalls = [
        rules.stall(Symptom::Stranded, work.stranded.as_ref(), Duration::MAX, max_wait),
        rules.held_up(Symptom::KeyBehindRun, work.running_blocker.as_ref(), rules.longest_run()),
        rules.held_up(Symptom::KeyBehindFailure, work.failed_blocker.as_ref(), Duration::MAX),
        rules.held_up(
            Symptom::KeyBlocked,
            rules.unless_throttled(work.other_blocker.as_ref()),
            Duration::MAX,
        ),
        rules.endpoint_outage(),
        rules.idle_line(),
        rules.failing(),
        rules.dead_letters(),
        rules.snoozing(),
        rules.waiting().or_else(|| rules.skipped()).or_else(|| rules.behind()),
        running,
    ];
    stalls.into_iter().flatten().filter(|stall| !rules.is_up_to_endpoints(stall)).collect()
}

/// The rules for one queue.
struct Rules<'a> {
    queue: &'a str,
    progress: &'a QueueProgress,
    enabled_for: Duration,
    /// The time since the latest success.
    idle: Duration,
    max_wait: Duration,
}

impl Rules<'_> {
    /// Reports a row if its age, but at most `cap`, has reached `limit`.
    fn stall(
        &self,
        symptom: Symptom,
        row: Option<&OutstandingRow>,
        cap: Duration,
        limit: Duration,
    ) -> Option<Stall> {
        let (row, queue) = (row?.clone(), self.queue.to_owned());
        let duration = row.age.min(cap);
        (duration >= limit).then_some(Stall { queue, symptom, duration, row, schedule: None })
    }

    /// Reports a row that has waited too long, counting at most `cap` and only the time since the queue was enabled.
    fn held_up(&self, symptom: Symptom, row: Option<&OutstandingRow>, cap: Duration) -> Option<Stall> {
        self.stall(symptom, row, cap.min(self.enabled_for), self.max_wait)
    }

    /// Returns the time for which the queue has been enabled without a success.
    fn unsuccessful_for(&self) -> Duration {
        self.idle.min(self.enabled_for)
    }

    fn longest_run(&self) -> Duration {
        self.progress.longest_run.as_ref().map_or(Duration::MAX, |job| job.age)
    }

    fn oldest_due(&self) -> Option<&OutstandingRow> {
        let work = &self.progress.work;
        [&work.ready, &work.due, &work.unblocked].into_iter().flatten().max_by_key(|row| row.age)
    }

    /// Returns how long the queue may go without a success while work is due.
    fn max_idle(&self) -> Duration {
        let QueueProgress { limits, longest_run, token_interval, .. } = self.progress;
        // A long `alert_after_running` is no reason to wait while no job is running.
        let limits = AlertLimits { running: longest_run.as_ref().and(limits.running), ..*limits };
        limits.max_wait().saturating_add(*token_interval)
    }

    /// Ignores a row while the queue drains at its rate limit, because due rows of every kind then wait for their tokens.
    fn unless_throttled<'r>(&self, row: Option<&'r OutstandingRow>) -> Option<&'r OutstandingRow> {
        row.filter(|_| !self.progress.is_at_rate_limit || self.idle >= self.max_idle())
    }

    fn waiting(&self) -> Option<Stall> {
        let oldest = self.oldest_due().filter(|row| {
            row.age.min(self.enabled_for).saturating_sub(self.progress.unreported) >= self.max_idle()
        });
        // The first jobs after an outage get time to complete. That must not hide jobs that keep starting again.
        let working_for = self.longest_run().max(self.progress.since_start);
        self.stall(Symptom::Waiting, oldest, self.unsuccessful_for().min(working_for), self.max_idle())
    }

    fn skipped(&self) -> Option<Stall> {
        let (unchanged_for, overtaken_by) = self.progress.first_row_unchanged;
        let first = self.progress.work.ready.as_ref().filter(|_| overtaken_by >= MIN_OVERTAKING_ROWS);
        self.stall(
            Symptom::Skipped,
            self.unless_throttled(first),
            unchanged_for.min(self.enabled_for),
            self.max_idle(),
        )
    }

    fn behind(&self) -> Option<Stall> {
        self.progress.limits.own_wait()?;
        let oldest = self.progress.oldest_backlog().filter(|row| self.idle < row.age.min(self.max_idle()));
        self.held_up(Symptom::Behind, self.unless_throttled(oldest), Duration::MAX)
    }

    /// Returns whether nothing has succeeded for a while, and not since the failure that was `time` ago.
    fn has_only_failed_for(&self, time: Duration) -> bool {
        time < self.idle && self.idle >= MIN_TIME_WITHOUT_SUCCESS
    }

    fn failing(&self) -> Option<Stall> {
        let work = &self.progress.work;
        work.two_failures_within.filter(|period| self.has_only_failed_for(*period))?;
        self.stall(Symptom::Failing, work.retried.as_ref(), self.unsuccessful_for(), MIN_FAILING_TIME)
    }

    fn endpoint_outage(&self) -> Option<Stall> {
        let QueueProgress { endpoints, has_work, dead_letters, .. } = self.progress;
        let mut first = OutstandingRow::default();
        first.age = Duration::from_secs(endpoints.as_ref()?.summary?.outage_seconds?);
        // Without retries, an outage leaves only dead letters.
        let is_current = (*has_work || !dead_letters.is_empty()) && self.idle >= MIN_TIME_WITHOUT_SUCCESS;
        let first = is_current.then_some(&first);
        self.stall(Symptom::EndpointOutage, first, self.unsuccessful_for(), MIN_FAILING_TIME)
    }

    fn idle_line(&self) -> Option<Stall> {
        let first = self.unless_throttled(self.progress.endpoints.as_ref()?.lines.idle.as_ref());
        let limit = MAX_LINE_IDLE_TIME.saturating_add(self.progress.token_interval);
        self.stall(Symptom::IdleLine, first, self.enabled_for, limit)
    }

    /// Returns whether a symptom shows only that some customers' endpoints are down. The relay ends such waits by itself, and
    /// the other symptoms appear if it does not.
    fn is_up_to_endpoints(&self, stall: &Stall) -> bool {
        self.progress.waits_for_endpoints()
            && match stall.symptom {
                Symptom::KeyBlocked | Symptom::Failing | Symptom::Snoozing => {
                    stall.row.key.0.starts_with(ENDPOINT_KEY_PREFIX)
                }
                Symptom::DeadLetters => !self.progress.endpoints.iter().any(|all| all.has_other_dead_letters),
                _ => false,
            }
    }

    fn dead_letters(&self) -> Option<Stall> {
        let series = self.progress.dead_letters.iter().filter(|(first, last)| {
            first.saturating_sub(*last) >= MIN_FAILING_TIME && self.has_only_failed_for(*last)
        });
        let mut first = OutstandingRow::default();
        first.age = series.map(|(first, _)| *first).max()?;
        self.stall(Symptom::DeadLetters, Some(&first), self.unsuccessful_for(), MIN_FAILING_TIME)
    }

    fn snoozing(&self) -> Option<Stall> {
        let QueueProgress { work, has_jobs, .. } = self.progress;
        if !has_jobs {
            return self.held_up(
                Symptom::Snoozing,
                self.unless_throttled(work.snoozed.as_ref()),
                Duration::MAX,
            );
        }
        self.held_up(Symptom::Snoozing, work.snoozed.as_ref(), self.idle).or_else(|| {
            let limit = self.max_wait.max(MAX_POLLING_TIME);
            self.stall(Symptom::Snoozing, work.snoozed_again.as_ref(), self.enabled_for, limit)
        })
    }
}

/// Returns the stalls of a schedule whose queue could have been delivering for the last `enabled_for`.
pub(super) fn of_schedule(schedule: &ScheduleView, limits: AlertLimits, enabled_for: Duration) -> Vec<Stall> {
    let is_too_long = |time: &Duration| match limits.own_wait() {
        Some(limit) => *time >= limit,
        None => {
            *time >= MAX_SKIPPING_TIME
                || schedule.skipped_ticks() >= MAX_SKIPPED_TICKS && *time >= LATE_THRESHOLD
        }
    };
    let late = schedule.is_late().then(|| (Symptom::ScheduleLate, schedule.late_by()));
    let skipping = schedule.skipping_for().map(|time| time.min(enabled_for)).filter(is_too_long);
    let stall = |(symptom, duration)| Stall {
        queue: schedule.definition.queue.clone(),
        symptom,
        duration,
        row: OutstandingRow::default(),
        schedule: Some(schedule.name.clone()),
    };
    late.into_iter().chain(skipping.map(|time| (Symptom::ScheduleSkipping, time))).map(stall).collect()
}
