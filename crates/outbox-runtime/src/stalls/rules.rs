//! Decides which work is stalled, as a pure function of the evidence.
//! `docs/reference/stalls.md` has the same rule as a table.

use std::time::Duration;

use outbox_store::{OutstandingRow, OutstandingWork};

use super::progress::{AlertLimits, DEFAULT_ALERT_AFTER_RUNNING, QueueProgress};
use crate::schedule::LATE_THRESHOLD;
use crate::status::{MIN_BACKLOG_AGE, ScheduleView};

/// A queue is failing once its failures span this time, and nothing has succeeded for [`MIN_TIME_WITHOUT_SUCCESS`].
const MIN_FAILING_TIME: Duration = Duration::from_secs(15);
pub(super) const MIN_TIME_WITHOUT_SUCCESS: Duration = Duration::from_secs(30);

/// By default, work may wait this long for a queue's missing relay or worker, which allows time for a restart.
const MAX_UNSERVED_TIME: Duration = Duration::from_secs(30);

/// By default, a job may keep snoozing itself for this long. Jobs often do that to poll for something.
const MAX_POLLING_TIME: Duration = Duration::from_hours(1);

/// The line of an endpoint that could take deliveries may stand still for this long.
const MAX_LINE_IDLE_TIME: Duration = Duration::from_mins(2);

/// By default, a run may make its schedule skip this many ticks, or skip ticks for [`MAX_SKIPPING_TIME`].
const MAX_SKIPPED_TICKS: u64 = 60;
const MAX_SKIPPING_TIME: Duration = Duration::from_hours(1);

/// The way in which work fails to finish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Several attempts have failed, and none has succeeded since.
    Failing,
    /// Work keeps ending as dead letters, and nothing succeeds.
    DeadLetters,
    /// The endpoints of many tenants fail, and none succeeds.
    EndpointOutage,
    /// Work keeps being retried.
    Retrying,
    /// A job keeps being snoozed or interrupted.
    Snoozing,
    /// A row is in a state that no claim looks for.
    Stranded,
    /// A key waits for a running job.
    KeyBehindRun,
    /// A key waits for a dead letter.
    KeyBehindFailure,
    /// A key waits for a retry, a snoozed job or a row that no longer exists.
    KeyBlocked,
    /// An endpoint could take deliveries, but no relay wakes those in its line. The row's aggregate type is the endpoint's id.
    IdleLine,
    /// Work is due, and nothing completes or no process serves the queue.
    Waiting,
    /// Work completes, but other work waits for too long.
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
    /// The age of the work.
    pub duration: Duration,
    /// The row that shows the symptom. It has no id for a schedule, for dead letters or for endpoints.
    pub row: OutstandingRow,
    pub schedule: Option<String>,
}

/// Returns the stalls of a queue that could have been delivering for the last `enabled_for`.
pub(super) fn of_queue(queue: &str, progress: &QueueProgress, enabled_for: Duration) -> Vec<Stall> {
    use Symptom::*;
    let QueueProgress { limits, work, longest_run, endpoints, .. } = progress;
    let stall = |symptom, row: OutstandingRow, limit| {
        // A pause holds back everything except running jobs.
        let duration = if symptom == Running { row.age } else { row.age.min(enabled_for) };
        let is_overdue = duration >= limit && !duration.is_zero();
        is_overdue.then(|| Stall { queue: queue.to_owned(), symptom, duration, row, schedule: None })
    };
    let wait = progress.max_wait();
    let at_least = |default: Duration| limits.waiting.unwrap_or(default.max(wait));
    let is_all_snoozing = progress.idle() >= wait
        && work.polling.as_ref().is_some_and(|job| job.count >= OutstandingWork::SEVERAL.into());
    let idle_line = endpoints.as_ref().and_then(|all| all.lines.idle.clone());
    let failure = total_failure(progress).and_then(|(symptom, row)| stall(symptom, row, MIN_FAILING_TIME));

    // Work that has had its turn is stalled whatever the backlog does. The more specific symptoms come first.
    let held_up = [
        (Retrying, progress.own(&work.several_retried), wait),
        (Retrying, progress.own(&work.retried), at_least(limits.max_run())),
        (Snoozing, work.returned.clone(), wait),
        (Snoozing, work.polling.clone(), if is_all_snoozing { wait } else { at_least(MAX_POLLING_TIME) }),
        (Stranded, work.stranded.clone(), wait),
        (KeyBehindRun, work.running_blocker.clone(), wait),
        (KeyBehindFailure, work.failed_blocker.clone(), wait),
        (KeyBlocked, progress.own(&work.other_blocker), wait),
        (IdleLine, idle_line.filter(|_| !progress.is_at_rate_limit), MAX_LINE_IDLE_TIME),
    ];
    let mut stalls = Vec::from_iter(failure);
    let is_failing = !stalls.is_empty();
    stalls.extend(held_up.into_iter().filter_map(|(symptom, row, limit)| stall(symptom, row?, limit)));

    // The rest is the backlog. The rows behind a stalled key are part of that stall.
    let has_stalled_key =
        stalls.iter().any(|stall| matches!(stall.symptom, KeyBehindRun | KeyBehindFailure | KeyBlocked));
    let unserved = progress.unserved_for.and_then(|age| {
        let row = OutstandingRow { age, ..OutstandingRow::default() };
        stall(Waiting, row, limits.waiting.unwrap_or(MAX_UNSERVED_TIME))
    });
    stalls.extend(unserved.or_else(|| {
        let (mut ready, mut limit) = (work.ready.clone(), wait);
        if limits.waiting.is_none() && progress.is_shrinking() {
            // A burst has as much time as one retry. Copied and imported rows count from when they were written.
            limit = wait.max(DEFAULT_ALERT_AFTER_RUNNING);
            ready.iter_mut().for_each(|row| row.age = work.ready_unchanged_for.unwrap_or(row.age));
        }
        let row = progress.oldest_with(ready, !has_stalled_key).filter(|_| !is_failing)?;
        stall(if progress.idle() >= wait { Waiting } else { Behind }, row, limit)
    }));
    // The report of a stalled backlog already names the longest run.
    let has_backlog = stalls.iter().any(|stall| matches!(stall.symptom, Waiting | Behind));
    stalls.extend(
        longest_run.clone().filter(|_| !has_backlog).and_then(|job| stall(Running, job, limits.max_run())),
    );

    distinct(work, stalls)
}

