//! Counts and logs the requests that the worker API rejects because of their bearer token.

use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use metrics::{Counter, counter};
use outbox_store::LogLimit;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use tracing::warn;

/// The rejections since the process started. The tokens themselves are never passed here.
#[derive(Debug, Default)]
pub struct RejectedTokens(Mutex<(Option<Rejections>, LogLimit)>);

/// A summary of at least one rejected request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Rejections {
    /// The number of rejected requests.
    pub count: u64,
    /// The time of the latest one.
    #[serde(with = "time::serde::timestamp")]
    pub last_at: OffsetDateTime,
    /// The address that sent the latest one.
    pub last_peer: IpAddr,
}

impl RejectedTokens {
    /// Exports the metric as 0. Otherwise Prometheus's `increase()` would miss the first rejection.
    pub fn register_metric() {
        metric().increment(0);
    }

    /// Records a rejected request.
    pub fn record(&self, peer: IpAddr, cause: &'static str) {
        metric().increment(1);
        let (rejections, log) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (total, peer) = (rejections.map_or(0, |so_far| so_far.count) + 1, peer.to_canonical());
        *rejections = Some(Rejections { count: total, last_at: OffsetDateTime::now_utc(), last_peer: peer });
        if log.is_due() {
            warn!(%peer, cause, total, "the worker API rejected a request's token");
        }
    }

    /// Returns the rejections so far, if there were any.
    pub fn summary(&self) -> Option<Rejections> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).0
    }
}

fn metric() -> Counter {
    counter!("outbox_rejected_tokens_total")
}
