//! Defines the options of the commands that change events and queues.

use clap::{Arg, ArgGroup, Args, Subcommand};
use outbox_admin::actions::bulk;
use outbox_admin::input::filter;
use outbox_admin::input::status::{self, Status};
use outbox_store::Phase;
use uuid::Uuid;

use crate::cli::shared::out::Format;
use crate::cli::shared::selection::{self, FILTER_HEADING, FilterArgs, QueueName};

/// Commands that change events require at least one of these options, to avoid changing every event by
/// accident.
const SELECTORS: [&str; 12] = [
    "operands",
    "ids",
    "queue",
    "event_type",
    "key",
    "endpoint",
    "tenant",
    "error",
    "group",
    "since",
    "until",
    "all",
];

/// The id of the group of [`SELECTORS`].
pub(crate) const SELECTOR_GROUP: &str = "which";

/// Options of the commands that change events.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new(SELECTOR_GROUP).required(true).multiple(true).args(SELECTORS)))]
pub(crate) struct ChangeArgs {
    /// The same as --id
    #[arg(value_name = "ID", value_parser = selection::id)]
    operands: Vec<Uuid>,

    #[command(flatten)]
    events: FilterArgs,

    /// Select all events and jobs
    #[arg(long, conflicts_with_all = &SELECTORS[..SELECTORS.len() - 1], help_heading = FILTER_HEADING)]
    pub(crate) all: bool,

    /// Count the matches without changing them
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Skip confirmation (implied when not on a terminal)
    #[arg(long, short)]
    pub(crate) yes: bool,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

impl ChangeArgs {
    pub(crate) fn filters(&self) -> FilterArgs {
        let mut filters = self.events.clone();
        filters.ids.extend(&self.operands);
        filters
    }
}

/// Options of the commands that change unfinished events, which can also select them by their state.
#[derive(Debug, Args)]
pub(crate) struct UnfinishedArgs {
    /// Match this state: ready, delayed, retrying, snoozed or running
    #[arg(long, value_name = "STATE", value_parser = unfinished_status, help_heading = FILTER_HEADING,
        group = SELECTOR_GROUP, conflicts_with = "all")]
    pub(crate) status: Option<Status>,

    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

impl UnfinishedArgs {
    pub(crate) fn phase(&self) -> Option<Phase> {
        match self.status? {
            Status::Phase(phase) => Some(phase),
            Status::State(_) | Status::Cancelled => None,
        }
    }
}

fn unfinished_status(text: &str) -> Result<Status, &'static str> {
    status::phase(text).map(Status::Phase)
}

/// Adapts `--status` to `outbox retry`.
pub(crate) fn retry_status(status: Arg) -> Arg {
    status.value_parser(status::retryable).help("Match only this state: failed, retrying or snoozed")
}

#[derive(Debug, Args)]
pub(crate) struct CancelArgs {
    #[command(flatten)]
    pub(crate) unfinished: UnfinishedArgs,

    /// Also cancel running jobs. Their workers stop them at the next heartbeat
    #[arg(long)]
    pub(crate) running: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ReplayArgs {
    #[command(flatten)]
    pub(crate) change: ChangeArgs,

    /// Maximum number of events to queue per second
    #[arg(long, value_name = "N", value_parser = rate)]
    pub(crate) rate: Option<f64>,

    /// Enqueue copies with new ids, so that consumers do not treat them as duplicates
    #[arg(long)]
    pub(crate) new_ids: bool,
}

fn rate(text: &str) -> Result<f64, &'static str> {
    bulk::parse_rate(text.trim_end_matches("/s"))
}

#[derive(Debug, Args)]
pub(crate) struct MoveArgs {
    #[command(flatten)]
    pub(crate) unfinished: UnfinishedArgs,

    /// The target queue
    #[arg(long, value_name = "NAME")]
    pub(crate) to: String,

    #[command(flatten)]
    pub(crate) order: OrderArgs,
}

#[derive(Debug, Args)]
pub(crate) struct OrderArgs {
    /// Continue even if that changes the order in which a key's events are delivered
    #[arg(long)]
    pub(crate) allow_reordering: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ActionsArgs {
    #[command(subcommand)]
    pub(crate) command: Option<ActionsCommand>,

    /// Maximum number of actions to show
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub(crate) limit: u32,

    /// Output format
    #[arg(long, global = true, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ActionsCommand {
    /// Undo a discard, cancel or move, and stop it first if it is still running
    Undo {
        /// The action's id, as shown by `outbox actions`
        #[arg(value_name = "ID")]
        no: i64,

        #[command(flatten)]
        order: OrderArgs,
    },
    /// Finish an action that was interrupted or has failed
    Resume {
        /// The action's id, as shown by `outbox actions`
        #[arg(value_name = "ID")]
        no: i64,

        #[command(flatten)]
        order: OrderArgs,
    },
    /// Stop an unfinished action permanently, and keep the changes that it has made
    Abort {
        /// The action's id, as shown by `outbox actions`
        #[arg(value_name = "ID")]
        no: i64,

        #[command(flatten)]
        order: OrderArgs,
    },
}

#[derive(Debug, Args)]
#[command(mut_arg("operand", |operand| operand.required_unless_present("queue")))]
pub(crate) struct QueueArgs {
    #[command(flatten)]
    queue: QueueName,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

impl QueueArgs {
    pub(crate) fn queue(&self) -> &str {
        self.queue.get().expect("clap requires the queue")
    }
}

#[derive(Debug, Args)]
#[command(mut_arg("operand", |operand| operand.required_unless_present_any(["queue", "tenant"])))]
pub(crate) struct ForgetArgs {
    #[command(flatten)]
    pub(crate) queue: QueueName,

    /// Remove this tenant of a source instead of a queue
    #[arg(long, value_name = "NAME", value_parser = filter::tenant, conflicts_with_all = ["operand", "queue"])]
    pub(crate) tenant: Option<String>,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}
