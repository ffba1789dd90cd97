//! The flags by which events are meant, and by which something is done to them.

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use outbox_store::{EventFilter, EventState};
use time::OffsetDateTime;
use uuid::Uuid;

use super::out::Format;
use crate::operate::{filter, groups};

/// As it is pasted.
pub(super) fn id(text: &str) -> Result<Uuid, uuid::Error> {
    text.trim().parse()
}

/// Which events: those that fit all flags.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct FilterArgs {
    /// This event; may be repeated
    #[arg(long = "id", value_name = "ID", value_parser = id)]
    pub(super) ids: Vec<Uuid>,

    /// Of this queue
    #[arg(long, value_name = "NAME")]
    pub(super) queue: Option<String>,

    /// Of this event type
    #[arg(long = "type", value_name = "TYPE")]
    event_type: Option<String>,

    /// Of this aggregate: Order/101
    #[arg(long, value_name = "TYPE/ID", value_parser = filter::key)]
    key: Option<(String, String)>,

    /// With this text in their last error
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    error: Option<String>,

    /// Dead letters of exactly this error group, as shown by `outbox failed groups`
    #[arg(long, value_name = "GROUP", value_parser = groups::parse_id)]
    pub(super) group: Option<String>,

    /// Delivered, failed or, while they wait, written since then: 2h, 14:00, yesterday, "2026-12-24 14:00" (UTC)
    #[arg(long, value_name = "TIME", value_parser = filter::time)]
    since: Option<OffsetDateTime>,

    /// And before this time
    #[arg(long, value_name = "TIME", value_parser = filter::time)]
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

/// Nothing is done to events that nobody has named.
const SELECTORS: [&str; 9] = ["ids", "queue", "event_type", "key", "error", "group", "since", "until", "all"];

/// Which events, and how something is done to them.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).multiple(true).args(SELECTORS)))]
pub(super) struct ChangeArgs {
    #[command(flatten)]
    pub(super) events: FilterArgs,

    /// All there are
    #[arg(long, conflicts_with_all = &SELECTORS[..8])]
    pub(super) all: bool,

    /// Only count them
    #[arg(long)]
    pub(super) dry_run: bool,

    /// Do not ask; without a terminal nobody is asked
    #[arg(long, latency)]
    pub(super) yes: bool,

    /// How to print what was done
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(super) format: Format,
}
