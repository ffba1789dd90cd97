//! Defines the options of the commands that change events and queues.

use clap::{ArgGroup, Args, Subcommand};
use outbox_admin::actions::bulk;
use outbox_admin::input::status;
use outbox_store::Phase;

use super::out::Format;
use super::selection::{FILTER_HEADING, FilterArgs};

/// Commands that change events require at least one of these options, to avoid changing every event by
/// accident.
const SELECTORS: [&str; 11] =
    ["ids", "queue", "event_type", "key", "endpoint", "error", "group", "since", "until", "phase", "all"];

/// Options of the commands that change events.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).multiple(true).args(SELECTORS)))]
pub(super) struct ChangeArgs {
    #[command(flatten)]
    pub(super) events: FilterArgs,

    /// Match unfinished events in this state: ready, delayed, retrying, snoozed or running
    #[arg(long = "status", value_name = "STATE", value_parser = status::phase, help_heading = FILTER_HEADING)]
    pub(super) phase: Option<Phase>,

    /// Select all events
    #[arg(long, conflicts_with_all = &SELECTORS[..10], help_heading = FILTER_HEADING)]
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

#[derive(Debug, Args)]
pub(super) struct CancelArgs {
    #[command(flatten)]
    pub(super) change: ChangeArgs,

    /// Also cancel running jobs. Their workers stop them at the next heartbeat
    #[arg(long)]
    pub(super) running: bool,
}

#[derive(Debug, Args)]
pub(super) struct ReplayArgs {
    #[command(flatten)]
    pub(super) change: ChangeArgs,

    /// Maximum number of events to queue per second
    #[arg(long, value_name = "N", value_parser = rate)]
    pub(super) rate: Option<f64>,

    /// Enqueue copies with new ids, so that consumers do not treat them as duplicates
    #[arg(long)]
    pub(super) new_ids: bool,
}

fn rate(text: &str) -> Result<f64, &'static str> {
    bulk::parse_rate(text.trim_end_matches("/s"))
}

#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    #[command(flatten)]
    pub(super) change: ChangeArgs,

    /// The target queue
    #[arg(long, value_name = "NAME")]
    pub(super) to: String,
}

#[derive(Debug, Args)]
pub(super) struct ActionsArgs {
    #[command(subcommand)]
    pub(super) command: Option<ActionsCommand>,

    /// Maximum number of actions to show
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub(super) limit: u32,

    /// Output format
    #[arg(long, global = true, value_name = "FORMAT", default_value = "table")]
    pub(super) format: Format,
}

#[derive(Debug, Subcommand)]
pub(super) enum ActionsCommand {
    /// Undo a discard, cancel or move, and stop it first if it is still running
    Undo {
        /// The action's id, as shown by `outbox actions`
        #[arg(value_name = "ID")]
        no: i64,
    },
    /// Finish an action that was interrupted or has failed
    Resume {
        /// The action's id, as shown by `outbox actions`
        #[arg(value_name = "ID")]
        no: i64,
    },
    /// Stop an unfinished action permanently, and keep the changes that it has made
    Abort {
        /// The action's id, as shown by `outbox actions`
        #[arg(value_name = "ID")]
        no: i64,
    },
}

#[derive(Debug, Args)]
pub(super) struct QueueArgs {
    /// The queue's name
    pub(super) queue: String,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(super) format: Format,
}
