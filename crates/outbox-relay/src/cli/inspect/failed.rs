//! `outbox failed`: lists, groups, retries, discards and restores dead letters.

use clap::Subcommand;
use outbox_admin::access::unless_locked;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::timestamp;
use outbox_admin::input::filter::resolve_key;
use outbox_admin::input::names::require_known_tenant;
use outbox_admin::queue_kinds::QueueKinds;
use outbox_admin::status::dead_letters::DeadLetters;
use outbox_admin::status::groups::{self, Group};
use outbox_admin::vocabulary::Vocabulary;
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{Change, EventFilter, EventState, FailedEvent, Selection, Store, list_dead_letters};

use super::events::warn_about_unknown_names;
use crate::cli::repair::change::{change, note_truncated};
use crate::cli::repair::change_args::ChangeArgs;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::selection::{FilterArgs, SearchArgs};
use crate::cli::shared::{announce, database};
use crate::config::ResolvedConfig;

#[derive(Debug, Subcommand)]
pub(crate) enum FailedCommand {
    /// List dead letters, newest first
    List {
        #[command(flatten)]
        search: SearchArgs,

        /// Maximum number of rows to show
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u32,

        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Retry dead letters and reset their attempt counts. The same as `outbox retry --status failed`
    Retry(ChangeArgs),
    /// Discard dead letters, so that later events and jobs with the same key can continue
    #[command(after_help = "\
You can undo this with `outbox failed restore` until retention deletes the events.

Example:
  outbox failed discard --id 0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90")]
    Discard(ChangeArgs),
    /// Return discarded dead letters to the failed list, and cancelled events and jobs to their queue
    Restore(ChangeArgs),
    /// Show dead letters grouped by queue, type and error
    Groups {
        #[command(flatten)]
        search: SearchArgs,

        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
}

/// Runs `outbox failed`.
pub(crate) async fn failed(settings: &ResolvedConfig, command: FailedCommand) -> Result<(), Failure> {
    match command {
        FailedCommand::List { search, limit, format } => {
            list(settings, &search.filters(), limit, format).await
        }
        FailedCommand::Groups { search, format } => groups(settings, &search.filters(), format).await,
        FailedCommand::Retry(args) => change(settings, Change::Retry, &args, None).await,
        FailedCommand::Discard(args) => change(settings, Change::Discard, &args, None).await,
        FailedCommand::Restore(args) => change(settings, Change::Restore, &args, None).await,
    }
}

async fn list(
    settings: &ResolvedConfig,
    args: &FilterArgs,
    limit: u32,
    format: Format,
) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::search(args);
    let (events, all) = unless_locked(store.admin(), async {
        let (selection, all) = select(&*store, args).await?;
        if all == Some(0) {
            warn_about_unknown_names(&*store, settings, args).await;
        }
        Ok((list_dead_letters(store.admin(), &selection, limit).await?, all))
    })
    .await?;
    store.close().await;
    match format {
        Format::Json => out::json(&events)?,
        Format::Table => {
            let rows: Vec<[String; 8]> = events.iter().map(row).collect();
            out::table(["ID", "SEQ", "QUEUE", "KEY", "TYPE", "FAILURES", "FAILED AT", "ERROR"], &rows)?;
        }
    }
    if all.map_or(events.len() == limit as usize, |all| all > events.len() as u64) {
        note_truncated(events.len(), all);
    }
    Ok(())
}

/// Returns the dead letters that match the options, and their number unless they are too many to count.
async fn select(store: &dyn Store, args: &FilterArgs) -> anyhow::Result<(Selection, Option<u64>)> {
    let (admin, filter) = (store.admin(), args.filter(vec![EventState::Failed]));
    require_known_tenant(admin, filter.tenant.as_deref()).await?;
    let whole_queue =
        EventFilter { queue: filter.queue.clone(), states: filter.states.clone(), ..EventFilter::default() };
    let ids = match &args.group {
        Some(group) => groups::members(admin, &filter, group).await?,
        None if filter != whole_queue => admin.ids(&resolve_key(admin, &filter, u32::MAX).await?).await?,
        // The statistics have this total, so there is no need to read every id.
        None => {
            let stats = store.stats().await?;
            let of_queue =
                stats.iter().filter(|stats| filter.queue.as_ref().is_none_or(|queue| *queue == stats.queue));
            let is_capped = of_queue.clone().any(|stats| stats.failed >= admin.stats_count_limit());
            let count = (!is_capped).then(|| of_queue.map(|stats| stats.failed).sum());
            return Ok((filter.queue.map_or(Selection::All, Selection::Queue), count));
        }
    };
    let count = Some(ids.len() as u64);
    Ok((Selection::Ids(ids), count))
}

fn row(event: &FailedEvent) -> [String; 8] {
    [
        event.id.to_string(),
        event.seq.to_string(),
        event.queue.clone(),
        match event.aggregate_type.as_str() {
            KEYLESS_JOB_TYPE => "-".to_owned(),
            kind => format!("{kind}/{}", event.aggregate_id),
        },
        event.event_type.clone().unwrap_or_else(|| "-".to_owned()),
        event.retry_count.to_string(),
        timestamp(event.failed_at),
        event.last_error.clone().unwrap_or_default(),
    ]
}

/// Runs `outbox failed groups`.
async fn groups(settings: &ResolvedConfig, events: &FilterArgs, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::search(events);
    let filter = events.filter(Vec::new());
    let admin = store.admin();
    let (found, kinds) = unless_locked(admin, async {
        require_known_tenant(admin, filter.tenant.as_deref()).await?;
        let found = DeadLetters::list(admin, &store.stats().await?, &filter, events.group.as_deref()).await?;
        if found.groups.is_empty() {
            warn_about_unknown_names(&*store, settings, events).await;
        }
        Ok((found, QueueKinds::load(&*store, settings.configured()).await?))
    })
    .await?;
    store.close().await;
    let groups = &found.groups;
    let mut members = groups.iter().flat_map(|group| &group.events);
    let words = match groups.is_empty() {
        true => kinds.words_for_queue(filter.queue.as_deref()),
        false => Vocabulary::new(members.all(|event| kinds.is_job(&event.queue, &event.aggregate_type))),
    };
    found.caveats().into_iter().for_each(out::note);
    match format {
        Format::Json => out::json(&groups),
        Format::Table => {
            let rows: Vec<[String; 7]> = groups.iter().map(|group| group_row(group, &filter)).collect();
            out::table(
                [&words.heading("EVENTS"), "QUEUE", "TYPE", "ERROR", "FIRST", "LAST", "RETRY COMMAND"],
                &rows,
            )
        }
    }
}

fn group_row(group: &Group, within: &EventFilter) -> [String; 7] {
    // The row shows the type and the error, so the command is kept short without them.
    let mut filter = within.clone();
    filter.queue = group.filter(within).queue;
    [
        group.figure(),
        group.queue.clone(),
        group.event_type.clone().unwrap_or_else(|| "-".to_owned()),
        group.error.clone(),
        timestamp(group.first),
        timestamp(group.last),
        CommandLine::new("failed retry").filter(&filter, Some(&group.group_id)).to_string(),
    ]
}
