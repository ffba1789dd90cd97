//! Enqueues or skips the ticks of a schedule that are due.

use std::collections::BTreeSet;
use std::time::Duration;

use outbox_store::schedules::ScheduleStore;
use time::OffsetDateTime;
use tracing::{debug, info, warn};

use super::definition::{Missed, Overlap, ValidSchedule, rfc3339};
use super::early_retry::EarlyRetry;
use super::stored::{StoredSchedule, Unsaved};

/// A tick counts as missed, and its schedule as late, once it has been due for this long.
pub const LATE_THRESHOLD: Duration = Duration::from_secs(60);

/// The number of ticks that [`Missed::All`] catches up on.
const MAX_MISSED_TICKS: usize = 1000;

/// Returns the ticks after `cursor` that the `missed` policy of `schedule` considers, in order.
pub(super) fn due_ticks(
    schedule: &ValidSchedule,
    cursor: OffsetDateTime,
    now: OffsetDateTime,
) -> Vec<OffsetDateTime> {
    schedule.calendar.last_ticks(cursor, now, catch_up_limit(schedule)).into()
}

/// Like [`due_ticks`], but returns only the ticks that `next` has too, by the stricter of both policies.
pub(super) fn shared_due_ticks(
    previous: &ValidSchedule,
    next: &ValidSchedule,
    cursor: OffsetDateTime,
    now: OffsetDateTime,
) -> Vec<OffsetDateTime> {
    let mut shared = BTreeSet::new();
    // Either expression may be the one with few ticks.
    for (one, other) in [(&previous.calendar, &next.calendar), (&next.calendar, &previous.calendar)] {
        let ticks = one.last_ticks(cursor, now, MAX_MISSED_TICKS).into_iter();
        shared.extend(ticks.filter(|tick| other.next_after(*tick - time::Duration::SECOND) == Some(*tick)));
    }
    shared.retain(|tick| !is_too_late(next, *tick, now));
    let count = catch_up_limit(previous).min(catch_up_limit(next));
    shared.iter().skip(shared.len().saturating_sub(count)).copied().collect()
}

fn catch_up_limit(schedule: &ValidSchedule) -> usize {
    if schedule.options.missed == Missed::All { MAX_MISSED_TICKS } else { 1 }
}

fn is_too_late(schedule: &ValidSchedule, tick: OffsetDateTime, now: OffsetDateTime) -> bool {
    schedule.options.missed == Missed::Skip && now - tick >= LATE_THRESHOLD
}

/// Fires `ticks` by the definition `schedule`.
pub(super) async fn fire(
    store: &dyn ScheduleStore,
    stored: &mut StoredSchedule,
    schedule: &ValidSchedule,
    ticks: &[OffsetDateTime],
    now: OffsetDateTime,
) -> Result<(), Unsaved> {
    if ticks.is_empty() {
        return Ok(());
    }
    let mut retry = EarlyRetry::plan(store, stored, schedule, now).await?;
    for &tick in ticks {
        fire_tick(store, stored, schedule, tick, now).await?;
        if let Some(retry) = retry.take() {
            retry.start(store, &schedule.name).await;
        }
    }
    Ok(())
}

async fn fire_tick(
    store: &dyn ScheduleStore,
    stored: &mut StoredSchedule,
    schedule: &ValidSchedule,
    tick: OffsetDateTime,
    now: OffsetDateTime,
) -> Result<(), Unsaved> {
    let ValidSchedule { name, options, calendar, .. } = schedule;
    let is_too_late = is_too_late(schedule, tick, now);
    let missed_since = calendar.next_after(stored.cursor()).filter(|first| *first < tick || is_too_late);
    let is_repeated = stored.state.enqueued_early.contains(tick);
    stored.state.enqueued_early.forget_until(tick);
    (stored.row.last_tick, stored.row.checked_until) = (tick, Some(tick));
    let at = rfc3339(tick);
    if is_repeated {
        stored.save(store).await?;
        info!(schedule = name, tick = at, "skipped a tick that was enqueued while the clock was ahead");
    } else if is_too_late {
        stored.state.last_skipped = Some(tick);
        stored.save(store).await?;
    } else if options.overlap == Overlap::Skip && stored.has_unfinished_run() {
        stored.state.last_skipped = Some(tick);
        stored.state.skipped_ticks += 1;
        stored.state.skipping_since.get_or_insert(tick);
        stored.save(store).await?;
        info!(schedule = name, tick = at, "skipped a tick, because the previous event is unfinished");
    } else {
        stored.enqueue(store, &schedule.tick_run(tick)).await?;
        debug!(schedule = name, tick = at, "schedule fired");
    }
    if let Some(since) = missed_since {
        warn_about_missed_ticks(name, since);
    }
    Ok(())
}

pub(super) fn warn_about_missed_ticks(schedule: &str, since: OffsetDateTime) {
    warn!(schedule, since = rfc3339(since), "skipped missed ticks of a schedule");
}
