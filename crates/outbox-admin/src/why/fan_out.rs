//! Diagnoses relays that bypass a queue's fan-out or endpoints, and events without a tenant. Explains events that were fanned out.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_runtime::status::SinkReport;
use outbox_store::QueueStats;
use outbox_store::routing::MissingTenants;

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use crate::command_line::CommandLine;
use crate::format::{duration, events, sentence, since};
use crate::status::view::View;

/// How long an event without a tenant is reported.
const MISSING_TENANT_NOTICE_TIME: Duration = Duration::from_hours(1);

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

/// Reports recent events that reached no endpoint because they had no tenant header. Relays that have stopped count too.
pub(super) fn missing_tenants(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let name = queue.queue.as_str();
    let sinks = view.relays.iter().filter_map(|relay| relay.sink_of(name));
    let mut by_target = BTreeMap::<&str, (u64, &MissingTenants)>::new();
    for missing in sinks.flat_map(|(_, sink)| &sink.missing_tenants) {
        if since(view.now, missing.last_at) < MISSING_TENANT_NOTICE_TIME {
            let (count, latest) = by_target.entry(&missing.target).or_insert((0, missing));
            *count += missing.count;
            *latest = std::cmp::max_by_key(*latest, missing, |one| one.last_at);
        }
    }
    let reason = |(count, latest): (u64, &MissingTenants)| {
        let MissingTenants { target, header, .. } = latest;
        let title = format!("Queue {name:?}: events without the header {header:?} reach no endpoint");
        let text = format!(
            "{} matched the filter of queue {target:?} but named no tenant, most recently {} ago. Such events count as delivered. Set the header in your application, or exclude the events in the filter.",
            events(count),
            duration(since(view.now, latest.last_at))
        );
        let command = CommandLine::new("show").operand(latest.last_id);
        Reason::new(ReasonCode::MissingTenant, Severity::Notice, title, text)
            .holding(name, 0)
            .command(&command)
    };
    by_target.into_values().map(reason).collect()
}

/// Explains a delivered event of a queue that is fanned out.
pub(super) fn describe_copies(receipt: Option<&str>) -> String {
    let receipt = receipt.map(|receipt| format!("Receipt: {} ", sentence(receipt))).unwrap_or_default();
    format!(
        "{receipt}Its queue is fanned out, so the receipt lists the queues that got a copy. Each copy is delivered separately. An endpoint gets a copy only if it is enabled, and matches the event's tenant header and type. A replay makes only the copies that are missing."
    )
}
