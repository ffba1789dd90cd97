//! `outbox relays`: who is delivering.

use serde_json::json;

use super::change::operate;
use super::out::{self, Format};
use super::{Failure, database};
use crate::config::ResolvedConfig;
use crate::operate::view::{RelayView, View};
use crate::operate::words::{moment, number, span};

/// `outbox relays`
pub(super) async fn relays(settings: &ResolvedConfig, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let relays = View::relays(operate(&*store)?).await?;
    store.close().await;
    match format {
        Format::Json => out::json(&relays.iter().map(as_json).collect::<Vec<_>>()),
        Format::Table => {
            let rows: Vec<[String; 7]> = relays.iter().map(row).collect();
            out::table(["RELAY", "STATE", "VERSION", "STARTED", "DELIVERED", "QUEUES", "SINKS"], &rows)
        }
    }
}

fn as_json(relay: &RelayView) -> serde_json::Value {
    json!({
        "relay": relay.sign.relay,
        "state": relay.state(),
        "version": relay.sign.version,
        "host": relay.sign.host,
        "started_at": moment(relay.sign.started_at),
        "silent_for": relay.sign.silent_for.as_secs_f64(),
        "report": relay.report,
    })
}

fn row(relay: &RelayView) -> [String; 7] {
    let report = &relay.report;
    let state = match relay.state() {
        word @ ("silent" | "stopped") => format!("{word} for {}", span(relay.sign.silent_for)),
        word => word.to_owned(),
    };
    let sinks = report.sinks.iter().map(|(name, sink)| match &sink.error {
        Some(error) => format!("{name}: {error}"),
        None => name.clone(),
    });
    [
        relay.sign.relay.clone(),
        state,
        relay.sign.version.clone().unwrap_or_else(|| "an older one".to_owned()),
        moment(relay.sign.started_at),
        number(report.queues.values().map(|queue| queue.delivered).sum()),
        report.queues.keys().cloned().collect::<Vec<_>>().join(", "),
        sinks.collect::<Vec<_>>().join(", "),
    ]
}
