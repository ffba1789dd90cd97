//! Finds and inserts the deliveries that one endpoint has missed.
//!
//! The source events are not changed, so no relay fans them out again, and no other endpoint or queue gets a copy. A delivery's id is
//! derived from its source. An unfinished backfill therefore needs no stored selection: the next one finds what is still missing.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use anyhow::anyhow;
use outbox_store::routing::NewCopy;
use outbox_store::{ActionLease, ActionStore, Event, EventFilter, Store, StoreError};
use uuid::Uuid;

/// Maximum number of events whose headers are read per query.
const SOURCE_PAGE_SIZE: usize = 1_000;

/// The payload size at which a transaction gets no further deliveries.
const MAX_TRANSACTION_BYTES: usize = 16 << 20;

/// The missing deliveries of one endpoint.
pub struct Backfill {
    store: Arc<dyn Store>,
    /// The deliveries in the order of their sources, each with the size of its payload.
    missing: VecDeque<(NewCopy, usize)>,
    /// The number of the endpoint's events that already have a delivery, in any state.
    pub existing: u64,
}

impl Backfill {
    /// Reads the events `ids`, which must be in `seq` order. `delivery` returns an event's copy for the endpoint, if it gets one.
    pub(super) async fn read(
        store: Arc<dyn Store>,
        ids: &[Uuid],
        delivery: impl Fn(&Event) -> Result<Option<NewCopy>, String>,
    ) -> anyhow::Result<Self> {
        let (mut missing, mut existing) = (VecDeque::new(), 0);
        for page in ids.chunks(SOURCE_PAGE_SIZE) {
            let mut wanted = Vec::new();
            for source in store.routing().source_events(page.to_vec()).await? {
                let copy = delivery(&source.event).map_err(|error| {
                    anyhow!("cannot copy event {}, so no deliveries were created: {error}", source.event.id)
                })?;
                wanted.extend(copy.map(|copy| (copy, source.payload_bytes)));
            }
            // An empty list would match every event.
            if !wanted.is_empty() {
                let filter = EventFilter::ids(wanted.iter().flat_map(|(copy, _)| copy.ids.iter()).collect());
                let found: HashSet<Uuid> = store.admin().ids(&filter).await?.into_iter().collect();
                existing += wanted.extract_if(.., |(copy, _)| is_among(copy, &found)).count() as u64;
                missing.extend(wanted);
            }
        }
        Ok(Self { store, missing, existing })
    }

    /// Returns the number of deliveries that have yet to be created.
    pub fn missing(&self) -> u64 {
        self.missing.len() as u64
    }

    /// Creates up to `limit` deliveries, and returns the same counts as [`ActionStore::apply_next`]. After an error, the next call
    /// repeats the batch.
    pub(super) async fn apply_next(
        &mut self,
        actions: &dyn ActionStore,
        lease: ActionLease,
        limit: u32,
    ) -> Result<Option<(u64, u64)>, StoreError> {
        let (routing, mut batch, mut bytes) = (self.store.routing(), Vec::new(), 0);
        for (copy, payload_bytes) in self.missing.iter().take(routing.max_copies().min(limit as usize)) {
            batch.push(copy.clone());
            bytes += payload_bytes;
            if bytes >= MAX_TRANSACTION_BYTES {
                break;
            }
        }
        routing.insert_copies(batch.clone()).await?;
        let (processed, created) = (batch.len() as u64, self.count_created(&batch).await?);
        let has_lease = actions.add_progress(lease, processed, created).await?;
        self.missing.drain(..batch.len());
        Ok(has_lease.then_some((processed, created)))
    }

    /// The insert skips a copy if retention has deleted its source. A copy whose source remains was therefore inserted, even if a relay
    /// has already delivered and deleted it.
    async fn count_created(&self, batch: &[NewCopy]) -> Result<u64, StoreError> {
        let filter =
            EventFilter::ids(batch.iter().flat_map(|copy| copy.ids.iter().chain([copy.source_id])).collect());
        let events = self.store.admin().find(&filter, u32::MAX, u32::MAX).await?.events;
        let ids: HashSet<Uuid> = events.iter().map(|event| event.id).collect();
        let seqs: HashSet<i64> = events.iter().map(|event| event.seq).collect();
        Ok(batch.iter().filter(|copy| is_among(copy, &ids) || seqs.contains(&copy.source_seq)).count() as u64)
    }
}

fn is_among(copy: &NewCopy, ids: &HashSet<Uuid>) -> bool {
    copy.ids.iter().any(|id| ids.contains(&id))
}
