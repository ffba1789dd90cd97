//! `outbox status`: shows the backlog and delivery rate of each queue.

use std::io::{self, IsTerminal};
use std::time::Duration;

use outbox_admin::format::timestamp;
use outbox_admin::queue_list::{as_json, headings, row};
use outbox_admin::status::job_tables::COUNTS_NOTE;
use outbox_admin::status::view::View;
use outbox_admin::why::code::ReasonCode;
use outbox_admin::why::endpoint::status_notes;
use outbox_admin::why::rules::reasons;
use outbox_admin::why::verdict::QueueState;
use outbox_store::Store;
use time::OffsetDateTime;

use super::database;
use super::failure::{Failure, one_line};
use super::out::{self, Format};
use crate::config::ResolvedConfig;

/// The refresh interval of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// Runs `outbox status`.
pub(super) async fn status(settings: &ResolvedConfig, format: Format, watch: bool) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    loop {
        match load(settings, &*store).await {
            Ok(view) => show(&view, format, watch)?,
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

fn show(view: &View, format: Format, watch: bool) -> Result<(), Failure> {
    let found = reasons(view);
    let queues = view.queues.iter().map(|stats| (stats, QueueState::of(view, &found, stats)));
    if watch && io::stdout().is_terminal() {
        out::clear_screen()?;
        out::line(timestamp(view.now))?;
    }
    for table in found.iter().filter(|reason| reason.code == ReasonCode::BrokenAdoption) {
        out::warning(format_args!("{}. Run `outbox why`.", table.title));
    }
    match format {
        Format::Json => {
            out::json(&queues.map(|(stats, state)| as_json(view, stats, state)).collect::<Vec<_>>())
        }
        Format::Table => {
            out::table(
                headings(view),
                &queues.map(|(stats, state)| row(view, stats, state)).collect::<Vec<_>>(),
            )?;
            status_notes(&found).for_each(out::note);
            if !view.jobs.is_empty() {
                out::note(format_args!("DELIVERED: {COUNTS_NOTE}"));
            }
            Ok(())
        }
    }
}
