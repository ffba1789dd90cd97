//! Defines the command line. The doc comments on commands and arguments are their `--help` text.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, CommandFactory, FromArgMatches, Parser, Subcommand};
use outbox_admin::command_line::decode_arguments;

use super::help;
use super::inspect::endpoint_list::EndpointsArgs;
use super::inspect::events::{ListArgs, ShowArgs};
use super::inspect::failed::FailedCommand;
use super::inspect::schedules::SchedulesArgs;
use super::repair::advance_seq::AdvanceSeqArgs;
use super::repair::change_args::{
    ActionsArgs, CancelArgs, ChangeArgs, ForgetArgs, MoveArgs, QueueArgs, ReplayArgs, UnfinishedArgs,
    retry_status,
};
use super::repair::limit::LimitArgs;
use super::run::console::ConsoleArgs;
use super::run::enqueue::EnqueueArgs;
use super::run::relay::RunArgs;
use super::run::work::WorkArgs;
use super::setup::adopt::AdoptArgs;
use super::setup::config_show::ConfigCommand;
use super::setup::dev::DevArgs;
use super::setup::init::InitArgs;
use super::setup::migrate::MigrateCommand;
use super::shared::out::Format;
use super::shared::selection::{self, QueueName};
use crate::logging::LogFormat;

const GLOBAL_HEADING: &str = "Global options";

/// Deliver events from a transactional outbox, and run background jobs from the same database
#[derive(Debug, Parser)]
#[command(
    name = "outbox",
    version = env!("VERSION_WITH_COMMIT"),
    max_term_width = 100,
    after_help = "\
Settings are read from outbox.toml. OUTBOX_* variables override the file (OUTBOX_STORE__URL sets
store.url), and --set overrides both.
Exit codes: 0 success, 1 failure, 2 usage error, 78 configuration error."
)]
pub(super) struct Cli {
    /// Configuration file [default: ./outbox.toml or /etc/outbox/outbox.toml, if present]
    #[arg(long, global = true, env = "OUTBOX_CONFIG", value_name = "PATH", hide_env = true)]
    #[arg(help_heading = GLOBAL_HEADING)]
    pub(super) config: Option<PathBuf>,

    /// Override a setting, such as queues.default.batch=100 (repeatable)
    #[arg(long, global = true, value_name = "KEY=VALUE", help_heading = GLOBAL_HEADING)]
    pub(super) set: Vec<String>,

    /// Format of the logs on standard error (RUST_LOG sets the level)
    #[arg(
        long,
        global = true,
        env = "OUTBOX_LOG",
        value_name = "FORMAT",
        default_value = "human",
        hide_env = true,
        help_heading = GLOBAL_HEADING
    )]
    pub(super) log: LogFormat,

    /// Decode %XX escapes in all arguments, so that you can pass control characters (--queue a%0Ab)
    // This field exists only to list the flag in `--help`. `decode_arguments` handles the flag before clap
    // runs.
    #[arg(long = "percent-encoded", global = true, help_heading = GLOBAL_HEADING)]
    _percent_encoded: bool,

    #[command(subcommand)]
    pub(super) command: Command,
}

