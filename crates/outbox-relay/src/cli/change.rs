//! Implements the commands that change events: retry, retry-now, discard, restore, cancel, move and replay.

use std::io::{self, BufRead, IsTerminal};

use anyhow::anyhow;
use outbox_admin::access::{admin, unless_locked};
use outbox_admin::actions::bulk::{self, BulkOptions, Selection};
use outbox_admin::actions::outcome::{missing_ids, proposed_change};
use outbox_admin::actions::queues::job_queues;
use outbox_admin::actions::runner::Runner;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{events, number, timestamp};
use outbox_admin::status::view::View;
use outbox_store::{Action, ActionState, Change, EventFilter, EventState, Phase, QueuePolicy, Store};
use serde_json::json;

use super::action_run::{report, run};
use super::announce;
use super::change_args::ChangeArgs;
use super::database;
use super::failure::Failure;
use super::out::{self, Format};
use crate::config::ResolvedConfig;

/// On a terminal, changing more events than this requires confirmation.
const CONFIRMATION_THRESHOLD: u64 = 100;

/// Selects the events, asks for confirmation if necessary, applies the change and prints the result. If the same command
/// has an unfinished action, resumes that instead.
pub(super) async fn change(
    settings: &ResolvedConfig,
    kind: Change,
    args: &ChangeArgs,
    rate: Option<f64>,
) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::database(settings);
    let admin = admin(&*store)?;
    let options = CommandLine::for_change(kind.kind()).flag("all", args.all);
    let command = format!(
        "{} {}",
        kind.name(),
        args.events
            .as_typed(options.clone())
            .options("status", args.phase.map(Phase::name))
            .options("to", kind.to())
            .recorded()
    );
    if let Some(action) = unless_locked(admin, async { Ok(bulk::unfinished(admin, &command).await?) }).await?
    {
        return resume(settings, &*store, &action, &kind, args, rate).await;
    }

    announce::time_range(&args.events);
    let (mut filter, group) = (args.events.filter(Vec::new()), args.events.group.as_deref());
    filter.phase = args.phase;
    let (configured, policies) = (settings.configured(), sink_queues(settings));
    let selection = bulk::select(&*store, &configured, &policies, &kind, &filter, group);
    let Selection { ids, endpoint_warning, warnings } = unless_locked(admin, selection).await?;
    endpoint_warning.into_iter().for_each(out::warning);
    warnings.into_iter().for_each(out::note);
    if args.dry_run {
        store.close().await;
        return print_dry_run(args.format, &kind, ids.len() as u64);
    }
    confirm(args, &kind, ids.len() as u64)?;
    let recorded = options.filter(&filter, group).options("to", kind.to()).recorded();
    let options = BulkOptions { who: &bulk::operator_name(), filter: &recorded, command: &command, rate };
    let action = run(admin, Runner::start(admin, bulk::plan(&kind, ids, 0, &options)).await?).await?;
    let in_flight = bulk::in_flight(admin, &kind, &filter, group).await?;
    if in_flight > 0 && args.format == Format::Table {
        note_running_jobs(&*store, &kind, &filter).await?;
    }
    store.close().await;
    report(args.format, &action, in_flight, missing_ids(kind.kind(), &filter, &action))
}

/// Explains how a cancel treats running jobs, after it has left events in flight.
async fn note_running_jobs(store: &dyn Store, kind: &Change, filter: &EventFilter) -> Result<(), Failure> {
    let queues = job_queues(store).await?;
    let has_jobs = queues.iter().any(|queue| filter.queue.as_ref().is_none_or(|name| *name == queue.name));
    match kind {
        Change::Cancel if has_jobs => out::note("To cancel running jobs too, add --running."),
        Change::CancelRunning => out::note(
            "--running cannot cancel an event that is being sent to a sink, or a job that an open transaction has locked or acked.",
        ),
        _ => {}
    }
    Ok(())
}

/// Resumes the unfinished action of an identical command.
async fn resume(
    settings: &ResolvedConfig,
    store: &dyn Store,
    action: &Action,
    kind: &Change,
    args: &ChangeArgs,
    rate: Option<f64>,
) -> Result<(), Failure> {
    out::note(format_args!(
        "This command resumes action {}, with the events that it selected at {}. To start over instead, first run `{}`.",
        action.no,
        timestamp(action.at),
        CommandLine::new("actions abort").operand(action.no)
    ));
    if args.dry_run {
        return print_dry_run(
            args.format,
            kind,
            action.total.unwrap_or_default() - action.events - action.skipped,
        );
    }
    let (admin, view) = (admin(store)?, View::of(store, settings.configured()).await?);
    let (plan, warnings) = bulk::plan_resume(admin, &view, action).await?;
    warnings.into_iter().for_each(out::note);
    let action = run(admin, Runner::start(admin, plan).await?.with_interval(bulk::interval(rate))).await?;
    // Events that these changes have processed no longer match the filter, so any that do are new.
    if action.state == ActionState::Done && (kind.is_cancel() || *kind == Change::Discard) {
        let mut filter = args.events.filter(vec![EventState::Waiting, EventState::Failed]);
        filter.phase = args.phase;
        let new = bulk::matching_ids(admin, kind, &filter, args.events.group.as_deref()).await?;
        if !new.is_empty() {
            let new = events(new.len() as u64);
            out::note(format_args!(
                "The filter now also matches {new}. To change those too, run the command again."
            ));
        }
    }
    store.close().await;
    report(args.format, &action, 0, None)
}

pub(super) fn print_dry_run(format: Format, kind: &Change, events: u64) -> Result<(), Failure> {
    match format {
        Format::Json => out::json(&json!({ "events": events })),
        Format::Table => {
            out::line(format_args!("Would {}", proposed_change(kind.kind(), events).to_lowercase()))
        }
    }
}

/// Fails if the change needs a confirmation, and the operator does not give it.
pub(super) fn confirm(args: &ChangeArgs, kind: &Change, count: u64) -> Result<(), Failure> {
    if args.yes
        || count <= CONFIRMATION_THRESHOLD
        || !io::stdin().is_terminal()
        || !io::stderr().is_terminal()
    {
        return Ok(());
    }
    out::ask(format_args!("{}? [y/N] ", proposed_change(kind.kind(), count)));
    let mut result = String::new();
    io::stdin().lock().read_line(&mut result).map_err(anyhow::Error::from)?;
    match result.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(anyhow!("aborted: no events were changed").into()),
    }
}

/// Returns the policies of the configured queues that have a sink.
pub(super) fn sink_queues(settings: &ResolvedConfig) -> Vec<QueuePolicy> {
    settings.queues.iter().map(|queue| QueuePolicy::clone(&queue.policy)).collect()
}

/// Prints a note that a list was truncated. `all` is the total, if it is known.
pub(super) fn note_truncated(shown: usize, all: Option<u64>) {
    match all {
        Some(all) => {
            out::note(format_args!(
                "Showing {} of {}. Raise --limit to see more.",
                number(shown as u64),
                number(all)
            ));
        }
        None => out::note(format_args!(
            "Showing the latest {}, but there may be more. Raise --limit, or filter with --since or --queue.",
            number(shown as u64)
        )),
    }
}
