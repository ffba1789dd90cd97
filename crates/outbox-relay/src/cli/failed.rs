//! `outbox failed`: lists, groups, retries, discards and restores dead letters.

use outbox_store::{Change, EventFilter, FailedEvent, Selection};

use super::args::FailedCommand;
use super::change::{admin, change, note_truncated, unless_locked};
use super::database;
use super::failure::Failure;
use super::out::{self, Format};
use super::selection::FilterArgs;
use crate::command::CommandLine;
use crate::config::ResolvedConfig;
use crate::operate::format::{number, timestamp};
use crate::operate::groups::{self, Group};

/// Runs `outbox failed`.
pub(super) async fn failed(settings: &ResolvedConfig, command: FailedCommand) -> Result<(), Failure> {
    match command {
        FailedCommand::List { queue, limit, format } => list(settings, queue, limit, format).await,
        FailedCommand::Groups { events, format } => groups(settings, &events, format).await,
        FailedCommand::Retry(args) => change(settings, Change::Retry, &args, None).await,
        FailedCommand::Discard(args) => change(settings, Change::Discard, &args, None).await,
        FailedCommand::Restore(args) => change(settings, Change::Restore, &args, None).await,
    }
}

async fn list(
    settings: &ResolvedConfig,
    queue: Option<String>,
    limit: u32,
    format: Format,
) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let selection = queue.clone().map_or(Selection::All, Selection::Queue);
    let (events, stats) = unless_locked(admin(&*store)?, async {
        Ok((store.failed(&selection, limit).await?, store.stats().await?))
    })
    .await?;
    store.close().await;
    match format {
        Format::Json => out::json(&events)?,
        Format::Table => {
            let rows: Vec<[String; 8]> = events.iter().map(row).collect();
            out::table(
                ["ID", "SEQ", "QUEUE", "KEY", "EVENT TYPE", "FAILED ATTEMPTS", "FAILED AT", "ERROR"],
                &rows,
            )?;
        }
    }
    let all: u64 = stats
        .iter()
        .filter(|stats| queue.as_ref().is_none_or(|queue| *queue == stats.queue))
        .map(|stats| stats.failed)
        .sum();
    if all > events.len() as u64 {
        note_truncated(events.len(), Some(all));
    }
    Ok(())
}

fn row(event: &FailedEvent) -> [String; 8] {
    [
        event.id.to_string(),
        event.seq.to_string(),
        event.queue.clone(),
        format!("{}/{}", event.aggregate_type, event.aggregate_id),
        event.event_type.clone().unwrap_or_else(|| "-".to_owned()),
        event.retry_count.to_string(),
        timestamp(event.failed_at),
        event.last_error.clone().unwrap_or_default(),
    ]
}

/// Runs `outbox failed groups`.
async fn groups(settings: &ResolvedConfig, events: &FilterArgs, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let filter = events.filter(Vec::new());
    let admin = admin(&*store)?;
    let (groups, is_complete) =
        unless_locked(admin, async { Ok(groups::groups(admin, &filter, events.group.as_deref()).await?) })
            .await?;
    store.close().await;
    if !is_complete {
        out::note("There are too many failed events to group them all. Filter with --queue or --since.");
    }
    match format {
        Format::Json => out::json(&groups),
        Format::Table => {
            let rows: Vec<[String; 7]> = groups.iter().map(|group| group_row(group, &filter)).collect();
            out::table(["EVENTS", "QUEUE", "EVENT TYPE", "ERROR", "FIRST", "LAST", "RETRY COMMAND"], &rows)
        }
    }
}

fn group_row(group: &Group, within: &EventFilter) -> [String; 7] {
    [
        number(group.count),
        group.queue.clone(),
        group.event_type.clone().unwrap_or_else(|| "-".to_owned()),
        group.error.clone(),
        timestamp(group.first),
        timestamp(group.last),
        CommandLine::new("failed retry").filter(&group.filter(within), Some(&group.group_id)).to_string(),
    ]
}
