//! Counts and logs the events that match the filter of an endpoints' queue, but have no tenant header.

use std::collections::BTreeMap;
use std::sync::Arc;

use outbox_sinks::Message;
use outbox_store::LogLimit;
use outbox_store::routing::MissingTenants;
use parking_lot::Mutex;
use tracing::warn;

use crate::filter::FanOutTarget;

type TargetLog = (Option<MissingTenants>, LogLimit);

#[derive(Default)]
pub(crate) struct MissingTenantLog(Mutex<BTreeMap<Arc<str>, TargetLog>>);

impl MissingTenantLog {
    pub(crate) fn record(&self, message: &Message<'_>, target: &FanOutTarget, header: &str) {
        let mut targets = self.0.lock();
        let (summary, log) = targets.entry(Arc::clone(&target.queue)).or_default();
        let (total, id) = (summary.as_ref().map_or(0, |so_far| so_far.count) + 1, message.event.id);
        *summary = Some(MissingTenants {
            target: target.queue.to_string(),
            header: header.to_owned(),
            count: total,
            last_id: id,
            last_at: message.claimed_at,
        });
        let is_due = log.is_due();
        drop(targets);
        if is_due {
            let (queue, target_queue) = (message.queue, &*target.queue);
            warn!(queue, target_queue, header, %id, total, "an event has no tenant header, so no endpoint gets it");
        }
    }

    pub(crate) fn summaries(&self) -> Vec<MissingTenants> {
        self.0.lock().values().filter_map(|(summary, _)| summary.clone()).collect()
    }
}
