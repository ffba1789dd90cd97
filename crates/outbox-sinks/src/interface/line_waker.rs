//! The [`LineWaker`] trait.

use async_trait::async_trait;
use outbox_store::StoreError;
use outbox_store::limits::RateLimit;

/// Moves the [lines](outbox_store::lines) of one queue, and records the health of their endpoints. The queue's claim loop drives it.
///
/// All methods can be cancelled.
#[async_trait]
pub trait LineWaker: Send + Sync {
    /// Makes as many waiting deliveries due as their endpoints have room for. Returns whether there were any. It makes no
    /// query if there is nothing to do, and logs its errors.
    async fn wake(&mut self) -> bool;

    /// Waits until [`LineWaker::wake`] may have something to do, which takes at most a second.
    async fn changed(&mut self);

    /// Looks at every line, for a queue that has nothing due or in flight. Returns whether the queue must claim again.
    async fn wake_idle_queue(&mut self) -> Result<bool, StoreError>;

    /// Notes that the queue's rate limit has held back a claim. It gets the limit of this relay's configuration.
    fn reach_limit(&mut self, _limit: RateLimit) {}

    /// Notes that a claim has left nothing that could be claimed now.
    fn reach_end(&mut self) {}

    /// Records the remaining results, after the queue's last batch has ended.
    async fn finish(&mut self);
}
