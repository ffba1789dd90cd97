//! `outbox limit`: shows, overrides or resets the limits of a queue.

use clap::Args;
use outbox_admin::access::unless_locked;
use outbox_admin::actions::queues::require_known_queue;
use outbox_admin::actions::{bulk, limits};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{number, timestamp};
use outbox_admin::limit_text::{self, compare};
use outbox_runtime::status::{RelayView, SinkReport};
use outbox_store::RateLimit;
use outbox_store::limits::{LimitedQueue, QueueLimits};

use super::change_args::QueueArgs;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::{announce, database};
use crate::config::ResolvedConfig;

#[derive(Debug, Args)]
#[command(after_help = "\
An override applies to the next claims of all relays and workers. It stays after restarts and deployments, until you reset it.
Without an option, the command shows the limits.

Examples:
  outbox limit mail --rate 5/s
  outbox limit mail --max-in-flight 2
  outbox limit mail --reset")]
pub(crate) struct LimitArgs {
    #[command(flatten)]
    pub(crate) queue: QueueArgs,

    /// Override rate_limit with a rate such as 5/s, 30/m or 500/h
    #[arg(long, value_name = "RATE", value_parser = limits::parse_rate)]
    rate: Option<RateLimit>,

    /// Override max_in_flight, the number of events in flight or of running jobs
    #[arg(long, value_name = "N", value_parser = limits::parse_max_in_flight)]
    max_in_flight: Option<u32>,

    /// Remove both overrides, and apply the configured limits
    #[arg(long, conflicts_with_all = ["rate", "max_in_flight"])]
    reset: bool,
}

/// Runs `outbox limit`.
pub(crate) async fn limit(settings: &ResolvedConfig, args: &LimitArgs) -> Result<(), Failure> {
    let (store, queue) = (database::migrated(settings).await?, args.queue.queue());
    let (admin, configured) = (store.admin(), settings.configured());
    let requested = QueueLimits::new(args.max_in_flight, args.rate);
    unless_locked(admin, require_known_queue(&*store, &configured, queue)).await?;
    let mut action = None;
    // The change is awaited to its end. It could still commit after the command had reported a lock.
    if args.reset || requested != QueueLimits::default() {
        announce::database(settings);
        action = limits::set_override(&*store, &configured, queue, requested, &bulk::operator_name()).await?;
    }
    let (stored, processes, queues) = unless_locked(admin, async {
        Ok((limits::read(admin, queue).await?, RelayView::all(admin).await?, store.stats().await?))
    })
    .await?;
    store.close().await;
    if RelayView::sink_kind(&processes, queue) == Some(SinkReport::ENDPOINTS) {
        stored.limits.fairness_warning().into_iter().for_each(out::warning);
    }
    let stats = queues.into_iter().find(|stats| stats.queue == queue).unwrap_or_default();
    if requested != QueueLimits::default() && stats.processing > 0 {
        out::note(format_args!(
            "The override does not slow down work that is already in flight (now: {}).",
            number(stats.processing)
        ));
    }
    if stats.paused {
        let resume = CommandLine::new("resume").operand(queue);
        out::note(format_args!("The queue is paused, so nothing is claimed until you run `{resume}`."));
    }
    if args.queue.format == Format::Json {
        return out::json(&limit_text::as_json(&stored, action));
    }
    match (args.reset, action) {
        (true, Some(_)) => {
            out::message(format_args!("Removed the override. Queue {queue:?} now has {}.", stored.limits))?;
        }
        (true, None) => {
            out::message(format_args!("Queue {queue:?} has no override. It has {}.", stored.limits))?;
        }
        (false, Some(_)) => {
            let overridden = stored.overridden.as_ref().map_or(requested, |overridden| overridden.limits);
            let limits = compare(overridden, "configured:", stored.configured());
            out::message(format_args!("Queue {queue:?} now has {limits}, also after restarts."))?;
        }
        (false, None) => print_limits(&stored)?,
    }
    let reset = CommandLine::new("limit").operand(queue).flag("reset", true);
    stored
        .overridden
        .iter()
        .try_for_each(|_| out::single_line(format_args!("To return to the configured limits: {reset}")))
}

fn print_limits(stored: &LimitedQueue) -> Result<(), Failure> {
    let [in_force, configured] = [stored.limits, stored.configured()].map(limit_text::settings);
    let cell = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let row = |((name, in_force), (_, configured)): ((&str, _), (_, _))| {
        [name.to_owned(), cell(in_force), cell(configured)]
    };
    let rows: Vec<[String; 3]> = in_force.into_iter().zip(configured).map(row).collect();
    out::table(["LIMIT", "IN FORCE", "CONFIGURED"], &rows)?;
    stored.overridden.iter().try_for_each(|overridden| {
        out::message(format_args!("Overridden by {} at {}.", overridden.who, timestamp(overridden.at)))
    })
}
