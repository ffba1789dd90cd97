//! Tells the operator, on standard error, how a command was understood.

use outbox_admin::format::timestamp;
use outbox_admin::input::typed_time::TypedTime;
use time::{OffsetDateTime, UtcOffset};

use super::failure::UsageError;
use super::out;
use super::selection::FilterArgs;
use crate::config::{ResolvedConfig, ResolvedStore};

/// Prints the database that the command is about to change.
pub(crate) fn database(settings: &ResolvedConfig) {
    let ResolvedStore { url, database, .. } = &settings.store;
    let location = database.location(url.expose()).unwrap_or_else(|| url.to_string());
    out::single_line_note(format_args!("Database: {location}"));
}

/// Like [`time_range`], for a command that changes events. It must not guess which time was meant.
pub(crate) fn change(events: &FilterArgs) -> Result<(), UsageError> {
    for (flag, time) in typed_times(events) {
        if let Some(problem) = time.ambiguity(local_offset(time.at)) {
            return Err(UsageError(format!("{flag} {:?} {problem}", time.text)));
        }
    }
    time_range(events);
    Ok(())
}

fn typed_times(events: &FilterArgs) -> impl Iterator<Item = (&str, &TypedTime)> {
    let flags = [("--since", &events.since), ("--until", &events.until)];
    flags.into_iter().filter_map(|(flag, time)| Some((flag, time.as_ref()?)))
}

/// Prints the time range that `--since` and `--until` select, if either is set. Also warns about filters that
/// may not mean what the operator intended.
fn time_range(events: &FilterArgs) {
    if events.event_type.as_deref() == Some("") {
        out::warning(
            "--type is empty, so it matches the events that have no type. Is a shell variable unset?",
        );
    }
    let [since, until] =
        [&events.since, &events.until].map(|time| Some(time.as_ref()?.at.to_offset(UtcOffset::UTC)));
    if since.is_some_and(|since| since > OffsetDateTime::now_utc()) {
        out::warning(
            "--since is in the future. Events are matched by when they were enqueued, delivered or failed.",
        );
    }
    match [since, until].map(|time| time.map(timestamp)) {
        [Some(since), Some(until)] => out::note(format_args!("Time range: from {since} until {until}")),
        [Some(since), None] => out::note(format_args!("Time range: from {since} until now")),
        [None, Some(until)] => out::note(format_args!("Time range: from the beginning until {until}")),
        [None, None] => {}
    }
}

/// Like [`time_range`], for a command that only reads events. An empty range is not an error there.
pub(crate) fn search(events: &FilterArgs) {
    for (flag, time) in typed_times(events) {
        for warning in time.warnings(local_offset(time.at)) {
            out::warning(format_args!("{flag} {:?} {warning}", time.text));
        }
    }
    time_range(events);
    if events.since.as_ref().zip(events.until.as_ref()).is_some_and(|(since, until)| since.at >= until.at) {
        out::warning(
            "the time range is empty, because --since is not earlier than --until. A date means the start of that \
             day, so pass the following day to --until to include a whole day.",
        );
    }
}

/// Returns the offset of the local time zone at the given time. The standard library has no time zones, and
/// SQLite gets the offset from the C library, which honours `TZ`.
fn local_offset(at: OffsetDateTime) -> Option<UtcOffset> {
    let sqlite = rusqlite::Connection::open_in_memory().ok()?;
    let query = "SELECT unixepoch(?1, 'unixepoch', 'localtime') - ?1";
    UtcOffset::from_whole_seconds(sqlite.query_row(query, [at.unix_timestamp()], |row| row.get(0)).ok()?).ok()
}
