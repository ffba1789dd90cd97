//! Defines the filter and confirmation options that several commands share.

use std::collections::HashSet;
use std::convert::Infallible;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use outbox_admin::command_line::CommandLine;
use outbox_admin::input::filter;
use outbox_admin::input::typed_time::TypedTime;
use outbox_admin::status::groups;
use outbox_store::{EventFilter, EventState};
use uuid::Uuid;

pub(crate) const FILTER_HEADING: &str = "Filters";

/// Parses an event id, ignoring surrounding whitespace from copy and paste.
pub(crate) fn id(text: &str) -> Result<Uuid, uuid::Error> {
    text.trim().parse()
}

/// Removes the whitespace around an event id. Other text is unchanged, because a queue name can contain spaces.
pub(crate) fn queue_or_id(text: &str) -> Result<String, Infallible> {
    Ok(if id(text).is_ok() { text.trim() } else { text }.to_owned())
}

/// A queue that can be given either as an operand or with `--queue`.
#[derive(Debug, Args)]
pub(crate) struct QueueName {
    /// The queue's name
    #[arg(value_name = "QUEUE")]
    operand: Option<String>,

    /// The same as QUEUE
    #[arg(long, value_name = "NAME", conflicts_with = "operand")]
    queue: Option<String>,
}

impl QueueName {
    pub(crate) fn get(&self) -> Option<&str> {
        self.operand.as_deref().or(self.queue.as_deref())
    }
}

/// The filters of a command that lists events.
#[derive(Debug, Args)]
pub(crate) struct SearchArgs {
    /// The same as --queue
    #[arg(value_name = "QUEUE", conflicts_with = "queue")]
    operand: Option<String>,

    #[command(flatten)]
    events: FilterArgs,
}

impl SearchArgs {
    pub(crate) fn filters(&self) -> FilterArgs {
        FilterArgs {
            queue: self.operand.clone().or_else(|| self.events.queue.clone()),
            ..self.events.clone()
        }
    }
}

/// Options that select events. An event must match all of them.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct FilterArgs {
    /// Match this event or job id (repeatable)
    #[arg(long = "id", value_name = "ID", value_parser = id, help_heading = FILTER_HEADING)]
    pub(crate) ids: Vec<Uuid>,

    /// Match this queue
    #[arg(long, value_name = "NAME", help_heading = FILTER_HEADING)]
    pub(crate) queue: Option<String>,

    /// Match this event or job type
    #[arg(long = "type", value_name = "TYPE", help_heading = FILTER_HEADING)]
    pub(crate) event_type: Option<String>,

    /// Match this ordering key (aggregate type and id), such as Order/101. If the type contains a slash and the key is
    /// ambiguous, write that slash as \/
    #[arg(long, value_name = "TYPE/ID", value_parser = filter::key, help_heading = FILTER_HEADING)]
    key: Option<(String, String)>,

    /// Match the deliveries to this customer endpoint. For only one of its keys, use --key endpoint:ID/TYPE/ID instead
    #[arg(long, value_name = "ID", value_parser = filter::endpoint, conflicts_with = "key")]
    #[arg(help_heading = FILTER_HEADING)]
    pub(crate) endpoint: Option<String>,

    /// Match the events and jobs from this tenant of a source, with their copies and deliveries
    #[arg(long, value_name = "NAME", value_parser = filter::tenant, help_heading = FILTER_HEADING)]
    pub(crate) tenant: Option<String>,

    /// Match events whose last error contains this text, ignoring case
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    #[arg(help_heading = FILTER_HEADING)]
    error: Option<String>,

    /// Match the dead letters or retries in this error group, as shown by `outbox failed groups` or `outbox backlog`
    #[arg(long, value_name = "GROUP", value_parser = groups::parse_id, help_heading = FILTER_HEADING)]
    pub(crate) group: Option<String>,

    /// Match events at or after this time, such as 2h (two hours ago), 14:00, yesterday or "2026-12-24 14:00+01".
    /// In a search, a time without a zone is UTC, and a time of day that is still in the future means that time
    /// yesterday. A change rejects the latter, and needs a zone unless yours is UTC. An event's time is when it was delivered or failed. For a waiting event, it is when the event was enqueued
    #[arg(long, value_name = "TIME", value_parser = TypedTime::parse, allow_hyphen_values = true)]
    #[arg(help_heading = FILTER_HEADING)]
    pub(crate) since: Option<TypedTime>,

    /// Match events before this time
    #[arg(long, value_name = "TIME", value_parser = TypedTime::parse, allow_hyphen_values = true)]
    #[arg(help_heading = FILTER_HEADING)]
    pub(crate) until: Option<TypedTime>,
}

impl FilterArgs {
    pub(crate) fn filter(&self, states: Vec<EventState>) -> EventFilter {
        let mut filter = EventFilter::default();
        let mut seen = HashSet::new();
        filter.ids.extend(self.ids.iter().filter(|id| seen.insert(**id)));
        filter.queue.clone_from(&self.queue);
        filter.event_type.clone_from(&self.event_type);
        filter.key.clone_from(&self.key);
        filter.endpoint.clone_from(&self.endpoint);
        filter.tenant.clone_from(&self.tenant);
        filter.error.clone_from(&self.error);
        filter.since = self.since.as_ref().map(|time| time.at);
        filter.until = self.until.as_ref().map(|time| time.at);
        filter.states = states;
        filter
    }

    /// Adds the options to `command`, with times as they were typed. The result is the same whenever the same command is
    /// run, even if its times are relative.
    pub(crate) fn as_typed(&self, command: CommandLine) -> CommandLine {
        let mut filter = self.filter(Vec::new());
        (filter.since, filter.until) = (None, None);
        command
            .filter(&filter, self.group.as_deref())
            .options("since", self.since.as_ref().map(|time| &time.text))
            .options("until", self.until.as_ref().map(|time| &time.text))
    }
}
