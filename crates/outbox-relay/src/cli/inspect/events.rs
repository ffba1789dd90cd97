//! `outbox list` and `outbox show`: search for events and show their details.

use anyhow::anyhow;
use clap::Args;
use outbox_admin::access::unless_locked;
use outbox_admin::actions::endpoints;
use outbox_admin::actions::queues::require_known_queue;
use outbox_admin::command_line::CommandLine;
use outbox_admin::copies::{self, Copies};
use outbox_admin::format::{counted, number, timestamp};
use outbox_admin::input::filter::{own_key, state_label};
use outbox_admin::input::names::require_known_tenant;
use outbox_admin::input::status::Status;
use outbox_admin::queue_kinds::QueueKinds;
use outbox_admin::status::list;
use outbox_admin::status::view::{SEARCH_WINDOW, View};
use outbox_admin::vocabulary::Vocabulary;
use outbox_admin::why::event_output;
use outbox_admin::why::explain::EventDetails;
use outbox_admin::why::job_details::{hide_markers, hide_result};
use outbox_store::{EventState, Payload, Phase, Store, StoredEvent};
use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use super::payload::PayloadFields;
use crate::cli::repair::change::note_truncated;
use crate::cli::shared::failure::{Failure, one_line};
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::selection::{self, FILTER_HEADING, FilterArgs, SearchArgs};
use crate::cli::shared::{announce, database};
use crate::config::ResolvedConfig;

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    pub(crate) search: SearchArgs,

    /// Match this state (repeatable): waiting, ready, delayed, retrying, snoozed, running, in-flight, delivered (or
    /// completed), failed, discarded or cancelled. Cancelled events also count as discarded
    #[arg(long = "status", value_name = "STATE", value_parser = Status::parse, help_heading = FILTER_HEADING)]
    pub(crate) states: Vec<Status>,

    /// Match in-flight jobs whose lease has expired
    #[arg(long, conflicts_with = "endpoint", help_heading = FILTER_HEADING)]
    pub(crate) expired: bool,

    /// Match unfinished jobs that have failed or lost a lease, and have at most N attempts left, including a
    /// running one
    #[arg(long, value_name = "N", conflicts_with = "endpoint", help_heading = FILTER_HEADING)]
    pub(crate) attempts_left: Option<u32>,

    /// Maximum number of rows to show
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub(crate) limit: u32,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// The id of the event or job
    #[arg(value_parser = selection::id)]
    pub(crate) id: Uuid,

    /// Include the payload, and the header x-outbox-unset with its defaults
    #[arg(long)]
    pub(crate) payload: bool,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

/// Runs `outbox list`.
pub(crate) async fn list(settings: &ResolvedConfig, args: ListArgs) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let events = args.search.filters();
    announce::search(&events);
    let mut filter = events.filter(Vec::new());
    (filter.expired, filter.attempts_left) = (args.expired, args.attempts_left);
    let admin = store.admin();
    let (mut found, kinds) = unless_locked(admin, async {
        require_known_tenant(admin, filter.tenant.as_deref()).await?;
        let group = events.group.as_deref();
        let mut found = list::find(admin, &filter, &args.states, group, args.limit).await?;
        if found.events.is_empty() {
            warn_about_unknown_names(&*store, settings, &events).await;
        }
        for queue in store.jobs().job_queues().await? {
            found.events.iter_mut().filter(|event| event.queue == queue.name).for_each(hide_markers);
        }
        Ok((found, QueueKinds::load(&*store, settings.configured()).await?))
    })
    .await?;
    store.close().await;
    let is_job = |event: &StoredEvent| kinds.is_job(&event.queue, &event.aggregate_type);
    found.events.iter_mut().filter(|event| is_job(event)).for_each(|job| _ = hide_result(job));
    let words = match found.events.is_empty() {
        true => kinds.words_for_queue(filter.queue.as_deref()),
        false => Vocabulary::new(found.events.iter().all(is_job)),
    };
    match args.format {
        Format::Json => out::json(&found.events)?,
        Format::Table => {
            let rows = found.events.iter().map(|event| row(event, is_job(event)));
            let last = if words == Vocabulary::Job { "ERROR" } else { "ERROR OR RECEIPT" };
            let headings = ["ID", "TIME", "STATE", "QUEUE", "TENANT", "KEY", "TYPE", "FAILURES", last];
            match found.events.iter().any(|event| event.tenant.is_some()) {
                true => out::table(headings, &rows.collect::<Vec<_>>())?,
                false => out::table(without_tenant(headings), &rows.map(without_tenant).collect::<Vec<_>>())?,
            }
        }
    }
    if found.is_complete {
        return Ok(());
    }
    if found.events.len() < args.limit as usize {
        let window = number(SEARCH_WINDOW.into());
        out::note(words.reword(&format!(
            "Searched only the latest {window} events of each queue. Use --since and --until to search older events."
        )));
    } else {
        note_truncated(found.events.len(), None);
    }
    Ok(())
}

