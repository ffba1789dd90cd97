//! Defines the filter and confirmation options that several commands share.

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use outbox_store::{EventFilter, EventState};
use time::OffsetDateTime;
use uuid::Uuid;

use super::out::Format;
use crate::operate::{filter, groups};

pub(super) const FILTER_HEADING: &str = "Filters";

/// Parses an event id, ignoring surrounding whitespace from copy and paste.
pub(super) fn id(text: &str) -> Result<Uuid, uuid::Error> {
    text.trim().parse()
}

/// Options that select events. An event must match all of them.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct FilterArgs {
    /// Match this event id (repeatable)
    #[arg(long = "id", value_name = "ID", value_parser = id, help_heading = FILTER_HEADING)]
    pub(super) ids: Vec<Uuid>,

    /// Match this queue
    #[arg(long, value_name = "NAME", help_heading = FILTER_HEADING)]
    pub(super) queue: Option<String>,

    /// Match this event type
    #[arg(long = "type", value_name = "TYPE", help_heading = FILTER_HEADING)]
    event_type: Option<String>,

    /// Match this ordering key (aggregate type and id), such as Order/101
    #[arg(long, value_name = "TYPE/ID", value_parser = filter::key, help_heading = FILTER_HEADING)]
    key: Option<(String, String)>,

    /// Match events whose last error contains this text, ignoring case
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    #[arg(help_heading = FILTER_HEADING)]
    error: Option<String>,

    /// Match failed events in this error group, as shown by `outbox failed groups`
    #[arg(long, value_name = "GROUP", value_parser = groups::parse_id, help_heading = FILTER_HEADING)]
    pub(super) group: Option<String>,

    /// Match events at or after this time, such as 2h (two hours ago), 14:00, yesterday or "2026-12-24 14:00"
    /// (UTC). A time of day that is still in the future means that time yesterday. An event's time is when it
    /// was delivered or failed. For a waiting event, it is when the event was enqueued
    #[arg(long, value_name = "TIME", value_parser = filter::time, help_heading = FILTER_HEADING)]
    since: Option<OffsetDateTime>,

    /// Match events before this time
    #[arg(long, value_name = "TIME", value_parser = filter::time, help_heading = FILTER_HEADING)]
    until: Option<OffsetDateTime>,
}

impl FilterArgs {
    pub(super) fn filter(&self, states: Vec<EventState>) -> EventFilter {
        let mut filter = EventFilter::default();
        filter.ids.clone_from(&self.ids);
        filter.queue.clone_from(&self.queue);
        filter.event_type.clone_from(&self.event_type);
        filter.key.clone_from(&self.key);
        filter.error.clone_from(&self.error);
        (filter.since, filter.until) = (self.since, self.until);
        filter.states = states;
        filter
    }
}

/// Commands that change events require at least one of these options, to avoid changing every event by
/// accident.
const SELECTORS: [&str; 9] = ["ids", "queue", "event_type", "key", "error", "group", "since", "until", "all"];

/// Options of the commands that change events.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).multiple(true).args(SELECTORS)))]
pub(super) struct ChangeArgs {
    #[command(flatten)]
    pub(super) events: FilterArgs,

    /// Select all events
    #[arg(long, conflicts_with_all = &SELECTORS[..8], help_heading = FILTER_HEADING)]
    pub(super) all: bool,

    /// Count the matching events without changing them
    #[arg(long)]
    pub(super) dry_run: bool,

    /// Skip confirmation (implied when not on a terminal)
    #[arg(long, short)]
    pub(super) yes: bool,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(super) format: Format,
}
