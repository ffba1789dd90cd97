//! Notices that this relay cannot reach the endpoints that other relays can.
//!
//! Failures alone prove nothing, because a relay may get only the deliveries of dead endpoints. The evidence
//! is an endpoint that has accepted another relay's request between two of this relay's failures.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use tokio::time::Instant;

/// One customer's firewall or unreliable server could give the same evidence.
const MIN_TENANTS: usize = 3;

/// A relay that was repaired may get no delivery with which to show that.
const MAX_EVIDENCE_AGE: Duration = Duration::from_mins(15);

const MAX_ENDPOINTS: usize = 10_000;

/// The requests since this relay last got a response from any endpoint.
#[derive(Default)]
pub(super) struct Reachability {
    /// When each endpoint first failed to respond.
    unreached: HashMap<String, Instant>,
    /// The tenants that other relays have reached in the meantime.
    tenants: HashSet<String>,
    /// The times of the first and the latest evidence, and the latest error.
    evidence: Option<(Instant, Instant, String)>,
}

impl Reachability {
    pub(super) fn record_response(&mut self) {
        *self = Self::default();
    }

    /// Records a request without a response. `working_at` is its start, if the endpoint had no error then.
    pub(super) fn record_failure(
        &mut self,
        id: &str,
        tenant: &str,
        working_at: Option<Instant>,
        error: &str,
    ) {
        let now = Instant::now();
        match self.unreached.get(id) {
            Some(failed_at) if working_at.is_some_and(|at| at > *failed_at) => {
                self.tenants.insert(tenant.to_owned());
                let first = self.evidence.as_ref().map_or(*failed_at, |(first, ..)| *first);
                self.evidence = Some((first, now, error.to_owned()));
            }
            None if self.unreached.len() < MAX_ENDPOINTS => {
                self.unreached.insert(id.to_owned(), now);
            }
            _ => {}
        }
    }

    /// See [`InternalSink::network_fault`](crate::interface::InternalSink::network_fault).
    pub(super) fn fault(&self) -> Option<(Duration, String)> {
        let (first, latest, error) = self.evidence.as_ref()?;
        (self.tenants.len() >= MIN_TENANTS && latest.elapsed() < MAX_EVIDENCE_AGE)
            .then(|| (first.elapsed(), format!("cannot reach endpoints that other relays reach: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_relay_is_at_fault_only_while_others_reach_the_same_endpoints() {
        // Each letter is the tenant of one endpoint.
        let fail = |relay: &mut Reachability, tenants: &str, working_at| {
            for (id, tenant) in tenants.char_indices() {
                relay.record_failure(&id.to_string(), &tenant.to_string(), working_at, "timed out");
            }
            relay.fault().is_some()
        };
        let (relay, start) = (&mut Reachability::default(), Some(Instant::now()));
        assert!(!fail(relay, "abc", start), "the endpoints may have just died");
        advance(Duration::from_secs(1)).await;
        let later = Some(Instant::now());
        assert!(!fail(relay, "abc", start), "these requests were already in flight");
        assert!(!fail(relay, "abc", None), "these are retries and probes");
        assert!(!fail(relay, "aab", later));
        assert!(fail(relay, "abc", later));
        advance(MAX_EVIDENCE_AGE).await;
        assert!(!fail(relay, "abc", None));
        assert!(fail(relay, "a", later));
        relay.record_response();
        assert!(!fail(relay, "abc", later));
    }
}
