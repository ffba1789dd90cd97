//! Decides which work is stalled. Every rule is a pure function of the evidence.

use std::time::Duration;

use outbox_store::OutstandingRow;

use super::progress::{AlertLimits, QueueProgress};
use crate::process::status::schedule_view::ScheduleView;
use crate::schedule::LATE_THRESHOLD;

/// A queue is failing once its failures span this time, and nothing has succeeded for [`MIN_TIME_WITHOUT_SUCCESS`].
const MIN_FAILING_TIME: Duration = Duration::from_secs(15);
const MIN_TIME_WITHOUT_SUCCESS: Duration = Duration::from_secs(30);

/// While other jobs complete, a job may keep snoozing for this long. Jobs often snooze to poll for something.
const MAX_POLLING_TIME: Duration = Duration::from_hours(1);

/// New rows get a turn within three claims, so the first one was skipped if this many others were delivered instead.
const MIN_OVERTAKING_ROWS: u64 = 10;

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
    /// The row that shows the symptom. It has no id for a schedule or for dead letters.
    pub row: OutstandingRow,
    pub schedule: Option<String>,
}

/// Returns the stalls of a queue that could have been delivering for the last `enabled_for`.
pub(super) fn of_queue(queue: &str, progress: &QueueProgress, enabled_for: Duration) -> Vec<Stall> {
    let QueueProgress { limits, work, .. } = progress;
    let (max_wait, idle) = (limits.max_wait(), progress.since_success.unwrap_or(Duration::MAX));
    // Reports a row if its age, but at most `cap`, has reached the limit.
    let stall = |symptom, row: Option<&OutstandingRow>, cap: Duration, limit: Duration| {
        let row = row?;
        let duration = row.age.min(cap);
        (duration >= limit).then(|| Stall {
            queue: queue.to_owned(),
            symptom,
            duration,
            row: row.clone(),
            schedule: None,
        })
    };
    let stuck = |symptom, row| stall(symptom, row, enabled_for, max_wait);
    let unsuccessful = idle.min(enabled_for);

    let oldest = [&work.ready, &work.due, &work.unblocked].into_iter().flatten().max_by_key(|row| row.age);
    // A long `alert_after_running` is no reason to wait while no job is running.
    let idle_limits = AlertLimits { running: progress.longest_run.as_ref().and(limits.running), ..*limits };
    let max_idle = idle_limits.max_wait().saturating_add(progress.token_interval);
    let longest_run = progress.longest_run.as_ref().map_or(Duration::MAX, |job| job.age);
    // The first jobs after an outage get time to complete. That must not hide jobs that keep starting again.
    let unproductive = unsuccessful.min(longest_run.max(progress.since_start));
    let waiting = stall(Symptom::Waiting, oldest, unproductive, max_idle)
        .filter(|waiting| waiting.row.age.min(enabled_for).saturating_sub(progress.unreported) >= max_idle);
    // At the rate limit, due rows of every kind have to wait for their tokens.
    let is_throttled = progress.is_at_rate_limit && idle < max_idle;
    let has_failed_twice = work.two_failures_within.is_some_and(|period| period < idle);
    let failing = work.retried.as_ref().filter(|_| has_failed_twice && idle >= MIN_TIME_WITHOUT_SUCCESS);
    let series = progress.dead_letters.iter().filter(|(first, last)| {
        first.saturating_sub(*last) >= MIN_FAILING_TIME && *last < idle && idle >= MIN_TIME_WITHOUT_SUCCESS
    });
    let dead_letters = series.map(|(first, _)| *first).max().map(|age| {
        let mut row = OutstandingRow::default();
        row.age = age;
        row
    });
    let snoozing = match progress.has_jobs {
        false => stuck(Symptom::Snoozing, work.snoozed.as_ref().filter(|_| !is_throttled)),
        true => {
            let (snoozed, again) = (work.snoozed.as_ref(), work.snoozed_again.as_ref());
            stall(Symptom::Snoozing, snoozed, unsuccessful, max_wait)
                .or_else(|| stall(Symptom::Snoozing, again, enabled_for, max_wait.max(MAX_POLLING_TIME)))
        }
    };
    let (unchanged_for, overtaken_by) = progress.first_row_unchanged;
    let overtaken = work.ready.as_ref().filter(|_| overtaken_by >= MIN_OVERTAKING_ROWS && !is_throttled);
    let skipped = || stall(Symptom::Skipped, overtaken, unchanged_for.min(enabled_for), max_idle);
    let behind = || {
        let is_moving = |row: &&OutstandingRow| idle < row.age && idle < max_idle;
        stuck(
            Symptom::Behind,
            oldest.filter(is_moving).filter(|_| limits.own_wait().is_some() && !is_throttled),
        )
    };
    let stalls = [
        stall(Symptom::Stranded, work.stranded.as_ref(), Duration::MAX, max_wait),
        stall(Symptom::KeyBehindRun, work.running_blocker.as_ref(), longest_run.min(enabled_for), max_wait),
        stuck(Symptom::KeyBehindFailure, work.failed_blocker.as_ref()),
        stuck(Symptom::KeyBlocked, work.other_blocker.as_ref().filter(|_| !is_throttled)),
        stall(Symptom::Failing, failing, unsuccessful, MIN_FAILING_TIME),
        stall(Symptom::DeadLetters, dead_letters.as_ref(), unsuccessful, MIN_FAILING_TIME),
        snoozing,
        waiting.or_else(skipped).or_else(behind),
    ];
    let running = stall(Symptom::Running, progress.longest_run.as_ref(), Duration::MAX, limits.max_run());
    // A paused queue holds back everything except its running jobs.
    stalls.into_iter().filter(|_| !enabled_for.is_zero()).chain([running]).flatten().collect()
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
