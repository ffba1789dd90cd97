//! `outbox why`: explains why events are not being delivered.

use anyhow::anyhow;
use outbox_admin::actions::queues::require_known_queue;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::number;
use outbox_admin::input::filter;
use outbox_admin::status::view::{SEARCH_WINDOW, View};
use outbox_admin::why::explain::EventDetails;
use outbox_admin::why::reason::{Reason, merge_repeated};
use outbox_admin::why::rules::reasons;
use outbox_admin::why::verdict::{NOT_STALLED, Verdict};
use outbox_store::{Store, StoreError};
use serde_json::json;
use uuid::Uuid;

use crate::cli::shared::database;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::config::ResolvedConfig;

/// Runs `outbox why`.
pub(crate) async fn why(
    settings: &ResolvedConfig,
    what: Option<String>,
    queue: Option<String>,
    format: Format,
) -> Result<(), Failure> {
    let store = database::for_diagnosis(settings).await?;
    let (view, found) = diagnose(&*store, settings).await?;
    let subject = match (what.as_deref(), queue.as_deref()) {
        (Some(what), _) if !view.is_locked => subject(&*store, settings, &view, what).await?,
        (_, Some(queue)) if !view.is_locked => {
            require_known_queue(&*store, &settings.configured(), queue).await?;
            Subject::Queues(Some(queue))
        }
        _ => Subject::Queues(None),
    };
    store.close().await;
    match subject {
        Subject::Queues(only) => print_reasons(&view, found, only, format),
        Subject::Event(details) => print_event(&view, details, false, format),
        Subject::Key(details) => print_event(&view, details, true, format),
    }
}

/// What the argument of `outbox why` refers to.
enum Subject<'a> {
    /// One queue, or all queues.
    Queues(Option<&'a str>),
    Event(EventDetails),
    /// An ordering key, represented by one of its events.
    Key(EventDetails),
}

async fn subject<'a>(
    store: &dyn Store,
    settings: &ResolvedConfig,
    view: &View,
    what: &'a str,
) -> Result<Subject<'a>, Failure> {
    if let Ok(id) = Uuid::parse_str(what.trim()) {
        let details = EventDetails::of(store.admin(), view, id).await?;
        let missing =
            || anyhow!("job or event {id} not found: it was never committed, or it has been deleted");
        return Ok(Subject::Event(details.ok_or_else(missing)?));
    }
    // A queue name or key may itself begin or end with a space, so try the exact text first.
    let spellings = [what, what.trim()];
    let is_queue = |name: &&str| view.queue(name).is_some() || settings.queue_names().contains(name);
    if let Some(queue) = spellings.into_iter().find(is_queue) {
        return Ok(Subject::Queues(Some(queue)));
    }
    if let Some(name) = view.tenants.iter().find(|name| *name == what.trim()) {
        let list = CommandLine::new("list").option("tenant", name);
        return Err(anyhow!(
            "{name:?} is a tenant, and not a queue. To see its events and jobs, run `{list}`"
        )
        .into());
    }
    let mut keys: Vec<_> = spellings.into_iter().filter_map(|text| filter::key(text).ok()).collect();
    keys.dedup();
    if keys.is_empty() {
        require_known_queue(store, &settings.configured(), what).await?;
        return Ok(Subject::Queues(Some(what)));
    }
    for key in keys {
        if let Some(details) = EventDetails::of_key(store.admin(), view, key).await? {
            return Ok(Subject::Key(details));
        }
    }
    let window = number(SEARCH_WINDOW.into());
    Err(anyhow!("no queue {what:?} exists, and none of the latest {window} events of any queue has that key")
        .into())
}

fn print_event(view: &View, mut details: EventDetails, is_key: bool, format: Format) -> Result<(), Failure> {
    details.hide_results(view);
    let (event, explanation) = (&details.history.event, details.why(view));
    if format == Format::Json {
        let mut value = json!(explanation);
        value["id"] = json!(event.id);
        return out::json(&value);
    }
    if is_key {
        out::paragraph(
            0,
            format_args!(
                "Key {} in queue {:?}, {} {}:",
                event.key(),
                event.queue,
                view.noun(&event.queue),
                event.id
            ),
        )?;
    }
    print(&explanation.title, &explanation.text, explanation.command.as_deref())
}

fn print_reasons(
    view: &View,
    mut found: Vec<Reason>,
    only: Option<&str>,
    format: Format,
) -> Result<(), Failure> {
    found.retain(|reason| only.is_none_or(|queue| view.affects(reason, queue)));
    if format == Format::Json {
        return out::json(&found);
    }
    let verdict = Verdict::of(view, &found, only);
    if matches!(verdict, Verdict::Noted(_)) {
        out::line(NOT_STALLED)?;
    }
    merge_repeated(&found).iter().try_for_each(print_reason)?;
    match verdict {
        Verdict::Problems { .. } | Verdict::Noted(_) => Ok(()),
        Verdict::Healthy if !found.is_empty() => out::line("No other delivery problems found."),
        verdict => out::paragraph(0, verdict.headline()),
    }
}

fn print_reason(reason: &Reason) -> Result<(), Failure> {
    print(&reason.title, &reason.text, reason.command.as_deref())
}

fn print(title: &str, text: &str, command: Option<&str>) -> Result<(), Failure> {
    out::paragraph(0, title)?;
    out::paragraph(2, text)?;
    command.map_or(Ok(()), |command| out::single_line(format_args!("  $ {command}")))
}

/// Returns a snapshot of the outbox's status and the delivery problems found in it.
pub(crate) async fn diagnose(
    store: &dyn Store,
    settings: &ResolvedConfig,
) -> Result<(View, Vec<Reason>), StoreError> {
    let view = View::of(store, settings.configured()).await?;
    let found = reasons(&view);
    Ok((view, found))
}
