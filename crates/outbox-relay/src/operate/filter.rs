//! Parses event filters from user input, and formats them as command-line options.

use outbox_store::{CANCELLED, EventFilter, EventState, StoredEvent};
use time::format_description::BorrowedFormatItem;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;
use time::{Date, OffsetDateTime, PrimitiveDateTime, Time};

use crate::command::CommandLine;

/// The format of a plain date, which is interpreted as midnight UTC.
const DATE: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]");
const DATE_TIME: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day][first [T][ ]][hour]:[minute][optional [:[second]]]");
const CLOCK: &[BorrowedFormatItem<'_>] =
    format_description!("[hour padding:none]:[minute][optional [:[second]]]");

/// Parses a time such as `2026-12-24T14:00:00Z`, `2026-12-24 14:00`, `today`, `yesterday` or `2h` (two hours
/// ago). A time of day such as `14:00` means its most recent occurrence.
pub(crate) fn time(text: &str) -> Result<OffsetDateTime, String> {
    time_at(text.trim(), OffsetDateTime::now_utc())
}

fn time_at(text: &str, now: OffsetDateTime) -> Result<OffsetDateTime, String> {
    let midnight = now.replace_time(Time::MIDNIGHT);
    match text {
        "now" => return Ok(now),
        "today" => return Ok(midnight),
        "yesterday" => return Ok(midnight - time::Duration::DAY),
        _ => {}
    }
    if let Ok(time) = OffsetDateTime::parse(text, &Rfc3339) {
        return Ok(time);
    }
    if let Ok(time) = PrimitiveDateTime::parse(text.trim_end_matches('Z'), DATE_TIME) {
        return Ok(time.assume_utc());
    }
    if let Ok(date) = Date::parse(text, DATE) {
        return Ok(date.midnight().assume_utc());
    }
    if let Ok(clock) = Time::parse(text, CLOCK) {
        let today = now.replace_time(clock);
        return Ok(if today > now { today - time::Duration::DAY } else { today });
    }
    match humantime::parse_duration(text.strip_suffix(" ago").unwrap_or(text)) {
        Ok(ago) => now
            .checked_sub(ago.try_into().unwrap_or(time::Duration::MAX))
            .ok_or_else(|| "the time is too far in the past".to_owned()),
        Err(_) => {
            Err("expected a UTC time such as \"2026-12-24 14:00\", 14:00 or yesterday, or an age such as 2h"
                .to_owned())
        }
    }
}

/// Parses an ordering key such as `Order/101`. The first slash separates the aggregate type from the id.
pub(crate) fn key(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('/') {
        Some((kind, id)) => Ok((kind.to_owned(), id.to_owned())),
        None => Err("expected TYPE/ID, such as Order/101"),
    }
}

/// Returns the name of a state as `--status` accepts it.
pub(crate) fn state_name(state: EventState) -> &'static str {
    match state {
        EventState::Waiting => "waiting",
        EventState::InFlight => "in-flight",
        EventState::Delivered => "delivered",
        EventState::Failed => "failed",
        _ => "discarded",
    }
}

/// Returns the state to display for an event. Unlike [`state_name`], this returns `cancelled` rather than
/// `discarded` for a cancelled event.
pub(crate) fn state_label(event: &StoredEvent) -> &'static str {
    match event.state {
        EventState::Discarded if event.receipt.as_deref() == Some(CANCELLED) => "cancelled",
        state => state_name(state),
    }
}

/// Parses a state name. Values of the `status` column, such as `PENDING`, are accepted too.
pub(crate) fn state(text: &str) -> Result<EventState, String> {
    let word = text.to_lowercase();
    let found = EventState::ALL.into_iter().find(|state| {
        state_name(*state) == word
            || *state != EventState::Discarded && state.status().eq_ignore_ascii_case(&word)
    });
    found.ok_or_else(|| {
        "expected waiting, in-flight, delivered, failed or discarded (which includes cancelled)".to_owned()
    })
}

impl CommandLine {
    /// Adds `filter` as command-line options. `--status` is omitted, because most commands already imply
    /// which event states they apply to.
    pub(crate) fn filter(self, filter: &EventFilter, group: Option<&str>) -> Self {
        let exact = |time: OffsetDateTime| time.format(&Rfc3339).unwrap_or_else(|_| time.to_string());
        self.options("id", filter.ids.iter().map(ToString::to_string))
            .options("queue", &filter.queue)
            .options("type", &filter.event_type)
            .options("key", filter.key.as_ref().map(|(kind, id)| format!("{kind}/{id}")))
            .options("error", &filter.error)
            .options("group", group)
            .options("since", filter.since.map(exact))
            .options("until", filter.until.map(exact))
            .flag("expired", filter.expired)
            .options("attempts-left", filter.attempts_left.map(|count| count.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use time::macros::datetime;

    use super::*;

    #[test]
    fn absolute_and_relative_times_are_parsed() {
        let now = datetime!(2026-12-24 15:30:10 UTC);
        for (text, expected) in [
            ("2026-12-15T14:00:00Z", datetime!(2026-12-15 14:00 UTC)),
            ("2026-12-15T14:00:00+01:00", datetime!(2026-12-15 13:00 UTC)),
            ("2026-12-15 14:00", datetime!(2026-12-15 14:00 UTC)),
            ("2026-12-15T14:00:30", datetime!(2026-12-15 14:00:30 UTC)),
            ("2026-12-15", datetime!(2026-12-15 0:00 UTC)),
            ("14:05", datetime!(2026-12-24 14:05 UTC)),
            ("4:05", datetime!(2026-12-24 4:05 UTC)),
            ("22:00", datetime!(2026-12-23 22:00 UTC)),
            ("2026-12-15T14:00Z", datetime!(2026-12-15 14:00 UTC)),
            ("yesterday", datetime!(2026-12-23 0:00 UTC)),
            ("today", datetime!(2026-12-24 0:00 UTC)),
            ("30m", datetime!(2026-12-24 15:00:10 UTC)),
            ("2h ago", datetime!(2026-12-24 13:30:10 UTC)),
        ] {
            assert_eq!(time_at(text, now), Ok(expected), "{text}");
        }
        for text in ["", "soon", "25:00", "2026-13-01", "999999999999y"] {
            assert!(time_at(text, now).is_err(), "{text}");
        }
    }

    #[test]
    fn status_column_values_are_accepted_as_states() {
        assert_eq!(state("PENDING"), Ok(EventState::Waiting));
        assert_eq!(state("failed"), Ok(EventState::Failed));
        assert_eq!(state("discarded"), Ok(EventState::Discarded));
        assert!(state("gone").is_err());
    }

    #[test]
    fn a_filter_is_formatted_as_options() {
        let mut filter = EventFilter::default();
        assert_eq!(CommandLine::new("list").filter(&filter, None).recorded(), "");
        filter.queue = Some("my queue".to_owned());
        filter.key = Some(("Order".to_owned(), "1/2".to_owned()));
        filter.states = vec![EventState::Failed];
        assert_eq!(
            CommandLine::new("list").filter(&filter, None).recorded(),
            "--queue 'my queue' --key Order/1/2"
        );
    }
}
