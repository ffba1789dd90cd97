//! Adds up the last hour of the processes' reports, and lays it out as a chart with axes.

use minijinja::Value;
use outbox_admin::format::number;
use outbox_admin::status::backlog_text::{history, history_label};
use outbox_admin::status::view::View;
use outbox_runtime::status::MINUTES;
use time::OffsetDateTime;

use super::render::context;

/// The number of minutes between the labels of the time axis, and in a row of the chart's table.
const TICK_MINUTES: usize = 15;
const ROW_MINUTES: usize = 5;

/// One value per minute, oldest first. The last minute is incomplete.
type Series = [u64; MINUTES];

/// The last hour of one queue.
pub(crate) struct Traffic {
    /// The first minute, since the Unix epoch.
    start: i64,
    /// The delivered events and completed jobs.
    pub(crate) finished: Series,
    pub(crate) dead_letters: Series,
    /// The failed attempts, including those that made a dead letter. Only job queues report the others.
    pub(crate) failures: Series,
    /// The largest backlog, and the largest age in seconds, that any process reported.
    pub(crate) waiting: Series,
    pub(crate) ages: Series,
    /// The counted work that had been due for some time. Unlike `waiting`, it has gaps.
    backlog: [Option<u64>; MINUTES],
}

impl Traffic {
    pub(crate) fn of(view: &View, queue: &str) -> Self {
        let (now, zeros) = (OffsetDateTime::now_utc().unix_timestamp() / 60, [0; MINUTES]);
        let start = now + 1 - MINUTES as i64;
        let mut hour = Self {
            start,
            finished: zeros,
            dead_letters: zeros,
            failures: zeros,
            waiting: zeros,
            ages: zeros,
            backlog: history(view, queue, now),
        };
        for report in view.relays.iter().filter_map(|relay| relay.report.queues.get(queue)) {
            for ((index, seen), minute) in report.hour(now).iter().enumerate().zip(start..) {
                hour.finished[index] += seen.0;
                hour.dead_letters[index] += seen.1;
                hour.failures[index] +=
                    report.failed_attempts.get(&minute).map_or(seen.1, |count| seen.1.max(*count));
                hour.waiting[index] = seen.2.max(hour.waiting[index]);
                hour.ages[index] = seen.3.max(hour.ages[index]);
            }
        }
        hour
    }

    /// Returns the values for `chart.html`, or `None` if nothing has finished, failed or waited. Each series has its own
    /// plot, because a few failures would be invisible on the scale of the results.
    pub(crate) fn chart(&self, are_jobs: bool) -> Option<Value> {
        let counts = self.finished.iter().chain(&self.failures).chain(self.backlog.iter().flatten());
        counts.max().filter(|peak| **peak > 0)?;
        let rates = match are_jobs {
            true => [("Completed jobs", "o", &self.finished), ("Failed attempts", "f", &self.failures)],
            false => [("Delivered events", "o", &self.finished), ("Failed events", "f", &self.dead_letters)],
        };
        let row = |from: usize| {
            let minutes = from..from + ROW_MINUTES;
            let sums = rates.map(|(.., values)| Some(values[minutes.clone()].iter().sum::<u64>()));
            let values = [&sums[..], &[self.backlog[minutes].iter().copied().max().flatten()]].concat();
            context! { from => self.clock(from), to => self.clock(from + ROW_MINUTES), values }
        };
        let rate = |(label, class, values): (&str, &str, &Series)| {
            context! { total => values.iter().sum::<u64>(), ..self.plot(label, class, values.map(Some)) }
        };
        let backlog = self.plot(&history_label(), "w", self.backlog);
        Some(context! {
            plots => rates.into_iter().map(rate).chain([backlog]).collect::<Vec<_>>(),
            ticks => (0..MINUTES).step_by(TICK_MINUTES).map(|index| self.clock(index)).collect::<Vec<_>>(),
            rows => (0..MINUTES).step_by(ROW_MINUTES).map(row).collect::<Vec<_>>(),
        })
    }

    /// A value of `None` is drawn as a gap, which differs from zero.
    fn plot(&self, label: &str, class: &str, values: [Option<u64>; MINUTES]) -> Value {
        let peak = values.into_iter().max().flatten().unwrap_or(0);
        let top = axis_top(peak);
        let bar = |(index, count): (usize, Option<u64>)| {
            // Keep the smallest count visible.
            let height = count.map(|count| (count.saturating_mul(100) / top).max(2));
            context! { index, count, height, at => self.clock(index) }
        };
        context! {
            label,
            class,
            peak,
            scale => [top, top / 2, 0].map(number),
            bars => values.into_iter().enumerate().filter(|(_, count)| *count != Some(0)).map(bar).collect::<Vec<_>>(),
        }
    }

    /// Formats the start of a minute of the series as `HH:MM`.
    fn clock(&self, index: usize) -> String {
        let minute = self.start + index as i64;
        format!("{:02}:{:02}", minute / 60 % 24, minute % 60)
    }
}

/// Returns a round, even number that is at least `peak`.
fn axis_top(peak: u64) -> u64 {
    let step = 2 * 10_u64.pow(peak.saturating_sub(1).max(1).ilog10().min(18));
    peak.max(1).div_ceil(step).saturating_mul(step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_axis_ends_at_a_round_number_above_the_peak() {
        assert_eq!([0, 1, 3, 10, 11, 100, 345, 9000].map(axis_top), [2, 2, 4, 10, 20, 100, 400, 10_000]);
    }
}
