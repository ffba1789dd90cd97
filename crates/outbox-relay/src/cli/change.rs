//! Implements the commands that change events: retry, discard, restore, cancel, move and replay.

use std::io::{self, BufRead, IsTerminal};
use std::pin::pin;
use std::time::Duration;

use anyhow::anyhow;
use outbox_store::jobs::JobQueue;
use outbox_store::{AdminStore, Change, EventFilter, Published, QueuePolicy, Store};
use serde::Serialize;
use time::OffsetDateTime;
use tokio::time::timeout;

use super::announce;
use super::change_args::ChangeArgs;
use super::database;
use super::failure::Failure;
use super::out::{self, Format};
use crate::command::CommandLine;
use crate::config::ResolvedConfig;
use crate::operate::bulk::{self, BulkOptions};
use crate::operate::format::{completed_action, events_are, number, proposed_action, timestamp};
use crate::operate::moves;
use crate::operate::reasons::table_lock;
use crate::operate::view::{Configured, View};

/// On a terminal, changing more events than this requires confirmation.
const CONFIRMATION_THRESHOLD: usize = 100;

/// Selects the events, asks for confirmation if necessary, applies the change and prints the result.
pub(super) async fn change(
    settings: &ResolvedConfig,
    kind: Change,
    args: &ChangeArgs,
    rate: Option<f64>,
) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::database(settings);
    announce::time_range(&args.events);
    let admin = admin(&*store)?;
    let filter = args.events.filter(Vec::new());
    let group = args.events.group.as_deref();
    if filter.since.zip(filter.until).is_some_and(|(since, until)| since >= until) {
        return Err(anyhow!("--since must be earlier than --until").into());
    }
    let ids = unless_locked(admin, async {
        require_known_queue(&*store, settings, args.events.queue.as_deref()).await?;
        let ids = bulk::select(admin, &kind, &filter, group).await?;
        if let Some(to) = kind.to() {
            let view = View::of(&*store, Configured::of(settings)).await?;
            moves::require_known_target(&view, to)?;
            if let Some(warning) = moves::check_order(admin, &view, &ids, to).await? {
                out::note(warning);
            }
        }
        Ok(ids)
    })
    .await?;
    let policies = policies(settings, &*store).await?;
    if args.dry_run {
        warn_about_retention(&policies, &kind, &filter);
        store.close().await;
        let result = ChangeSummary { events: ids.len() as u64, action: None, in_flight: 0, error: None };
        let summary = format!("Would {}", proposed_action(kind.name(), result.events).to_lowercase());
        return print_summary(args.format, &result, &summary);
    }
    if !args.yes && ids.len() > CONFIRMATION_THRESHOLD && !confirm(&kind, ids.len() as u64)? {
        return Err(anyhow!("aborted: no events were changed").into());
    }
    let progress = |done| {
        if io::stderr().is_terminal() && ids.len() > CONFIRMATION_THRESHOLD {
            out::progress(done, ids.len() as u64);
        }
    };
    let command = CommandLine::for_action(kind.name()).flag("all", args.all);
    let text = command.filter(&filter, group).options("to", kind.to()).recorded();
    let options = BulkOptions { who: &bulk::operator_name(), filter: &text, rate, progress: &progress };
    let done = bulk::change(admin, &kind, &ids, &options).await?;
    warn_about_retention(&policies, &kind, &filter);
    let in_flight = match kind {
        Change::Cancel | Change::Move { .. } if group.is_none() => bulk::in_flight(admin, &filter).await?,
        _ => 0,
    };
    store.close().await;
    let missing = missing(&kind, &filter, done.events);
    let result = ChangeSummary {
        events: done.events,
        action: Some(done.action),
        in_flight,
        error: missing.as_deref(),
    };
    print_summary(args.format, &result, &completed_action(kind.name(), done.events))?;
    match missing {
        Some(error) if args.format == Format::Table => Err(anyhow!(error).into()),
        Some(_) => Err(Failure::Reported),
        None => Ok(()),
    }
}

/// The result of a change, as `--format json` prints it.
#[derive(Serialize)]
struct ChangeSummary<'a> {
    events: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    action: Option<i64>,
    #[serde(skip_serializing_if = "is_zero")]
    in_flight: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// How often a slow command checks whether it is waiting for a table lock.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Awaits `result`, a future that queries the database. If an outbox table is locked, stops waiting and
