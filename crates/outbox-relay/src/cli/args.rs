//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use outbox_store::EventState;
use uuid::Uuid;

use super::out::Format;
use super::selection::{self, ChangeArgs, FilterArgs};
use crate::command::decode_arguments;
use crate::logging::LogFormat;
use crate::operate::filter;

/// Delivers what an application commits to its outbox table: at least once, in order per aggregate.
#[derive(Debug, Parser)]
#[command(
    name = "outbox",
    version,
    max_term_width = 100,
    after_help = "\
Try it:
  outbox dev                     a relay with a demonstration, in one command

Set it up:
  outbox migrate up              create the tables (or print them: outbox migrate sql)
  outbox check                   is everything as it must be?
  outbox run                     deliver

Operate it:
  outbox why                     what keeps events from going out, and what to do
  outbox failed groups           what failed, by cause

Settings come from outbox.toml, then OUTBOX_* variables (OUTBOX_STORE__URL is store.url), then --set.
Exit codes: 0 done, 1 failed, 2 wrong usage, 78 wrong configuration."
)]
pub(super) struct Cli {
    /// The configuration file [default: ./outbox.toml, then /etc/outbox/outbox.toml, then none]
    #[arg(long, global = true, env = "OUTBOX_CONFIG", value_name = "PATH", hide_env = true)]
    pub(super) config: Option<PathBuf>,

    /// Sets one key over file and environment: --set queues.default.batch=100
    #[arg(long, global = true, value_name = "KEY=VALUE")]
    pub(super) set: Vec<String>,

    /// How log lines look; they go to standard error, and RUST_LOG sets the level
    #[arg(
        long,
        global = true,
        env = "OUTBOX_LOG",
        value_name = "FORMAT",
        default_value = "human",
        hide_env = true
    )]
    pub(super) log: LogFormat,

    /// Decode %XX in all arguments, for values with control characters: --queue a%0Ab
    // Declared for the help only: `decode_arguments` applies it before parsing.
    #[arg(long = "percent-encoded", global = true)]
    _percent_encoded: bool,

    #[command(subcommand)]
    pub(super) command: Command,
}

