//! `outbox replay`: queues delivered events again, or creates the deliveries that one endpoint has missed.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use outbox_admin::access::{admin, unless_locked};
use outbox_admin::actions::backfill::Backfill;
use outbox_admin::actions::bulk::{self, BulkOptions};
use outbox_admin::actions::endpoints;
use outbox_admin::actions::outcome::{finishing_command, proposed_change};
use outbox_admin::actions::runner::Runner;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{events, number};
use outbox_admin::vocabulary::Vocabulary;
use outbox_routing::{EndpointRoute, FanOutSettings};
use outbox_sinks::Message;
use outbox_store::{Change, ChangeKind, Event, EventFilter, Published, QueuePolicy, Store};
use time::OffsetDateTime;

use super::action_run::{Report, run};
use super::change::{change, confirm, print_dry_run, sink_queues};
use super::change_args::ReplayArgs;
use super::failure::Failure;
use super::{announce, database, out};
use crate::config::ResolvedConfig;
use crate::pipeline::encode;
use crate::settings::EnvelopeFormat;

/// A source queue, and the one endpoint that gets its events.
struct Scope<'a> {
    queue: &'a str,
    fan_out: &'a FanOutSettings,
    endpoint: &'a str,
}

/// Runs `outbox replay`.
pub(super) async fn replay(settings: &ResolvedConfig, args: &ReplayArgs) -> Result<(), Failure> {
    let filter = args.change.filters();
    let scope = filter.queue.as_deref().zip(filter.endpoint.as_deref());
    match scope.and_then(|(queue, endpoint)| Some(Scope { queue, fan_out: settings.fan_out(queue)?, endpoint })) {
        Some(_) if args.new_ids => Err(anyhow!(
            "--new-ids cannot create missing deliveries, whose ids are derived from their events: omit it, or omit --queue to \
             copy the endpoint's existing deliveries"
        )
        .into()),
        Some(scope) => backfill(settings, &scope, args).await,
        None if args.new_ids => change(settings, Change::Copy, &args.change, args.rate).await,
        None => change(settings, Change::Replay, &args.change, args.rate).await,
    }
}

async fn backfill(settings: &ResolvedConfig, scope: &Scope<'_>, args: &ReplayArgs) -> Result<(), Failure> {
    let (store, ReplayArgs { change: args, rate, .. }) = (database::migrated(settings).await?, args);
    announce::database(settings);
    let events = args.filters();
    announce::change(&events).map_err(anyhow::Error::from)?;
    let (admin, mut filter, group) = (admin(&*store)?, events.filter(Vec::new()), events.group.as_deref());
    filter.phase = args.phase();
    let backfill = unless_locked(admin, select(settings, &store, scope, &filter, group)).await?;
    let proposal = proposed_change(ChangeKind::Replay, backfill.missing());
    if args.dry_run {
        store.close().await;
        return print_dry_run(args.format, &proposal, backfill.missing());
    }
    confirm(args, &proposal, backfill.missing())?;
    let recorded = CommandLine::new("replay").filter(&filter, group).recorded();
    // No other replay has this text, so none can take the action for its own.
    let command = format!("backfill {recorded}");
    let options =
        BulkOptions { who: &bulk::operator_name(), filter: &recorded, command: &command, rate: *rate };
    let action = run(admin, Runner::start(admin, bulk::plan_backfill(backfill, &options)).await?).await?;
    store.close().await;
    let is_unfinished = Some(action.events + action.skipped) < action.total;
    let fix = is_unfinished.then(|| format!("to finish it, run `{}`", finishing_command(&action)));
    Report { problem: fix, ..Report::of(action, Vocabulary::Event) }.print(args.format)
}

/// Finds the endpoint's missing deliveries, and prints what the operator must know before they are created.
async fn select(
    settings: &ResolvedConfig,
    store: &Arc<dyn Store>,
    &Scope { queue, fan_out, endpoint: id }: &Scope<'_>,
    filter: &EventFilter,
    group: Option<&str>,
) -> anyhow::Result<Backfill> {
    let endpoint = endpoints::require_enabled(&**store, id).await?;
    let target = (fan_out.targets.iter())
        .find(|target| *target.queue == endpoint.queue && target.tenant_header.is_some())
        .with_context(|| {
            format!(
                "the endpoint {id:?} belongs to queue {:?}, which is not a target of queues.{queue}.fan_out or has no sink with \
                 endpoints = true",
                endpoint.queue
            )
        })?;
    let (mut sources, policies) = (filter.clone(), sink_queues(settings));
    sources.endpoint = None;
    let selection =
        bulk::select(&**store, &settings.configured(), &policies, &Change::Replay, &sources, group).await?;
    selection.warnings.into_iter().for_each(out::note);
    let policy = |name: &str| policies.iter().find(|policy| policy.name == name);
    if let Some((source, target)) = policy(queue).zip(policy(&endpoint.queue))
        && may_have_deleted_deliveries(source, target, filter.since)
    {
        out::warning(format_args!(
            "queue {:?} deletes successful deliveries sooner than queue {queue:?} deletes their events, so the endpoint may get some \
             events again, with the same webhook-id.",
            target.name
        ));
    }

    let route = EndpointRoute::new(target, &endpoint);
    let delivery = |event: &Event| {
        // An event with malformed headers has no tenant.
        let Ok(encoded) = encode(EnvelopeFormat::Raw, None, queue, event) else { return Ok(None) };
        let (headers, claimed_at) = (encoded.headers, event.created_at);
        route.delivery(&Message { event, queue, destination: None, headers, body: None, claimed_at })
    };
    let backfill = Backfill::select(Arc::clone(store), &selection.ids, delivery).await?;
    let (matching, named) = (backfill.missing() + backfill.existing, filter.ids.len() as u64);
    anyhow::ensure!(
        matching >= named,
        "only {} of {} given ids are delivered events that match the endpoint {id:?} and the other filters, so no deliveries were \
         created. Check them with `{}`",
        number(matching),
        number(named),
        CommandLine::new("show ID")
    );
    out::note(format_args!(
        "Found {} for the endpoint {id:?}: {} without a delivery, and {} with one.",
        events(matching),
        number(backfill.missing()),
        number(backfill.existing)
    ));
    Ok(backfill)
}

/// A delivery that retention has deleted cannot be told from one that was never made.
fn may_have_deleted_deliveries(
    source: &QueuePolicy,
    target: &QueuePolicy,
    since: Option<OffsetDateTime>,
) -> bool {
    let reaches_further = since.is_none_or(|since| OffsetDateTime::now_utc() - since > target.keep_for);
    target.published == Published::Delete || (target.keep_for < source.keep_for && reaches_further)
}