/// returns an error that names the session holding the lock.
pub(super) async fn unless_locked<T>(
    admin: &dyn AdminStore,
    result: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut result = pin!(result);
    loop {
        if let Ok(result) = timeout(LOCK_CHECK_INTERVAL, &mut result).await {
            return result;
        }
        if let Some(lock) = admin.sessions().await?.iter().find_map(table_lock) {
            return Err(anyhow!(lock.paragraph()).into());
        }
    }
}

/// Returns the store's administration interface.
pub(super) fn admin(store: &dyn Store) -> Result<&dyn AdminStore, Failure> {
    store.operate().ok_or_else(|| anyhow!("this store does not support operator commands").into())
}

/// Returns the queues that have a stored job policy.
pub(super) async fn job_queues(store: &dyn Store) -> Result<Vec<JobQueue>, Failure> {
    let Some(jobs) = store.jobs() else { return Ok(Vec::new()) };
    Ok(jobs.job_queues().await?)
}

/// Rejects a queue that is neither configured nor in the database, because the name is probably a typo.
pub(super) async fn require_known_queue(
    store: &dyn Store,
    settings: &ResolvedConfig,
    queue: Option<&str>,
) -> Result<(), Failure> {
    let Some(queue) = queue else { return Ok(()) };
    if settings.queue_names().contains(&queue) {
        return Ok(());
    }
    let stats = store.stats().await?;
    if stats.iter().any(|one| one.queue == queue) {
        return Ok(());
    }
    let known: Vec<&str> = stats.iter().map(|one| one.queue.as_str()).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    Err(anyhow!("no queue {queue:?} in the database; known queues: {known}").into())
}

fn confirm(kind: &Change, count: u64) -> Result<bool, Failure> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(true);
    }
    out::ask(format_args!("{}? [y/N] ", proposed_action(kind.name(), count)));
    let mut result = String::new();
    io::stdin().lock().read_line(&mut result).map_err(anyhow::Error::from)?;
    Ok(["y", "yes"].contains(&result.trim().to_lowercase().as_str()))
}

fn print_summary(format: Format, result: &ChangeSummary<'_>, summary: &str) -> Result<(), Failure> {
    if format == Format::Json {
        return out::json(result);
    }
    out::line(summary)?;
    if result.in_flight > 0 {
        out::note(format_args!(
            "{} in flight and could not be changed. If any return to the queue, repeat the command to change them.",
            events_are(result.in_flight)
        ));
    }
    Ok(())
}

/// Returns an error message if an event selected with `--id` was not changed. Without this check, a mistyped
/// id would go unnoticed.
fn missing(kind: &Change, filter: &EventFilter, count: u64) -> Option<String> {
    let named = filter.ids.len() as u64;
    if count >= named {
        return None;
    }
    let state = match kind {
        Change::Retry | Change::Discard => "failed",
        Change::Cancel => "waiting",
        Change::Restore => "discarded or cancelled",
        Change::Replay | Change::Copy => "delivered",
        _ => "waiting or failed",
    };
    let (skipped, named) = (number(named - count), number(named));
    Some(format!(
        "skipped {skipped} of {named} given ids: the event's state must be {state}, and the event must match any other filters. Check its state with `{}`",
        CommandLine::new("show ID")
    ))
}

/// Returns the policies of the configured queues that have a sink, and of all job queues.
async fn policies(settings: &ResolvedConfig, store: &dyn Store) -> Result<Vec<QueuePolicy>, Failure> {
    let stored = job_queues(store).await?;
    let stored = stored.iter().filter_map(|queue| Some(queue.policy().ok()?.for_queue(&queue.name)));
    Ok(settings.queues.iter().map(|queue| QueuePolicy::clone(&queue.policy)).chain(stored).collect())
}

/// Warns if a replay may be incomplete because delivered events in its time range may have been deleted.
fn warn_about_retention(policies: &[QueuePolicy], kind: &Change, filter: &EventFilter) {
    if !matches!(kind, Change::Replay | Change::Copy) || !filter.ids.is_empty() {
        return;
    }
    for policy in policies {
        if filter.queue.as_ref().is_some_and(|name| *name != policy.name) {
            continue;
        }
        let name = &policy.name;
        if policy.published == Published::Delete {
            out::note(format_args!(
                "Queue {name:?} keeps no delivered events to replay (queues.{name}.published is \"delete\")."
            ));
            continue;
        }
        let oldest = OffsetDateTime::now_utc() - policy.keep_for;
        if filter.since.is_none_or(|since| since < oldest) {
            let kept = humantime::format_duration(policy.keep_for);
            let cutoff = timestamp(oldest);
            out::note(format_args!(
                "Queue {name:?}: events delivered before {cutoff} are past retention and may already be deleted (queues.{name}.keep_for is {kept})."
            ));
        }
    }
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
