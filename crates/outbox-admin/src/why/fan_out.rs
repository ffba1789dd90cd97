//! Diagnoses relays that bypass a queue's fan-out or endpoints. Explains events that were fanned out.

use outbox_runtime::status::SinkReport;
use outbox_store::QueueStats;

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use crate::command_line::CommandLine;
use crate::format::sentence;
use crate::status::view::View;

/// Reports a relay that still has an ordinary sink for a queue that another relay fans out or delivers to endpoints.
pub(super) fn mixed_sinks(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let sinks =
        || view.serving(name).filter_map(|relay| Some((&relay.heartbeat.relay, relay.sink_of(name)?)));
    let routes = [
        (SinkReport::FAN_OUT, "is fanned out", "no copies are made of them"),
        (SinkReport::ENDPOINTS, "has endpoints", "they never reach their endpoints"),
    ];
    routes.into_iter().find_map(|(kind, role, effect)| {
        let (router, _) = sinks().find(|(_, (_, sink))| sink.kind == kind)?;
        let (relay, (sink, _)) = sinks().find(|(_, (_, sink))| sink.kind != kind)?;
        let title = format!("Queue {name:?} {role}, but is also delivered to a sink");
        let text = format!(
            "Relay {relay} sends events to sink {sink:?}, so {effect}. Give it the same configuration as relay {router}, and restart it. Then replay the events that it delivered."
        );
        let reason = Reason::new(ReasonCode::MixedConsumers, Severity::NeedsAttention, title, text);
        Some(reason.holding(name, 0).command(&CommandLine::new("relays")))
    })
}

/// Explains a delivered event of a queue that is fanned out.
pub(super) fn describe_copies(receipt: Option<&str>) -> String {
    let receipt = receipt.map(|receipt| format!("Receipt: {} ", sentence(receipt))).unwrap_or_default();
    format!(
        "{receipt}Its queue is fanned out, so the receipt lists the queues that got a copy. Each copy is delivered separately. An endpoint gets a copy only if it is enabled, and matches the event's tenant header and type. A replay makes only the copies that are missing."
    )
}
