//! Runs the steps of a sweep. Each step searches on the read connection, and then changes what it has found in short write
//! transactions. A step that finds nothing does not take the write lock.

use futures_util::future::try_join_all;
use outbox_store::{PurgeBatch, PurgeCursor, QueuePolicy, StoreError, Swept};

use super::{ROWS_PER_TRANSACTION, SqliteStore};
use crate::{retention, sweep};

impl SqliteStore {
    pub(super) async fn recover_expired_claim(
        &self,
        policy: &QueuePolicy,
    ) -> Result<Option<Swept>, StoreError> {
        loop {
            let (search, policy) = (policy.clone(), policy.clone());
            let Some(lost) = self.read(move |conn| sweep::find_lost_rows(conn, &search)).await? else {
                return Ok(None);
            };
            // If another process was faster, look for the next claim.
            if let Some(swept) = self.write(move |conn| sweep::sweep(conn, &policy, &lost)).await? {
                return Ok(Some(swept));
            }
        }
    }

    pub(super) async fn release_headless_keys(&self, policy: &QueuePolicy) -> Result<(), StoreError> {
        let search = policy.clone();
        let blocks = self.read(move |conn| sweep::find_headless(conn, &search)).await?;
        for blocks in blocks.chunks(ROWS_PER_TRANSACTION as usize) {
            let (policy, blocks) = (policy.clone(), blocks.to_vec());
            self.write(move |conn| sweep::release_headless(conn, &policy, &blocks)).await?;
        }
        Ok(())
    }

    /// Deletes up to `limit` expired rows, however many other rows come first.
    pub(super) async fn purge_up_to(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError> {
        let mut left = u64::from(limit);
        for start in PurgeCursor::starts() {
            let mut next = Some(start);
            while let Some(from) = next.filter(|_| left > 0) {
                let batch = self.purge_page(policy, &from, ROWS_PER_TRANSACTION, left).await?;
                (left, next) = (left - batch.deleted, batch.next);
            }
        }
        Ok(u64::from(limit) - left)
    }

    /// Reads `page_size` rows after `from`, and deletes up to `max_deleted` of them.
    pub(super) async fn purge_page(
        &self,
        policy: &QueuePolicy,
        from: &PurgeCursor,
        page_size: u32,
        max_deleted: u64,
    ) -> Result<PurgeBatch, StoreError> {
        let (search, start) = (policy.clone(), from.clone());
        let mut page = self.read(move |conn| retention::scan(conn, &search, &start, page_size)).await?;
        page.seqs.truncate(usize::try_from(max_deleted).unwrap_or(usize::MAX));
        // The writer serves its callers in turn. With only one transaction waiting, retention would get no more turns
        // than a queue that delivers a backlog, and would fall behind it.
        let transactions = page.seqs.chunks(ROWS_PER_TRANSACTION as usize).map(|seqs| {
            let (policy, scan, seqs) = (policy.clone(), from.clone(), seqs.to_vec());
            self.write(move |conn| retention::delete(conn, &policy, &scan, &seqs))
        });
        let deleted = try_join_all(transactions).await?.into_iter().sum();
        Ok(PurgeBatch::new(deleted, page.rows_read, page.next))
    }

    /// Deletes the selection of an action that has ended. After an error, [`retention::purge_history`] deletes the rest.
    pub(super) async fn purge_selection(&self, action: i64) {
        loop {
            match self.write(move |conn| retention::purge_selection(conn, &[action])).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    return tracing::debug!(action, %error, "cannot delete the selection of an action");
                }
            }
        }
    }
}
