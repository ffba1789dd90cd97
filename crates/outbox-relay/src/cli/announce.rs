//! Tells the operator, on standard error, how a command was understood.

use super::out;
use super::selection::FilterArgs;
use crate::config::ResolvedConfig;
use crate::operate::format::timestamp;

/// Prints the database that the command is about to change.
pub(super) fn database(settings: &ResolvedConfig) {
    out::note(format_args!("Database: {}", settings.store.url));
}

/// Prints the time range that `--since` and `--until` select, if either is set.
pub(super) fn time_range(events: &FilterArgs) {
    let [since, until] =
        [&events.since, &events.until].map(|time| time.as_ref().map(|time| timestamp(time.at)));
    if since.is_some() || until.is_some() {
        let (since, until) = (since.as_deref().unwrap_or("the beginning"), until.as_deref().unwrap_or("now"));
        out::note(format_args!("Time range: from {since} until {until}"));
    }
}
