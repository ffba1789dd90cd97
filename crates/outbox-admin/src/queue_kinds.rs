//! Tells jobs from events, for the commands that do not load a whole [`View`](crate::status::view::View).

use std::collections::BTreeSet;

use outbox_schema::{KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE};
use outbox_store::{AdminStore, EventFilter, Store, StoreError};
use uuid::Uuid;

use crate::actions::PAGE_SIZE;
use crate::status::view::Configured;
use crate::vocabulary::Vocabulary;

/// The queues that are known to have workers, and those that are known to have a sink.
pub struct QueueKinds {
    with_workers: BTreeSet<String>,
    with_sink: BTreeSet<String>,
}

impl QueueKinds {
    pub async fn load(store: &dyn Store, configured: Configured) -> Result<Self, StoreError> {
        let stored = store.jobs().job_queues().await?.into_iter().map(|queue| queue.name);
        let with_workers: BTreeSet<_> = stored.chain(configured.job_queues).collect();
        let with_sink = configured.queues.into_iter().filter(|queue| !with_workers.contains(queue)).collect();
        Ok(Self { with_workers, with_sink })
    }

    /// Returns whether a row is a job. Until its queue has had a worker, the only evidence is its aggregate type.
    pub fn is_job(&self, queue: &str, aggregate_type: &str) -> bool {
        self.with_workers.contains(queue)
            || !self.with_sink.contains(queue)
                && [KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE].contains(&aggregate_type)
    }

    /// Returns the words for one queue, or for all queues.
    pub fn words_for_queue(&self, queue: Option<&str>) -> Vocabulary {
        Vocabulary::new(match queue {
            Some(queue) => self.with_workers.contains(queue),
            None => self.with_sink.is_empty() && !self.with_workers.is_empty(),
        })
    }

    /// Returns the words for these rows. `queue` is their queue, if the operator has named it.
    pub async fn words_for_ids(
        &self,
        admin: &dyn AdminStore,
        ids: &[Uuid],
        queue: Option<&str>,
    ) -> Result<Vocabulary, StoreError> {
        let is_known = |queue| self.with_workers.contains(queue) || self.with_sink.contains(queue);
        if ids.is_empty() || queue.is_some_and(is_known) {
            return Ok(self.words_for_queue(queue));
        }
        for page in ids.chunks(PAGE_SIZE as usize) {
            let rows = admin.find(&EventFilter::ids(page.to_vec()), PAGE_SIZE, PAGE_SIZE).await?.events;
            if rows.is_empty() || !rows.iter().all(|row| self.is_job(&row.queue, &row.aggregate_type)) {
                return Ok(Vocabulary::Event);
            }
        }
        Ok(Vocabulary::Job)
    }
}
