//! Describes a [`Backlog`] and its history, for `outbox backlog` and the web console.

use outbox_runtime::status::{MIN_BACKLOG_AGE, MINUTES};
use outbox_store::EventFilter;

use super::backlog::{Backlog, Share};
use super::groups::Group;
use super::view::View;
use crate::format::{counted, counted_waiting, duration, figure, number};

/// The number of error groups that are shown.
const MAX_ERRORS: usize = 10;

/// The history in words has the sizes at about these numbers of minutes ago.
const HISTORY_POINTS: [usize; 4] = [MINUTES - 1, 15, 5, 0];

/// A row of the table of types, keys or tenants.
pub struct ShareRow {
    pub name: String,
    pub waiting: String,
    pub due: String,
    /// Selects the row's work. The last row, which adds up all others, has none.
    pub filter: Option<EventFilter>,
}

impl Backlog {
    /// Returns the first sentence, such as `12 jobs are waiting.`
    pub fn headline(&self, view: &View) -> String {
        let at_least = if self.is_complete { "" } else { "At least " };
        let is_paused = view.queue(&self.queue).is_some_and(|stats| stats.paused);
        let pause = if is_paused { ", and the queue is paused" } else { "" };
        format!("{at_least}{}{pause}.", counted_waiting(self.waiting, view.noun(&self.queue)))
    }

    /// Returns the sentences about how to read the figures.
    pub fn caveats(&self) -> Vec<String> {
        let more_errors = self.errors.len().saturating_sub(MAX_ERRORS) as u64;
        let caveats = [
            (
                self.is_sample || self.are_errors_sampled,
                "Figures with ~ come from a random sample.".to_owned(),
            ),
            (
                !self.is_complete,
                "The queue is too large to read in full, so these figures cover only a part of it."
                    .to_owned(),
            ),
            (
                !self.errors.is_empty() && !self.keys.is_empty(),
                "Due work includes what waits behind a retry with the same key.".to_owned(),
            ),
            (
                more_errors > 0,
                format!("The list of errors leaves out {}.", counted(more_errors, "more group")),
            ),
        ];
        caveats.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
    }

    /// Returns the rows for the types, keys or tenants.
    pub fn rows(&self, shares: &[Share]) -> Vec<ShareRow> {
        let row = |name, waiting, due, filter| ShareRow {
            name,
            waiting: figure(waiting, self.is_sample),
            due: figure(due, self.is_sample),
            filter,
        };
        let of_share = |share: &Share| {
            row(share.subject.name(), share.waiting, share.due, Some(share.subject.filter(&self.queue)))
        };
        let mut rows: Vec<ShareRow> = shares.iter().map(of_share).collect();
        let others = self.waiting.saturating_sub(shares.iter().map(|share| share.waiting).sum());
        // Rounding leaves a small remainder in a sample.
        let rounding = if self.is_sample { self.waiting / 1000 } else { 0 };
        if !rows.is_empty() && others > rounding {
            let due = self.due.saturating_sub(shares.iter().map(|share| share.due).sum());
            rows.push(row("(others)".to_owned(), others, due.min(others), None));
        }
        rows
    }

    /// Returns the largest groups of retries.
    pub fn error_rows(&self) -> impl Iterator<Item = &Group> {
        self.errors.iter().take(MAX_ERRORS)
    }
}

/// Returns the name of the figure in [`history`].
pub fn history_label() -> String {
    format!("Waiting over {}", duration(MIN_BACKLOG_AGE))
}

/// Returns the size of a queue's backlog in each minute of the hour that ends with the minute `now`, oldest first. A minute
/// without a count is `None`.
pub fn history(view: &View, queue: &str, now: i64) -> [Option<u64>; MINUTES] {
    std::array::from_fn(|index| {
        let minute = now - (MINUTES - 1 - index) as i64;
        view.relays.iter().filter_map(|process| process.report.observations.history.size(queue, minute)).max()
    })
}

/// Describes how the backlog has changed in the last hour, if any process has counted it.
pub fn describe_history(view: &View, queue: &str) -> Option<String> {
    let sizes = history(view, queue, view.now.unix_timestamp() / 60);
    let known: Vec<(usize, u64)> =
        sizes.into_iter().rev().enumerate().filter_map(|(ago, size)| Some((ago, size?))).collect();
    let mut points: Vec<_> = HISTORY_POINTS
        .iter()
        .filter_map(|point| known.iter().min_by_key(|(ago, _)| ago.abs_diff(*point)))
        .collect();
    points.dedup();
    let describe = |(ago, size): &(usize, u64)| match ago {
        0 => format!("{} (this minute)", number(*size)),
        _ => format!("{} ({ago} min ago)", number(*size)),
    };
    let ending = if known.first()?.0 > 1 { " No process has counted it since then." } else { "" };
    let points: Vec<String> = points.into_iter().map(describe).collect();
    Some(format!("{} (peak per minute): {}.{ending}", history_label(), points.join(", ")))
}
