//! Validates a `[queues.NAME.fan_out]` table.

use std::collections::BTreeMap;
use std::sync::Arc;

use outbox_routing::{FanOutSettings, FanOutTarget, Filter, deleting_job_queue};
use outbox_runtime::hints::closest;
use outbox_store::Published;

use super::format::{FileConfig, FilterText, OnUnmatched, QueueOptions};
use super::sink_kind::{ResolvedSink, SinkKind};
use crate::settings::EnvelopeFormat;

/// Returns the name of the sink that fans a queue out.
pub(super) fn sink_name(queue: &str) -> String {
    format!("{queue}.fan_out")
}

/// Adds a sink for each queue that has `fan_out`.
pub(super) fn add_sinks(
    config: &FileConfig,
    sinks: &mut BTreeMap<String, ResolvedSink>,
    problems: &mut Vec<String>,
) {
    for (name, queue) in config.queues.iter().filter(|(_, queue)| !queue.workers) {
        let mut problem = |text: String| problems.push(format!("queues.{name}.{text}"));
        let Some(filters) = &queue.fan_out else {
            if queue.on_unmatched.is_some() {
                problem("on_unmatched applies only to a queue with `fan_out`: remove it".to_owned());
            }
            continue;
        };
        for (key, _) in [("sink", &queue.sink), ("destination", &queue.destination)]
            .iter()
            .filter(|(_, value)| value.is_some())
        {
            problem(format!("{key} cannot be combined with `fan_out`: set it in a target queue instead"));
        }
        if filters.is_empty() {
            problem("fan_out has no targets: add one, such as mail = \"true\"".to_owned());
        }
        let mut targets = Vec::new();
        for (target_name, filter) in filters {
            match target(target_name, filter, config, sinks) {
                Ok(target) => targets.push(target),
                Err(text) => problem(format!("fan_out.{target_name}: {text}")),
            }
        }
        let kind = SinkKind::FanOut(Arc::new(FanOutSettings {
            targets,
            drops_unmatched: queue.on_unmatched == Some(OnUnmatched::Drop),
            policy: queue.policy(name),
        }));
        if sinks.insert(sink_name(name), ResolvedSink { kind, envelope: EnvelopeFormat::Raw }).is_some() {
            problem(format!("fan_out needs the sink name {:?}: rename that sink", sink_name(name)));
        }
    }
}

fn target(
    name: &str,
    filter: &FilterText,
    config: &FileConfig,
    sinks: &BTreeMap<String, ResolvedSink>,
) -> Result<FanOutTarget, String> {
    let stored = QueueOptions::default();
    let listed = config.workers.queues.iter().any(|listed| listed == name).then_some(&stored);
    let Some(queue) = config.queues.get(name).or(listed) else {
        let known: Vec<&str> = config.queues.keys().map(String::as_str).collect();
        let hint =
            closest(name, &known).map(|guess| format!("; did you mean {guess:?}?")).unwrap_or_default();
        return Err(format!(
            "no such queue is configured: add [queues.{name}] with a `sink` or `workers = true`{hint}"
        ));
    };
    if queue.fan_out.is_some() {
        return Err("a target cannot have `fan_out` itself: list its targets here instead".to_owned());
    }
    if queue.workers && queue.published == Published::Delete {
        return Err(deleting_job_queue(name));
    }
    let filter = match filter {
        FilterText::Constant(value) => Filter::parse(&value.to_string())?,
        FilterText::Expression(source) => Filter::parse(source)?,
    };
    let sink = queue.sink.as_ref().and_then(|sink| sinks.get(sink));
    let tenant_header = sink.and_then(|sink| sink.kind.tenant_header()).map(str::to_owned);
    let keeps_destination = queue.destination.is_none() && tenant_header.is_none();
    Ok(FanOutTarget { queue: name.into(), filter, keeps_destination, tenant_header })
}
