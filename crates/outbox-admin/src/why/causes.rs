//! Groups the events and keys of a queue by their error, so that each cause is reported once.

use std::collections::BTreeMap;

use crate::command_line::{CommandLine, is_copyable};
use crate::format::{counted, number, sentence};
use crate::status::error_text::{common, without_numbers};
use crate::status::view::MAX_NAMED_ENDPOINTS;

/// Maximum number of causes of one kind that are reported per queue. The last one combines all the rest.
const MAX_CAUSES: usize = 4;

/// Error text that is longer than this is shortened in a suggested `--error` filter.
const MAX_FILTER_CHARS: usize = 80;

/// The items whose errors differ only in numbers and ids.
pub(super) struct Cause<'a, T> {
    /// The error of one item.
    pub(crate) error: &'a str,
    /// The number of different errors. It exceeds 1 only for the group that combines the rarest errors.
    pub(super) errors: u64,
    pub(super) items: Vec<T>,
}

impl<T> Cause<'_, T> {
    /// Describes the error in one sentence.
    pub(crate) fn describe(&self) -> String {
        let error = sentence(if self.error.is_empty() { "no error was recorded" } else { self.error });
        match self.errors {
            1 => format!("Last error: {error}"),
            errors => format!("They have {}, such as: {error}", counted(errors, "different error")),
        }
    }

    /// Adds the options that select the events with this cause. Events whose error contains the same text match
    /// too, as do all of the queue's events if the errors have no text in common.
    pub(crate) fn select(&self, command: CommandLine, queue: &str) -> CommandLine {
        let text: String = common(self.error).chars().take(MAX_FILTER_CHARS).collect();
        let text =
            text.split(|c: char| !is_copyable(c.encode_utf8(&mut [0; 4]))).max_by_key(|part| part.len());
        let text = text
            .map(|text| text.trim_start_matches([':', ' ']).trim())
            .filter(|text| !text.is_empty() && self.errors == 1);
        command.option("queue", queue).options("error", text)
    }
}

/// Groups items by their error, with the largest total `weight` first.
pub(super) fn by_error<'a, T>(
    items: impl IntoIterator<Item = (&'a str, T)>,
    weight: impl Fn(&T) -> u64,
) -> Vec<Cause<'a, T>> {
    let mut causes = BTreeMap::new();
    for (error, item) in items {
        let new = || Cause { error, errors: 1, items: Vec::new() };
        causes.entry(without_numbers(error)).or_insert_with(new).items.push(item);
    }
    let mut causes: Vec<Cause<'a, T>> = causes.into_values().collect();
    causes.sort_by_cached_key(|cause| std::cmp::Reverse(cause.items.iter().map(&weight).sum::<u64>()));
    let rest = causes.split_off(causes.len().min(MAX_CAUSES));
    if let Some(last) = causes.last_mut() {
        last.errors += rest.len() as u64;
        last.items.extend(rest.into_iter().flat_map(|cause| cause.items));
    }
    causes
}

/// Returns the words that precede a count which may be too low.
pub(super) fn at_least(is_capped: bool) -> &'static str {
    if is_capped { "at least " } else { "" }
}

/// Names the first few of `total` items, as in ` (a, b and 7 more)`.
pub(super) fn names<'a>(ids: impl Iterator<Item = &'a str>, total: u64) -> String {
    let ids: Vec<_> = ids.take(MAX_NAMED_ENDPOINTS).collect();
    match total.saturating_sub(ids.len() as u64) {
        _ if ids.is_empty() => String::new(),
        0 => format!(" ({})", ids.join(", ")),
        more => format!(" ({} and {} more)", ids.join(", "), number(more)),
    }
}
