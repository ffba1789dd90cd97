//! `outbox status`: shows the backlog and delivery rate of each queue.

use std::io::{self, IsTerminal};
use std::time::Duration;

use outbox_admin::format::{duration, number, timestamp};
use outbox_admin::status::job_json::add_figures;
use outbox_admin::status::job_tables::COUNTS_NOTE;
use outbox_admin::status::view::View;
use outbox_admin::why::rules::reasons;
use outbox_admin::why::sink::sink_error;
use outbox_admin::why::verdict::QueueState;
use outbox_runtime::process::status::WORKERS_SINK;
use outbox_store::{QueueStats, Store};
use serde_json::json;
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
    match format {
        Format::Json => {
            out::json(&queues.map(|(stats, state)| as_json(view, stats, state)).collect::<Vec<_>>())
        }
        Format::Table => {
            let headings = [
                "QUEUE",
                "WAITING",
                "IN FLIGHT",
                "DELIVERED",
                "FAILED",
                "BLOCKED KEYS",
                "OLDEST",
                "RATE/MIN",
                "RELAYS",
                "SINK",
                "STATE",
            ];
            out::table(headings, &queues.map(|(stats, state)| row(view, stats, state)).collect::<Vec<_>>())?;
            if !view.jobs.is_empty() {
                out::note(format_args!("DELIVERED: {COUNTS_NOTE}"));
            }
            Ok(())
        }
    }
}

/// A queue's delivery status, aggregated from relay heartbeats.
struct DeliveryStatus {
    delivered: u64,
    /// The number of events delivered in the last complete minute.
    rate: u64,
    relays: usize,
    sink: Option<String>,
}

fn served(view: &View, queue: &str) -> DeliveryStatus {
    let minute = OffsetDateTime::now_utc().unix_timestamp() / 60;
    let reports = || view.relays.iter().filter_map(|relay| relay.report.queues.get(queue));
    let sinks: Vec<_> = view.serving(queue).filter_map(|relay| relay.sink_of(queue)).collect();
    DeliveryStatus {
        delivered: reports().map(|report| report.delivered).sum(),
        rate: reports()
            .map(|report| report.hour(minute - 1)[outbox_runtime::process::status::MINUTES - 1].0)
            .sum(),
        relays: view.serving(queue).count(),
        sink: match view.jobs.contains_key(queue) {
            true => Some(WORKERS_SINK.to_owned()),
            false => sinks.first().map(|(name, _)| (*name).to_owned()),
        },
    }
}

fn as_json(view: &View, stats: &QueueStats, state: QueueState) -> serde_json::Value {
    let served = served(view, &stats.queue);
    let mut value = json!(stats);
    value["delivered"] = json!(served.delivered);
    value["delivered_last_minute"] = json!(served.rate);
    value["relays"] = json!(served.relays);
    value["sink"] = json!(served.sink);
    value["sink_error"] = json!(sink_error(view, &stats.queue));
    value["state"] = json!(state.label());
    if let Some(queue) = view.jobs.get(&stats.queue) {
        add_figures(&mut value, queue);
    }
    value
}

fn row(view: &View, stats: &QueueStats, state: QueueState) -> [String; 11] {
    let served = served(view, &stats.queue);
    [
        stats.queue.clone(),
        number(stats.pending),
        number(stats.processing),
        number(served.delivered),
        number(stats.failed),
        number(stats.blocked_keys),
        stats.oldest_pending_age.map_or_else(|| "-".to_owned(), duration),
        number(served.rate),
        served.relays.to_string(),
        served.sink.unwrap_or_else(|| "-".to_owned()),
        state.label().to_owned(),
    ]
}