impl Cli {
    /// Parses the process's command line; ends the process when it cannot be understood.
    pub(super) fn from_environment() -> Self {
        // Compose files pass variables that are empty, which is no value.
        let is_empty = |variable: &str| std::env::var_os(variable).is_some_and(|value| value.is_empty());
        let flags = [("config", "OUTBOX_CONFIG"), ("log", "OUTBOX_LOG")];
        let ignored = flags.into_iter().filter(|(_, variable)| is_empty(variable));
        let command = ignored.fold(Self::command(), |command, (flag, _)| {
            command.mut_arg(flag, |flag| flag.env(None::<&'static str>))
        });
        Self::from_arg_matches(&command.get_matches_from(decode_arguments(std::env::args_os())))
            .unwrap_or_else(|error| error.exit())
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Show the relay at work, with events of its own, in one command
    Dev(DevArgs),
    /// Deliver until stopped
    #[command(after_help = "\
Waits for a database that refuses connections. A sink that is down never stops the start.
SIGTERM, SIGINT and SIGHUP end it within relay.shutdown_grace; a second signal at once.

Example:
  outbox run --config /etc/outbox/outbox.toml --log json")]
    Run(RunArgs),
    /// Create or look at the outbox tables
    #[command(subcommand)]
    Migrate(MigrateCommand),
    /// Insert one event and print its id
    #[command(after_help = "\
Examples:
  outbox enqueue --aggregate-type Order --aggregate-id 101 --event-type OrderCreated --payload '{\"total\": 42}'
  outbox enqueue --aggregate-type Order --aggregate-id 101 --payload @event.json --header tenant=acme --delay 5m
  outbox enqueue --aggregate-type Invoice --aggregate-id 7 --key invoice:7:send-email    (once, however often it is run)
  outbox enqueue --aggregate-type Order --aggregate-id 101                               (a tombstone: no payload)")]
    Enqueue(EnqueueArgs),
    /// Look for everything that is wrong: configuration, database, sinks, stuck rows
    #[command(after_help = "Exits 1 when something is wrong.")]
    Check {
        /// How to print the findings
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Show how every queue stands
    Status {
        /// How to print the queues
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,

        /// Show it anew every 2 seconds
        #[arg(long)]
        watch: bool,
    },
    /// Say what keeps events from going out, and what to do
    #[command(after_help = "\
Examples:
  outbox why                                            everything that is wrong, the worst first
  outbox why orders                                     one queue
  outbox why 0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90       one event")]
    Why {
        /// A queue's name or an event's id
        #[arg(value_name = "QUEUE|ID")]
        what: Option<String>,

        /// How to print the reasons
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Show who is delivering
    Relays {
        /// How to print the relays
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Serve a page for operators: the same questions and changes, in a browser
    #[command(after_help = "\
`console.listen` serves it from `outbox run` too. Another address than this machine's needs `console.token_file`.

Example:
  outbox console --actions")]
    Console(ConsoleArgs),
    /// Find events, the latest first
    #[command(after_help = "\
Examples:
  outbox list --key Order/101
  outbox list --queue webhooks --status failed --since yesterday")]
    List(ListArgs),
    /// Show one event's whole story
    Show(ShowArgs),
    /// Recover expired claims and apply retention, once, for the configured queues
    Sweep {
        /// How to print what was done
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// List, retry or discard events that could not be delivered
    #[command(subcommand)]
    Failed(FailedCommand),
    /// Send delivered events again, oldest first
    #[command(after_help = "\
Consumers that deduplicate by id ignore an event that comes again: --new-ids makes new ones of them. What was sent again counts as
delivered at that time.

Example:
  outbox replay --queue orders --since \"2026-12-15 14:00\" --until \"2026-12-15 15:00\"")]
    Replay(ReplayArgs),
    /// Take back events that have not gone out yet; their keys go on
    #[command(after_help = "\
Example:
  outbox cancel --type OrderCreated --since 14:00")]
    Cancel(ChangeArgs),
    /// Put events that wait or FAILED into another queue, in order
    #[command(after_help = "\
Example:
  outbox move --queue ordres --to orders")]
    Move(MoveArgs),
    /// Show what was done by hand, or take it back
    Actions(ActionsArgs),
    /// Stop delivering a queue, on every relay, until it is resumed
    Pause {
        /// The queue's name
        queue: String,
    },
    /// Deliver a paused queue again
    Resume {
        /// The queue's name
        queue: String,
    },
    /// Forget a queue that nobody uses and that has no events
    Forget {
        /// The queue's name
        queue: String,
    },
    /// Look at the configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print a script that completes commands in a shell
    #[command(after_help = "\
Examples:
  outbox completions bash > /etc/bash_completion.d/outbox
  outbox completions zsh > \"${fpath[1]}/_outbox\"
  outbox completions fish > ~/.config/fish/completions/outbox.fish")]
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Print the manual page: outbox man | man -l -
    Man,
}

impl Command {
    /// How the command was asked to print.
    pub(super) fn format(&self) -> Format {
        match self {
            Self::Check { format }
            | Self::Status { format, .. }
            | Self::Why { format, .. }
            | Self::Relays { format }
            | Self::Sweep { format }
            | Self::Migrate(MigrateCommand::Status { format })
            | Self::Config(ConfigCommand::Show { format }) => *format,
            Self::List(args) => args.format,
            Self::Show(args) => args.format,
            Self::Actions(args) => args.format,
            Self::Replay(ReplayArgs { change, .. })
            | Self::Move(MoveArgs { change, .. })
            | Self::Cancel(change) => change.format,
            Self::Failed(command) => match command {
                FailedCommand::List { format, .. } | FailedCommand::Groups { format, .. } => *format,
                FailedCommand::Retry(args) | FailedCommand::Discard(args) | FailedCommand::Restore(args) => {
                    args.format
                }
            },
            _ => Format::Table,
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct ConsoleArgs {
    /// Where to serve it [default: console.listen, or 127.0.0.1:9465]
    #[arg(long, value_name = "ADDRESS")]
    pub(super) listen: Option<String>,

    /// With buttons that change events, as console.actions = true
    #[arg(long)]
    pub(super) actions: bool,
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    pub(super) events: FilterArgs,

    /// In this state: waiting, in-flight, delivered, failed or discarded; may be repeated
    #[arg(long = "status", value_name = "STATE", value_parser = filter::state)]
    pub(super) states: Vec<EventState>,

    /// Show at most this many
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub(super) limit: u32,

    /// How to print them
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(super) format: Format,
}

#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    /// The event's id
    #[arg(value_parser = selection::id)]
    pub(super) id: Uuid,

    /// What it carries too
    #[arg(long)]
    pub(super) payload: bool,

    /// How to print it
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(super) format: Format,
}

#[derive(Debug, Args)]
pub(super) struct ReplayArgs {
    #[command(flatten)]
    pub(super) change: ChangeArgs,

    /// At most this many a second
    #[arg(long, value_name = "N", value_parser = rate)]
    pub(super) rate: Option<f64>,

    /// As new events, with ids of their own
    #[arg(long)]
    pub(super) new_ids: bool,
}

fn rate(text: &str) -> Result<f64, &'static str> {
    let text = text.trim_end_matches("/s");
    text.parse()
        .ok()
        .filter(|rate: &f64| rate.is_finite() && *rate >= 0.01)
        .ok_or("write a number of events, such as 50")
}

#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    #[command(flatten)]
    pub(super) change: ChangeArgs,

    /// The queue to put them into
    #[arg(long, value_name = "NAME")]
    pub(super) to: String,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct ActionsArgs {
    #[command(subcommand)]
    pub(super) command: Option<ActionsCommand>,

    /// Show at most this many
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub(super) limit: u32,

    /// How to print them
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(super) format: Format,
}

#[derive(Debug, Subcommand)]
pub(super) enum ActionsCommand {
    /// Take a discard, a cancel or a move back
    Undo {
        /// The action's number
        no: i64,
    },
}

#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// Deliver what is due and what is in flight, then exit: 0, or 1 when a sink that is down holds back due rows
    #[arg(long)]
    pub(super) once: bool,
}

#[derive(Debug, Args)]
pub(super) struct DevArgs {
    /// The SQLite file to use, kept afterwards [default: a temporary one]
    #[arg(long, value_name = "PATH")]
    pub(super) file: Option<PathBuf>,

    /// Stop after this many deliveries
    #[arg(long, value_name = "N")]
    pub(super) count: Option<u64>,
}

#[derive(Debug, Subcommand)]
pub(super) enum MigrateCommand {
    /// Apply the migrations that are missing
    Up,
    /// Show how the database's schema stands to this binary
    Status {
        /// How to print it
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Print the migrations, for a migration tool of your own; needs no database
    #[command(
        after_help = "The engine is that of store.url, and so is the schema.\n\nExamples:\n  outbox migrate sql --set store.url=postgres:///app > V7__outbox.sql\n  outbox migrate sql --after 8 > V12__outbox.sql     (an upgrade; `outbox migrate status` shows what is applied)"
    )]
    Sql {
        /// Only what is newer than this migration, for a database that has the others
        #[arg(long, value_name = "VERSION", default_value_t = 0, hide_default_value = true, value_parser = clap::value_parser!(i64).range(0..))]
        after: i64,

        /// Without begin and commit, for a tool that runs it in a transaction of its own. A SQLite file must then be put into
        /// WAL mode separately: PRAGMA journal_mode = WAL
        #[arg(long)]
        no_transaction: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct EnqueueArgs {
    /// The queue that delivers it
    #[arg(long, value_name = "NAME", default_value = "default")]
    pub(super) queue: String,

    /// First half of the ordering key
    #[arg(long, value_name = "TYPE")]
    pub(super) aggregate_type: String,

    /// Second half of the ordering key
    #[arg(long, value_name = "ID")]
    pub(super) aggregate_id: String,

    /// What happened
    #[arg(long, value_name = "TYPE")]
    pub(super) event_type: Option<String>,

    /// JSON text, @FILE, or - for standard input; without it the event is a tombstone
    #[arg(long, value_name = "JSON|@FILE|-")]
    pub(super) payload: Option<String>,

    /// The payload's media type; one that is not JSON sends the payload as bytes
    #[arg(long, value_name = "TYPE")]
    pub(super) content_type: Option<String>,

    /// A header that travels with the event; may be repeated
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = header)]
    pub(super) headers: Vec<(String, String)>,

    /// Where it goes, instead of where the queue's template says
    #[arg(long, value_name = "DESTINATION")]
    pub(super) destination: Option<String>,

    /// Deliver it after this time: 30s, 5m, 2h
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(super) delay: Option<Duration>,

    /// Idempotency key: the same key in the same queue is inserted once
    #[arg(long, value_name = "KEY")]
    pub(super) key: Option<String>,

    /// Retries before it is FAILED, instead of the queue's setting
    #[arg(long, value_name = "N")]
    pub(super) max_retries: Option<u32>,

    /// Higher goes first, in queues with ordering = "none"
    #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true)]
    pub(super) priority: i16,
}

fn header(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("write NAME=VALUE"),
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum FailedCommand {
    /// Show failed events, newest first
    List {
        /// Only of this queue
        #[arg(long, value_name = "NAME")]
        queue: Option<String>,

        /// Show at most this many
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u32,

        /// How to print them
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Deliver dead letters again, with both counts at 0
    #[command(after_help = "\
Examples:
  outbox failed retry --id 0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90
  outbox failed retry --queue default
  outbox failed retry --type OrderShipped --error 422 --since yesterday")]
    Retry(ChangeArgs),
    /// Discard dead letters for good; what waited behind them goes on
    #[command(after_help = "\
Example:
  outbox failed discard --id 0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90")]
    Discard(ChangeArgs),
    /// Take back that events were discarded or cancelled
    Restore(ChangeArgs),
    /// Show what failed, by error and event type
    Groups {
        #[command(flatten)]
        events: FilterArgs,

        /// How to print them
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// Show every setting in effect and who set it; secrets are hidden
    Show {
        /// How to print them
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
