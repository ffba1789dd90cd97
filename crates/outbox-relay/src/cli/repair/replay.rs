//! `outbox replay`: queues delivered events again, or creates the deliveries that one endpoint has missed.

use anyhow::anyhow;
use outbox_admin::access::unless_locked;
use outbox_admin::actions::backfill::Backfill;
use outbox_admin::actions::bulk::{self, BulkOptions};
use outbox_admin::actions::matching::Criteria;
use outbox_admin::actions::outcome::{finishing_command, proposed_change};
use outbox_admin::actions::runner::Runner;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{events, number};
use outbox_admin::vocabulary::Vocabulary;
use outbox_store::{Change, ChangeKind};

use super::action_run::{Report, run};
use super::change::{change, confirm, print_dry_run};
use super::change_args::ReplayArgs;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::{announce, database, out};
use crate::config::ResolvedConfig;

/// Runs `outbox replay`.
pub(crate) async fn replay(settings: &ResolvedConfig, args: &ReplayArgs) -> Result<(), Failure> {
    let filter = args.change.filters();
    let fans_out = filter.queue.as_deref().is_some_and(|queue| settings.fan_out(queue).is_some());
    match filter.endpoint.as_deref().filter(|_| fans_out) {
        Some(_) if args.new_ids => Err(anyhow!(
            "--new-ids cannot create missing deliveries, whose ids are derived from their events: omit it, or omit --queue to \
             copy the endpoint's existing deliveries"
        )
        .into()),
        Some(endpoint) => backfill(settings, endpoint, args).await,
        None if args.new_ids => change(settings, Change::Copy, &args.change, args.rate).await,
        None => change(settings, Change::Replay, &args.change, args.rate).await,
    }
}

async fn backfill(settings: &ResolvedConfig, endpoint: &str, args: &ReplayArgs) -> Result<(), Failure> {
    let (store, ReplayArgs { change: args, rate, .. }) = (database::migrated(settings).await?, args);
    announce::database(settings);
    let filters = args.filters();
    announce::change(&filters).map_err(anyhow::Error::from)?;
    let criteria =
        Criteria { filter: filters.filter(Vec::new()), group: filters.group, is_until_implied: false };
    let (admin, configured) = (store.admin(), settings.configured());
    let (backfill, warnings) = unless_locked(admin, Backfill::select(&store, &configured, &criteria)).await?;
    warnings.into_iter().for_each(out::note);
    out::note(format_args!(
        "Found {} for the endpoint {endpoint:?}: {} without a delivery, and {} with one.",
        events(backfill.missing() + backfill.existing),
        number(backfill.missing()),
        number(backfill.existing)
    ));
    let proposal = proposed_change(ChangeKind::Replay, backfill.missing());
    if args.dry_run {
        store.close().await;
        return print_dry_run(args.format, &proposal, backfill.missing());
    }
    confirm(args, &proposal, backfill.missing())?;
    let filter = &CommandLine::new("replay").filter(&criteria.filter, criteria.group.as_deref()).recorded();
    let options = BulkOptions { who: &bulk::operator_name(), filter, command: filter, rate: *rate };
    let action = run(admin, Runner::start(admin, bulk::plan_backfill(backfill, &options)).await?).await?;
    store.close().await;
    let is_unfinished = Some(action.events + action.skipped) < action.total;
    let fix = is_unfinished.then(|| format!("to finish it, run `{}`", finishing_command(&action)));
    Report { problem: fix, ..Report::of(action, Vocabulary::Event) }.print(args.format)
}