/// Returns the work that is held up, but has not stalled: what would be a stall without the queue's deadline, and jobs that
/// workers keep returning. `stalls` are those of the queue. A diagnosis reports these delays as notes, and they never page.
pub(super) fn delays(
    queue: &str,
    progress: &QueueProgress,
    enabled_for: Duration,
    stalls: &[Stall],
) -> Vec<Stall> {
    let mut found = stalls.to_vec();
    if progress.limits.waiting.is_some() {
        // Dead letters are reported in any case.
        let early = of_queue(queue, &progress.without_deadline(), enabled_for);
        found.extend(early.into_iter().filter(|stall| stall.symptom != Symptom::DeadLetters));
    }
    let returned = progress.work.returned.clone().filter(|row| row.age.min(enabled_for) >= MIN_BACKLOG_AGE);
    found.extend(returned.map(|row| Stall {
        queue: queue.to_owned(),
        symptom: Symptom::Snoozing,
        duration: row.age,
        row,
        schedule: None,
    }));
    distinct(&progress.work, found).split_off(stalls.len())
}

/// Keeps only the first of several stalls that describe the same work.
fn distinct(work: &OutstandingWork, stalls: Vec<Stall>) -> Vec<Stall> {
    use Symptom::{Failing, Retrying};
    let mut distinct: Vec<Stall> = Vec::new();
    for stall in stalls {
        // Claims snooze the jobs that keep losing their leases.
        let is_deferred = work.lost.is_some() && work.polling.as_ref() == Some(&stall.row);
        let is_same_work = |earlier: &Stall| {
            earlier.symptom == stall.symptom
                || (earlier.symptom, stall.symptom) == (Failing, Retrying)
                || matches!(earlier.symptom, Failing | Retrying) && is_deferred
                || earlier.row.key == stall.row.key && !stall.row.key.0.is_empty()
                || earlier.row.id == stall.row.id && stall.row.id.is_some()
        };
        if !distinct.iter().any(is_same_work) {
            distinct.push(stall);
        }
    }
    distinct
}

/// Finds a queue in which attempts fail and none succeeds. The row's age is the time for which that has been so.
fn total_failure(progress: &QueueProgress) -> Option<(Symptom, OutstandingRow)> {
    let QueueProgress { work, endpoints, dead_letters, has_work, .. } = progress;
    let idle = Some(progress.since_success.unwrap_or(Duration::MAX))
        .filter(|idle| *idle >= MIN_TIME_WITHOUT_SUCCESS)?;
    // Without retries, an outage leaves only dead letters.
    let outage = endpoints.as_ref().and_then(|all| all.summary?.outage_seconds);
    let outage = outage.filter(|_| *has_work || !dead_letters.is_empty()).map(Duration::from_secs);
    let retried =
        progress.own(&work.retried).filter(|_| work.several_failed_within.is_some_and(|time| time < idle));
    let max_gap = progress.max_wait().clamp(MIN_TIME_WITHOUT_SUCCESS, DEFAULT_ALERT_AFTER_RUNNING);
    let series = dead_letters.iter().max().zip(dead_letters.iter().min()).filter(|(first, last)| {
        let count = dead_letters.iter().filter(|age| **age < idle).count();
        count >= OutstandingWork::SEVERAL as usize
            && first.abs_diff(**last) >= MIN_FAILING_TIME
            && **last < max_gap
    });
    let is_own = endpoints.as_ref().is_none_or(|all| all.has_other_dead_letters);
    // A proxy gets as much time for a restart as a relay.
    let sink_down_for = endpoints.as_ref().and_then(|all| all.sink_down_for);
    let sink_down_for = sink_down_for.filter(|time| *has_work && *time >= MAX_UNSERVED_TIME);
    let failing_for = retried.as_ref().and_then(|row| Some(row.age.max(work.several_failed_within?)));
    let signs = [
        (Symptom::EndpointOutage, None, outage),
        (Symptom::Waiting, None, sink_down_for),
        (Symptom::Failing, retried, failing_for),
        (Symptom::DeadLetters, None, series.map(|(first, _)| *first).filter(|_| is_own)),
    ];
    signs.into_iter().find_map(|(symptom, row, age)| {
        let mut row = row.unwrap_or_default();
        row.age = age.filter(|age| *age >= MIN_FAILING_TIME)?.min(idle);
        Some((symptom, row))
    })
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
    let is_late = schedule.late_by() >= limits.waiting.unwrap_or_default().max(LATE_THRESHOLD);
    let late = is_late.then(|| (Symptom::ScheduleLate, schedule.late_by()));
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
