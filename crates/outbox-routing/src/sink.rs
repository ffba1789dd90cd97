//! The sink that inserts the copies of a batch.
//!
//! A copy's id is derived from its source, so repeating a batch inserts only the copies that are missing.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use outbox_sinks::internal::InternalSink;
use outbox_sinks::{ErrorKind, Message, Progress, Report, Scope, SendError, SendResult};
use outbox_store::routing::RoutingStore;
use outbox_store::{Ordering, Published, Store, StoreError};
use tokio::time::{Instant, timeout_at};

use crate::copies::{Routed, Subscribers};
use crate::filter::{FanOutSettings, deleting_job_queue};

/// The payload size at which a transaction gets no further copies.
const MAX_TRANSACTION_BYTES: usize = 16 << 20;

pub struct FanOut {
    settings: Arc<FanOutSettings>,
    store: Arc<dyn Store>,
}

impl FanOut {
    pub fn new(settings: Arc<FanOutSettings>, store: Arc<dyn Store>) -> Self {
        Self { settings, store }
    }

    /// Reads the endpoints of the events' tenants, by target and tenant.
    async fn subscribers(
        &self,
        store: &dyn RoutingStore,
        events: &[Routed<'_>],
    ) -> Result<Vec<HashMap<String, Subscribers>>, StoreError> {
        let mut found = vec![HashMap::<_, Subscribers>::new(); self.settings.targets.len()];
        for (index, target) in self.settings.targets.iter().enumerate() {
            let matching = events.iter().filter(|routed| routed.targets.contains(&index));
            let tenants: BTreeSet<&str> = matching.filter_map(|routed| routed.tenant(target)).collect();
            if tenants.is_empty() {
                continue;
            }
            for row in
                store.subscriptions(&target.queue, tenants.into_iter().map(str::to_owned).collect()).await?
            {
                let types = row.event_types.map(|json| serde_json::from_str(&json).unwrap_or_default());
                found[index].entry(row.tenant).or_default().push((row.endpoint, types));
            }
        }
        Ok(found)
    }

    /// Inserts the copies of the events in order, and calls `accept` for each event once all of its copies have committed.
    async fn copy(
        &self,
        events: &[Routed<'_>],
        progress: &Progress,
        mut accept: impl FnMut(usize, String),
    ) -> Result<(), StoreError> {
        let store = self.store.routing();
        let subscribers = self.subscribers(store, events).await?;
        let (mut copies, mut bytes, mut receipts) = (Vec::new(), 0, Vec::new());
        for routed in events {
            let mut queues = Vec::new();
            for &index in &routed.targets {
                let target = &self.settings.targets[index];
                let new_copies = routed.copies(target, &subscribers[index]);
                queues.extend((!new_copies.is_empty()).then_some(&*target.queue));
                for copy in new_copies {
                    if copies.len() >= store.max_copies() || bytes >= MAX_TRANSACTION_BYTES {
                        store.insert_copies(std::mem::take(&mut copies)).await?;
                        receipts.drain(..).for_each(|(index, receipt)| accept(index, receipt));
                        if progress.is_over() {
                            return Ok(());
                        }
                        bytes = 0;
                    }
                    bytes += routed.event.payload.len() + copy.headers.len();
                    copies.push(copy);
                }
            }
            receipts.push((
                routed.index,
                if queues.is_empty() { "no copies".to_owned() } else { queues.join(", ") },
            ));
        }
        if !copies.is_empty() {
            store.insert_copies(copies).await?;
        }
        receipts.into_iter().for_each(|(index, receipt)| accept(index, receipt));
        Ok(())
    }

    /// Runs the sink's statements without rows, which shows a missing table or privilege.
    async fn try_statements(&self) -> Result<(), StoreError> {
        let store = self.store.routing();
        for target in self.settings.targets.iter().filter(|target| target.tenant_header.is_some()) {
            store.subscriptions(&target.queue, Vec::new()).await?;
        }
        store.insert_copies(Vec::new()).await
    }
}

#[async_trait]
impl InternalSink for FanOut {
    fn kind(&self) -> &'static str {
        outbox_runtime::status::SinkReport::FAN_OUT
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let sent = Instant::now();
        let mut reports = vec![Report::new(SendResult::Unsent, sent); batch.len()];
        let (mut events, mut blocked) = (Vec::new(), HashSet::new());
        for (index, message) in batch.iter().enumerate() {
            match Routed::new(index, message, &self.settings) {
                _ if blocked.contains(&message.event.key()) => {}
                Ok(routed) => events.push(routed),
                Err(error) => {
                    reports[index].seen = SendResult::refused(ErrorKind::Message, error);
                    let blocks_key = self.settings.policy.failed_blocks(&message.event.aggregate_type);
                    blocked.extend(blocks_key.then(|| message.event.key()));
                }
            }
        }
        // One row can fail a whole statement, for example through an application's trigger. Halving isolates that row.
        let (mut parts, mut rejected_keys) = (vec![events], HashSet::new());
        while let Some(mut part) = parts.pop().filter(|_| !progress.is_over()) {
            let is_ordered = self.settings.policy.ordering == Ordering::Key;
            part.retain(|routed| !(is_ordered && rejected_keys.contains(&routed.event.key())));
            let accept = |index: usize, receipt| {
                reports[index].seen = SendResult::Accepted { receipt: Some(receipt) };
                progress.accepted(index, reports[index].clone());
            };
            let result = timeout_at(progress.deadline(), self.copy(&part, progress, accept)).await;
            part.retain(|routed| !reports[routed.index].seen.is_accepted());
            let error = match result {
                Ok(Ok(())) => continue,
                Ok(Err(StoreError::Failed(_))) if part.len() > 1 => {
                    parts.extend([part.split_off(part.len() / 2), part]);
                    continue;
                }
                Ok(Err(error)) => error,
                // Isolating many rows can take until the deadline, although the database responds.
                Err(_) if !rejected_keys.is_empty() => break,
                Err(_) => StoreError::Unavailable("no response before the deadline".into()),
            };
            let Some(routed) = part.first() else { break };
            // An event is not the cause of an error that also occurs without rows.
            let is_rejected = matches!(error, StoreError::Failed(_))
                && (!rejected_keys.is_empty()
                    || matches!(timeout_at(progress.deadline(), self.try_statements()).await, Ok(Ok(()))));
            let kind = if is_rejected { ErrorKind::Unclear } else { ErrorKind::Sink };
            reports[routed.index].seen = SendResult::refused(kind, format!("cannot copy the event: {error}"));
            if !is_rejected {
                break;
            }
            rejected_keys.insert(routed.event.key());
        }
        reports
    }

    fn place(&self, _message: &Message<'_>) -> Scope {
        Scope::Sink
    }

    fn reports_causes(&self) -> bool {
        true
    }

    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        self.reach(deadline).await?;
        let queues: Vec<&str> = self.settings.targets.iter().map(|target| &*target.queue).collect();
        // A queue in `workers.queues` has its policy only in the database.
        for queue in self.store.jobs().job_queues().await.map_err(SendError::outage)? {
            if queues.contains(&&*queue.name)
                && queue.policy().is_ok_and(|policy| policy.published == Published::Delete)
            {
                return Err(SendError::outage(deleting_job_queue(&queue.name)));
            }
        }
        Ok(format!("copies to {}", queues.join(", ")))
    }

    async fn reach(&self, _deadline: Instant) -> Result<(), SendError> {
        self.try_statements().await.map_err(SendError::outage)
    }
}