impl Cli {
    /// Parses the process's arguments, and exits on a usage error.
    pub(super) fn from_environment() -> Self {
        // Treat an empty variable as unset, because Docker Compose passes unset variables as empty strings.
        let is_empty = |variable: &str| std::env::var_os(variable).is_some_and(|value| value.is_empty());
        let flags = [("config", "OUTBOX_CONFIG"), ("log", "OUTBOX_LOG")];
        let ignored = flags.into_iter().filter(|(_, variable)| is_empty(variable));
        let command = ignored.fold(help::customize(Self::command()), |command, (flag, _)| {
            command.mut_arg(flag, |flag| flag.env(None::<&'static str>))
        });
        let cli = Self::parse_with(command, decode_arguments(std::env::args_os()))
            .unwrap_or_else(|error| error.exit());
        if let Command::Adopt(args) = &cli.command
            && let Some(problem) = args.options.usage_error()
        {
            clap::Error::raw(ErrorKind::MissingRequiredArgument, format!("{problem}\n")).exit();
        }
        cli
    }

    /// Collects `--set` from before and after each subcommand. Of a global flag, clap keeps only the innermost values.
    fn parse_with(command: clap::Command, arguments: Vec<OsString>) -> Result<Self, clap::Error> {
        let command = command.mut_arg("set", |flag| flag.global(false));
        let set: Vec<Arg> = command.get_arguments().filter(|flag| flag.get_id() == "set").cloned().collect();
        let matches = add_to_subcommands(command, &set).try_get_matches_from(arguments)?;
        let levels = std::iter::successors(Some(&matches), |level| Some(level.subcommand()?.1));
        let set = levels.filter_map(|level| level.get_many("set")).flatten().cloned().collect();
        Ok(Self { set, ..Self::from_arg_matches(&matches)? })
    }
}

fn add_to_subcommands(command: clap::Command, flags: &[Arg]) -> clap::Command {
    command.mut_subcommands(|subcommand| add_to_subcommands(subcommand.args(flags), flags))
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run a self-contained demo that writes and delivers sample events
    Dev(DevArgs),
    /// Write a commented configuration file for a database and a sink
    Init(InitArgs),
    /// Run the relay and deliver events until stopped
    #[command(after_help = "\
The relay waits for an unreachable database, and starts even if a sink is unavailable.
SIGTERM, SIGINT or SIGHUP shuts the relay down within relay.shutdown_grace.
A second signal stops the relay immediately.

Example:
  outbox run --config /etc/outbox/outbox.toml --log json")]
    Run(RunArgs),
    /// Run a command for each background job in a queue
    Work(WorkArgs),
    /// Create, upgrade or inspect the outbox tables
    #[command(subcommand)]
    Migrate(MigrateCommand),
    /// Deliver the events of your application's existing outbox or jobs table
    Adopt(AdoptArgs),
    /// Insert one event or job, and print its id
    #[command(after_help = "\
Give both aggregate options. For a job without an ordering key, omit both and give --type, which is
short for --event-type.

Examples:
  outbox enqueue --queue mail --type welcome --payload '{\"to\": \"a@example.org\"}'
  outbox enqueue --aggregate-type Order --aggregate-id 101 --payload '{\"total\": 42}'
  outbox enqueue --aggregate-type Order --aggregate-id 101 --payload @event.json --delay 5m
  outbox enqueue --aggregate-type Invoice --aggregate-id 7 --idempotency-key invoice:7:send-email")]
    Enqueue(EnqueueArgs),
    /// Check the configuration, database, queues and sinks for problems
    #[command(
        after_help = "Exits with code 78 if the configuration is invalid, and with code 1 if any other check fails."
    )]
    Check {
        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Show the backlog, rate and state of each queue
    Status {
        #[command(flatten)]
        queue: QueueName,

        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,

        /// Refresh every 2 seconds
        #[arg(long)]
        watch: bool,
    },
    /// Explain why events or jobs are waiting, and suggest fixes
    #[command(after_help = "\
Examples:
  outbox why                                            # all problems, most severe first
  outbox why orders                                     # one queue
  outbox why Order/101                                  # one ordering key
  outbox why 0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90       # one event or job")]
    Why {
        /// Explain only this queue, ordering key, event or job
        #[arg(value_name = "QUEUE|KEY|ID", value_parser = selection::queue_or_id)]
        what: Option<String>,

        /// Explain only this queue
        #[arg(long, value_name = "NAME", conflicts_with = "what")]
        queue: Option<String>,

        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Show a queue's waiting work by type and by key, and its retries by error
    #[command(after_help = "\
DUE leaves out work that waits for a delay or a backoff. A large backlog is sampled at random.
The suggested commands are for the first row of each table. They select all matching work, not only the sample.")]
    Backlog(QueueArgs),
    /// List the relay and worker processes, with their versions and sinks
    Relays {
        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// List the workers that are running a job or were seen in the last 90 seconds
    Workers {
        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Show each job queue's policy, and the last hour's results per job type
    #[command(after_help = "\
P50 and P99 are run times. ERRORS counts all failed attempts, and FAILED counts those that made the job a dead letter.
Workers report their results every 10 seconds, and when they exit.")]
    Jobs {
        #[command(flatten)]
        queue: QueueName,

        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// List, run, pause or resume cron schedules
    Schedules(SchedulesArgs),
    /// List customers' webhook endpoints and their health, failing and disabled ones first
    #[command(after_help = "\
The list never includes an endpoint's URL or secret.

Examples:
  outbox endpoints --status disabled
  outbox endpoints --tenant acme --format json")]
    Endpoints(EndpointsArgs),
    /// Serve the web console
    #[command(after_help = "\
Open the printed link, which signs you in. A non-loopback address requires `console.token_file` instead.
To serve the console from `outbox run`, set `console.listen` and `console.token_file`.

Example:
  outbox console --actions")]
    Console(ConsoleArgs),
    /// List events and jobs, newest first
    #[command(after_help = "\
Examples:
  outbox list --key Order/101
  outbox list --queue webhooks --status failed --since yesterday
  outbox list --queue mail --attempts-left 1")]
    List(ListArgs),
    /// Show the details, history and copies of an event or job
    Show(ShowArgs),
    /// Recover expired claims and apply retention in the configured queues and all job queues, then exit
    Sweep {
        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// List, group, retry, discard or restore failed events and jobs (dead letters)
    #[command(subcommand)]
    Failed(FailedCommand),
    /// Retry dead letters, and end the backoff of events and jobs that wait for a retry
    #[command(
        mut_arg("status", retry_status),
        after_help = "\
Dead letters are queued first, and their attempt counts are reset. Events and jobs in backoff or snoozed then become due, \
and keep their counts. The audit log records these steps as the actions `retry` and `retry-now`. Neither can be undone.

Examples:
  outbox retry 0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90
  outbox retry --queue mail
  outbox retry --status failed --type OrderShipped --error 422 --since 1d"
    )]
    Retry(UnfinishedArgs),
    /// End the backoff of events and jobs that wait for a retry. `outbox retry` also retries dead letters
    RetryNow(UnfinishedArgs),
    /// Queue events or jobs that are held with an infinite available_at
    #[command(after_help = "\
With ordering or a limit per key, you must select all held events of a key. A release cannot be undone.

Examples:
  outbox release --all --dry-run
  outbox release --queue payouts --key Account/7")]
    Release(ChangeArgs),
    /// Queue delivered events or completed jobs again, oldest first
    #[command(after_help = "\
Replayed events keep their ids, so consumers may drop them as duplicates. --new-ids avoids this.
Once an event is delivered again, --since and --until match its new delivery time.
If the command is interrupted, run it again to resume the replay.
With --endpoint and a --queue that fans out, it creates only the deliveries that this endpoint has missed.

Examples:
  outbox replay --queue orders --since \"2026-12-15 14:00 UTC\" --until \"2026-12-15 15:00 UTC\"
  outbox replay --queue default --endpoint acme --since 2h")]
    Replay(ReplayArgs),
    /// Cancel waiting events or jobs, so that they are not delivered or run
    #[command(after_help = "\
Relays claim nothing from the affected queues while the command runs. Afterwards, later events with the same key are delivered.
The exit code is 1 if a selected event was already delivered or in flight.

Examples:
  outbox cancel --type OrderCreated --since 30m
  outbox cancel --running 0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90")]
    Cancel(CancelArgs),
    /// Move waiting or failed events or jobs to another queue
    #[command(after_help = "\
Example:
  outbox move --queue ordres --to orders")]
    Move(MoveArgs),
    /// Show the audit log of operator actions, or undo, resume or abort an action
    Actions(ActionsArgs),
    /// Pause a queue on all relays and workers
    Pause(QueueArgs),
    /// Resume a paused queue
    Resume(QueueArgs),
    /// Show, override or reset a queue's rate limit and max_in_flight
    Limit(LimitArgs),
    /// Remove an unused queue or a tenant, and delete its delivered, discarded and cancelled events
    Forget(ForgetArgs),
    /// Advance the seq counter after a restore, so that new events do not reuse delivered seq values
    AdvanceSeq(AdvanceSeqArgs),
    /// Inspect the configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print a shell completion script
    #[command(after_help = "\
Examples:
  outbox completions bash > /etc/bash_completion.d/outbox
  outbox completions zsh > \"${fpath[1]}/_outbox\"
  outbox completions fish > ~/.config/fish/completions/outbox.fish")]
    Completions {
        /// The shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Print the manual page (view it with `outbox man | man -l -`)
    Man,
    /// List all commands, including those that `outbox --help` leaves out
    Commands,
    /// Serve the worker of a client library, which controls this process through standard input
    #[command(hide = true)]
    Engine,
}

impl Command {
    /// Returns the requested output format.
    pub(super) fn format(&self) -> Format {
        match self {
            Self::Check { format }
            | Self::Status { format, .. }
            | Self::Why { format, .. }
            | Self::Relays { format }
            | Self::Workers { format }
            | Self::Jobs { format, .. }
            | Self::Sweep { format }
            | Self::Migrate(MigrateCommand::Status { format })
            | Self::Config(ConfigCommand::Show { format }) => *format,
            Self::List(args) => args.format,
            Self::Schedules(args) => args.format,
            Self::Endpoints(args) => args.format,
            Self::Show(args) => args.format,
            Self::Actions(args) => args.format,
            Self::Adopt(args) => args.format,
            Self::AdvanceSeq(args) => args.format,
            Self::Replay(ReplayArgs { change, .. }) | Self::Release(change) => change.format,
            Self::Move(MoveArgs { unfinished, .. })
            | Self::Retry(unfinished)
            | Self::RetryNow(unfinished)
            | Self::Cancel(CancelArgs { unfinished, .. }) => unfinished.change.format,
            Self::Backlog(args)
            | Self::Limit(LimitArgs { queue: args, .. })
            | Self::Pause(args)
            | Self::Resume(args) => args.format,
            Self::Forget(args) => args.format,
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

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn settings_before_and_after_subcommands_all_apply_in_order() {
        for line in [
            "outbox --set a=1 --set b=2 --set a=3 status",
            "outbox --set a=1 config --set=b=2 show --set a=3",
            "outbox --set a=1 schedules --set b=2 runs nightly --set a=3",
            "outbox --set a=1 work mail --set b=2 --set a=3 -- script --set c=4",
        ] {
            let cli = Cli::parse_with(Cli::command(), line.split(' ').map(OsString::from).collect()).unwrap();
            assert_eq!(cli.set, ["a=1", "b=2", "a=3"], "{line}");
        }
    }
}
