//! Shorter forms of store operations, which only tests need.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use async_trait::async_trait;
use outbox_store::{
    Change, ClaimLimits, ClaimOutcome, Claimed, Claimer, FailedEvent, OrphansFrom, QueuePolicy, Selection,
    Store, StoreError, list_dead_letters,
};

/// A claimer that knows its queue's batch size.
pub struct BatchClaimer {
    inner: Box<dyn Claimer>,
    limits: ClaimLimits,
}

impl BatchClaimer {
    /// Claims up to a full batch.
    pub async fn claim(&mut self) -> Result<Claimed, StoreError> {
        Ok(self.claim_within(self.limits).await?.claimed)
    }

    pub async fn claim_within(&mut self, limits: ClaimLimits) -> Result<ClaimOutcome, StoreError> {
        self.inner.claim(limits).await
    }
}

impl Deref for BatchClaimer {
    type Target = dyn Claimer;

    fn deref(&self) -> &Self::Target {
        &*self.inner
    }
}

impl DerefMut for BatchClaimer {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut *self.inner
    }
}

#[async_trait]
pub trait StoreExt: Store {
    fn batch_claimer(&self, policy: Arc<QueuePolicy>) -> BatchClaimer {
        BatchClaimer { limits: ClaimLimits::of(&policy), inner: self.claimer(policy) }
    }

    /// Runs a whole scan for orphans, and returns the number of recovered rows.
    async fn recover_orphans(&self, policy: &QueuePolicy) -> Result<u64, StoreError> {
        let (mut recovered, mut next) = (0, Some(OrphansFrom::default()));
        while let Some(from) = next {
            let batch = self.recover_some_orphans(policy, &from).await?;
            (recovered, next) = (recovered + batch.0, batch.1);
        }
        Ok(recovered)
    }

    async fn failed(&self, selection: &Selection, limit: u32) -> Result<Vec<FailedEvent>, StoreError> {
        list_dead_letters(self.admin(), selection, limit).await
    }

    async fn retry_failed(&self, selection: &Selection) -> Result<u64, StoreError> {
        self.change_failed(selection, &Change::Retry).await
    }

    async fn discard_failed(&self, selection: &Selection) -> Result<u64, StoreError> {
        self.change_failed(selection, &Change::Discard).await
    }

    /// Changes the selected dead letters in one transaction, without an entry in the audit log.
    async fn change_failed(&self, selection: &Selection, change: &Change) -> Result<u64, StoreError> {
        let ids = match selection {
            Selection::Ids(ids) => ids.clone(),
            _ => {
                let mut failed = self.failed(selection, u32::MAX).await?;
                failed.sort_by_key(|event| event.seq);
                failed.iter().map(|event| event.id).collect()
            }
        };
        self.admin().change(change, &ids, None).await
    }
}

impl<S: Store + ?Sized> StoreExt for S {}
