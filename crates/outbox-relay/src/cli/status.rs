//! `outbox status`: shows the backlog and delivery rate of each queue.

use std::io::{self, IsTerminal};
use std::time::Duration;

use outbox_store::{QueueStats, Store};
use serde_json::json;
use time::OffsetDateTime;

use super::failure::Failure;
use super::out::{self, Format};
use super::{database, jobs};
use crate::config::ResolvedConfig;
use crate::operate::format::{duration, number};
use crate::operate::job_tables::COUNTS_NOTE;
use crate::operate::view::{Configured, View};
use crate::status_report::WORKERS_SINK;

/// The refresh interval of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// Runs `outbox status`.
pub(super) async fn status(settings: &ResolvedConfig, format: Format, watch: bool) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    loop {
        let shown = show(settings, &*store, format, watch).await;
        if !watch || shown.is_err() {
            store.close().await;
            return shown;
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

async fn show(
    settings: &ResolvedConfig,
    store: &dyn Store,
    format: Format,
    watch: bool,
) -> Result<(), Failure> {
    let view = View::of(store, Configured::of(settings)).await?;
    view.require_unlocked()?;
    if watch && io::stdout().is_terminal() {
        out::clear_screen()?;
        out::line(crate::operate::format::timestamp(view.now))?;
    }
    match format {
        Format::Json => out::json(&view.queues.iter().map(|stats| as_json(&view, stats)).collect::<Vec<_>>()),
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
            out::table(headings, &view.queues.iter().map(|stats| row(&view, stats)).collect::<Vec<_>>())?;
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
    sink_error: Option<String>,
}

fn served(view: &View, queue: &str) -> DeliveryStatus {
    let minute = OffsetDateTime::now_utc().unix_timestamp() / 60;
    let reports = || view.relays.iter().filter_map(|relay| relay.report.queues.get(queue));
    let sinks: Vec<_> = view.serving(queue).filter_map(|relay| relay.sink_of(queue)).collect();
    DeliveryStatus {
        delivered: reports().map(|report| report.delivered).sum(),
        rate: reports().map(|report| report.hour(minute - 1)[crate::status_report::MINUTES - 1].0).sum(),
        relays: view.serving(queue).count(),
        sink: match view.jobs.contains_key(queue) {
            true => Some(WORKERS_SINK.to_owned()),
            false => sinks.first().map(|(name, _)| (*name).to_owned()),
        },
        sink_error: sinks.iter().find_map(|(_, sink)| sink.error.clone()),
    }
}

fn as_json(view: &View, stats: &QueueStats) -> serde_json::Value {
    let served = served(view, &stats.queue);
    let mut value = json!(stats);
    value["delivered"] = json!(served.delivered);
    value["delivered_last_minute"] = json!(served.rate);
    value["relays"] = json!(served.relays);
    value["sink"] = json!(served.sink);
    value["sink_error"] = json!(served.sink_error);
    if let Some(queue) = view.jobs.get(&stats.queue) {
        jobs::add_figures(&mut value, queue);
    }
    value
}

fn row(view: &View, stats: &QueueStats) -> [String; 11] {
    let served = served(view, &stats.queue);
    let state = match &served.sink_error {
        _ if stats.paused => "paused",
        Some(_) => "sink unavailable",
        None if view.jobs.get(&stats.queue).is_some_and(|jobs| jobs.workers.is_empty()) => "no worker",
        None => "enabled",
    };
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
        state.to_owned(),
    ]
}
