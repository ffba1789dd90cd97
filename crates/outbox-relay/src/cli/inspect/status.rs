//! `outbox status`: shows the backlog and delivery rate of each queue.

use std::io::{self, IsTerminal};
use std::time::Duration;

use outbox_admin::access::unless_locked;
use outbox_admin::actions::queues::require_known_queue;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::timestamp;
use outbox_admin::queue_list::{as_json, headings, is_unused_default, row};
use outbox_admin::status::job_tables::COUNTS_NOTE;
use outbox_admin::status::view::View;
use outbox_admin::vocabulary::Vocabulary;
use outbox_admin::why::code::ReasonCode;
use outbox_admin::why::endpoint::status_notes;
use outbox_admin::why::reason::Reason;
use outbox_admin::why::rules::reasons;
use outbox_admin::why::source;
use outbox_admin::why::verdict::QueueState;
use outbox_store::Store;
use time::OffsetDateTime;

use crate::cli::shared::database;
use crate::cli::shared::failure::{Failure, one_line};
use crate::cli::shared::out::{self, Format};
use crate::config::ResolvedConfig;

/// The refresh interval of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// Runs `outbox status`.
pub(crate) async fn status(
    settings: &ResolvedConfig,
    only: Option<&str>,
    format: Format,
    watch: bool,
) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    if let Some(queue) = only {
        unless_locked(store.admin(), require_known_queue(&*store, &settings.configured(), queue)).await?;
    }
    loop {
        match load(settings, &*store).await {
            Ok(view) => show(&view, only, format, watch)?,
            // Keep watching, because an outage is when the status matters most.
            Err(error) if watch => {
                out::note(format_args!(
                    "{} error: {}; retrying",
                    timestamp(OffsetDateTime::now_utc()),
                    one_line(&error)
                ));
            }
            Err(error) => return Err(error.into()),
        }
        if !watch {
            store.close().await;
            return Ok(());
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

async fn load(settings: &ResolvedConfig, store: &dyn Store) -> anyhow::Result<View> {
    let view = View::of(store, settings.configured()).await?;
    view.require_unlocked()?;
    Ok(view)
}

fn show(view: &View, only: Option<&str>, format: Format, watch: bool) -> Result<(), Failure> {
    let mut found = reasons(view);
    found.retain(|reason| only.is_none_or(|queue| view.affects(reason, queue)));
    let selected = view.queues.iter().filter(|stats| only.is_none_or(|queue| queue == stats.queue));
    let queues = selected.map(|stats| (stats, QueueState::of(view, &found, stats)));
    if watch && io::stdout().is_terminal() {
        out::clear_screen()?;
        out::line(timestamp(view.now))?;
    }
    for reason in found
        .iter()
        .filter(|reason| matches!(reason.code, ReasonCode::BrokenAdoption | ReasonCode::SourceStalled))
    {
        out::warning(format_args!("{}. Run `{}`.", reason.title, CommandLine::new("why")));
    }
    match format {
        Format::Json => {
            out::json(&queues.map(|(stats, state)| as_json(view, stats, state)).collect::<Vec<_>>())
        }
        Format::Table => {
            let shown =
                queues.filter(|(stats, state)| only.is_some() || !is_unused_default(view, stats, *state));
            let (names, rows): (Vec<_>, Vec<_>) =
                shown.map(|(stats, state)| (stats.queue.as_str(), row(view, stats, state))).unzip();
            out::table(headings(view, &names), &rows)?;
            source::status_note(view).into_iter().chain(status_notes(&found)).for_each(out::note);
            let overrides = found.iter().filter(|reason| reason.code == ReasonCode::LimitOverride);
            overrides.map(Reason::paragraph).for_each(out::note);
            if names.iter().any(|name| view.is_estimate(name)) {
                out::note(
                    "WAITING: a figure with ~ is an estimate, because the queue is too large to count in time.",
                );
            }
            if names.iter().any(|name| view.jobs.contains_key(*name)) {
                out::note(format_args!(
                    "{}: {COUNTS_NOTE}",
                    Vocabulary::of(view, &names).heading("DELIVERED")
                ));
            }
            Ok(())
        }
    }
}