/// Explains an empty search result if the name of the queue or endpoint is probably a typo.
pub(crate) async fn warn_about_unknown_names(
    store: &dyn Store,
    settings: &ResolvedConfig,
    events: &FilterArgs,
) {
    if let Some(queue) = &events.queue
        && let Err(error) = require_known_queue(store, &settings.configured(), queue).await
    {
        out::warning(one_line(&error));
    } else if let Err(error) = endpoints::require_known(store, &events.filter(Vec::new())).await {
        out::warning(one_line(&error));
    }
}

fn without_tenant<T>([id, time, state, queue, _, key, event_type, failures, note]: [T; 9]) -> [T; 8] {
    [id, time, state, queue, key, event_type, failures, note]
}

fn row(event: &StoredEvent, is_job: bool) -> [String; 9] {
    let phase = event.phase(OffsetDateTime::now_utc()).filter(|_| is_job);
    let note = match event.state {
        EventState::Delivered | EventState::Discarded => &event.receipt,
        _ => &event.last_error,
    };
    [
        event.id.to_string(),
        timestamp(event.at()),
        Vocabulary::new(is_job).reword(phase.map_or(state_label(event), Phase::name)),
        event.queue.clone(),
        event.tenant.clone().unwrap_or_else(|| "-".to_owned()),
        own_key(event).unwrap_or_else(|| "-".to_owned()),
        event.event_type.clone().unwrap_or_else(|| "-".to_owned()),
        event.retry_count.to_string(),
        note.clone().unwrap_or_default(),
    ]
}

/// Runs `outbox show`.
pub(crate) async fn show(settings: &ResolvedConfig, args: ShowArgs) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let view = View::of(&*store, settings.configured()).await?;
    view.require_unlocked()?;
    let Some(mut details) = EventDetails::of(store.admin(), &view, args.id).await? else {
        return Err(anyhow!(
            "job or event {} not found: it was never committed, or it has been deleted",
            args.id
        )
        .into());
    };
    if !args.payload {
        event_output::remove_payload_header(&mut details);
        details.hide_results(&view);
    }
    let copies = Copies::of(&*store, &view, &details.history).await?;
    store.close().await;
    match args.format {
        Format::Json => out::json(&ShownEvent {
            details: event_output::json(&details, &view),
            copies,
            payload: args.payload.then(|| PayloadFields::of(&details.history.payload)),
        }),
        Format::Table => print(&details, &copies, &view, args.payload),
    }
}

/// The output of `outbox show --format json`.
#[derive(Serialize)]
struct ShownEvent {
    #[serde(flatten)]
    details: serde_json::Value,
    #[serde(flatten)]
    copies: Copies,
    #[serde(flatten)]
    payload: Option<PayloadFields>,
}

fn print(found: &EventDetails, copies: &Copies, view: &View, with_payload: bool) -> Result<(), Failure> {
    let (history, why) = (&found.history, found.why(view));
    out::paragraph(0, &why.title)?;
    out::paragraph(0, &why.text)?;
    let this_command = CommandLine::new("show").operand(history.event.id).to_string();
    if let Some(command) = why.command.as_ref().filter(|command| **command != this_command) {
        out::line(format_args!("  {command}"))?;
    }
    out::line("")?;
    let facts: Vec<_> = event_output::facts(found, view).into_iter().chain(copies.facts()).collect();
    out::table(["FIELD", "VALUE"], &facts)?;
    if !copies.listed.is_empty() {
        out::line("")?;
        out::table(copies::HEADINGS, &copies.rows())?;
    }
    copies.notes.iter().for_each(out::note);
    if found.key.len() > 1 {
        out::line("")?;
        let (headings, rows) = event_output::key_table(found, view);
        out::table(headings, &rows)?;
    }
    if let Some(note) = found.key_note() {
        out::note(note);
    }
    if with_payload {
        out::line("")?;
        let payload = history.payload.bytes().map_or(&[][..], |bytes| &bytes[..]);
        let text = String::from_utf8_lossy(payload);
        match history.payload {
            // Keep line breaks in JSON, where they are only whitespace. In other payloads, escape line breaks
            // so that the payload cannot imitate a line of this command's output.
            Payload::Json(_) => text.lines().try_for_each(out::line)?,
            _ => out::single_line(text)?,
        }
        if std::str::from_utf8(payload).is_err() {
            out::note("The payload is not UTF-8 text. Use --format json to get its exact bytes.");
        }
    } else if !history.payload.is_empty() || found.is_result_hidden {
        let bytes = counted(history.payload.len() as u64, "byte");
        let result = if found.is_result_hidden { " and the result" } else { "" };
        out::note(format_args!("Use --payload to show the payload ({bytes}){result}."));
    }
    Ok(())
}
