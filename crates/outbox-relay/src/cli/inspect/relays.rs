//! `outbox relays`: lists the relay and worker processes, and the status of their sinks.

use outbox_admin::access::unless_blocked;
use outbox_admin::format::{duration, number, timestamp};
use outbox_admin::vocabulary::Vocabulary;
use outbox_runtime::status::WORKERS_SINK;
use outbox_runtime::status::{RelayState, RelayView};
use serde_json::json;

use crate::cli::shared::database;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::config::ResolvedConfig;

/// Runs `outbox relays`.
pub(crate) async fn relays(settings: &ResolvedConfig, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let mut relays = unless_blocked(&*store, RelayView::all(store.admin())).await?;
    // The JSON lists a stopped engine like a stopped relay, so that scripts can read its last report.
    relays.retain(|relay| !relay.is_finished_worker() || format == Format::Json && relay.is_engine());
    store.close().await;
    match format {
        Format::Json => out::json(&relays.iter().map(as_json).collect::<Vec<_>>()),
        Format::Table => {
            let rows: Vec<[String; 8]> = relays.iter().map(row).collect();
            let words =
                Vocabulary::new(!relays.is_empty() && relays.iter().all(|relay| relay.report.is_worker));
            let finished = words.heading("DELIVERED");
            out::table(
                ["PROCESS", "KIND", "STATE", "VERSION", "STARTED", &finished, "QUEUES", "SINKS"],
                &rows,
            )
        }
    }
}

fn as_json(relay: &RelayView) -> serde_json::Value {
    json!({
        "relay": relay.heartbeat.relay,
        "state": relay.state(),
        "version": relay.heartbeat.version,
        "host": relay.heartbeat.host,
        "started_at": timestamp(relay.heartbeat.started_at),
        "silent_for": relay.heartbeat.silent_for.as_secs_f64(),
        "report": relay.report,
    })
}

fn row(relay: &RelayView) -> [String; 8] {
    let report = &relay.report;
    let state = match relay.state() {
        RelayState::Unresponsive | RelayState::Stopped => {
            format!("{} for {}", relay.state_label(), duration(relay.heartbeat.silent_for))
        }
        _ => relay.state_label().to_owned(),
    };
    let sinks = report.sinks.iter().map(|(name, sink)| match &sink.error {
        Some(error) => format!("{name} (unavailable: {error})"),
        None => name.clone(),
    });
    let serves_workers = !relay.is_worker() && report.queues.values().any(|queue| queue.jobs.is_some());
    let workers = serves_workers.then(|| WORKERS_SINK.to_owned());
    [
        relay.heartbeat.relay.clone(),
        relay.kind(),
        state,
        relay.heartbeat.version.clone().unwrap_or_else(|| "unknown (no heartbeat)".to_owned()),
        timestamp(relay.heartbeat.started_at),
        number(report.queues.values().map(|queue| queue.delivered).sum()),
        report.queues.keys().cloned().collect::<Vec<_>>().join(", "),
        sinks.chain(workers).collect::<Vec<_>>().join(", "),
    ]
}
