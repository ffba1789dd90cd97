//! The evidence about queues that deliver to customers' endpoints.
//!
//! Some endpoints are always down, so their retries are no stall. An outage on the relay's side looks the same for each
//! delivery, but it makes unrelated endpoints fail together.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use outbox_store::routing::{EndpointCounts, EndpointFilter, EndpointHealth, EndpointState};
use outbox_store::{AdminStore, EventFilter, EventState, QueueStats, Store, StoreError};
use time::OffsetDateTime;

use super::lines::LineProgress;
use crate::status::{EndpointSummary, RelayView};

/// The failures of this many tenants' endpoints, without a success among them, are taken for an outage.
const MIN_OUTAGE_TENANTS: usize = 5;

/// Fewer tenants are enough if no healthy endpoint is left.
const MIN_TOTAL_OUTAGE_TENANTS: usize = 3;

const MAX_READ_ENDPOINTS: u32 = 10_000;
const MAX_READ_DELIVERIES: u32 = 1000;
const MAX_READ_DEAD_LETTERS: u32 = 100;

/// What is known about the endpoints of one queue.
#[derive(Clone, Debug, Default)]
pub struct EndpointProgress {
    /// `None` if the queue has no endpoints, or they cannot be read.
    pub summary: Option<EndpointSummary>,
    /// Whether a recent dead letter is not for an endpoint, because something other than fan-out has written it.
    pub has_other_dead_letters: bool,
    pub lines: LineProgress,
    /// How long the sink has been unavailable to all running relays.
    pub(super) sink_down_for: Option<Duration>,
}

/// Reads the evidence, and counts the endpoints of all queues at most once.
pub(super) struct EndpointReader<'a> {
    pub(super) store: &'a dyn Store,
    pub(super) admin: &'a dyn AdminStore,
    pub(super) processes: &'a [RelayView],
    pub(super) now: OffsetDateTime,
    pub(super) counts: Option<Vec<EndpointCounts>>,
}

impl EndpointReader<'_> {
    /// `idle` is the time since the queue's latest success, or `None` if it is too recent for an outage.
    pub(super) async fn read(
        &mut self,
        stats: &QueueStats,
        idle: Option<Duration>,
    ) -> Result<EndpointProgress, StoreError> {
        let queue = &stats.queue;
        let mut dead_letters = Vec::new();
        if stats.failed > 0 {
            let failed = EventFilter {
                queue: Some(queue.clone()),
                states: vec![EventState::Failed],
                ..EventFilter::default()
            };
            dead_letters =
                self.admin.find(&failed, MAX_READ_DEAD_LETTERS, MAX_READ_DEAD_LETTERS).await?.events;
        }
        let summary = self.summary(queue, idle).await?;
        Ok(EndpointProgress {
            summary,
            lines: LineProgress::default(),
            has_other_dead_letters: dead_letters.iter().any(|event| event.endpoint().is_none()),
            sink_down_for: sink_down_for(self.processes, queue, self.now),
        })
    }

    async fn summary(
        &mut self,
        queue: &str,
        idle: Option<Duration>,
    ) -> Result<Option<EndpointSummary>, StoreError> {
        if self.counts.is_none() {
            self.counts = Some(match self.store.routing().endpoint_counts().await {
                // The sink reports a missing table, and the rest of the survey must not depend on it.
                Err(StoreError::Unfit(_) | StoreError::Failed(_)) => Vec::new(),
                counts => counts?,
            });
        }
        let Some(&EndpointCounts { healthy, failing, disabled, .. }) =
            self.counts.iter().flatten().find(|counts| counts.queue == queue)
        else {
            return Ok(None);
        };
        let mut summary = EndpointSummary { healthy, failing, disabled, outage_seconds: None };
        if let Some(idle) = idle.filter(|_| failing >= MIN_TOTAL_OUTAGE_TENANTS as u64) {
            let (queue, state) = (Some(queue.to_owned()), Some(EndpointState::Failing));
            let filter = EndpointFilter { queue, state, ..EndpointFilter::default() };
            let endpoints = self.store.routing().endpoint_health(&filter, MAX_READ_ENDPOINTS).await?;
            let undelivered = EventFilter {
                queue: filter.queue,
                states: vec![EventState::Waiting, EventState::InFlight, EventState::Failed],
                ..EventFilter::default()
            };
            let found = self.admin.find(&undelivered, MAX_READ_DELIVERIES, MAX_READ_DELIVERIES).await?.events;
            let new = found.iter().filter(|event| self.now - event.created_at < idle);
            let with_new_events = new.filter_map(outbox_store::StoredEvent::endpoint).collect();
            summary.outage_seconds =
                outage(&endpoints, &with_new_events, healthy, idle, self.now).map(|time| time.as_secs());
        }
        Ok(Some(summary))
    }
}

/// Returns `None` if any running relay can use the queue's sink, or if no relay is running.
pub(super) fn sink_down_for(processes: &[RelayView], queue: &str, now: OffsetDateTime) -> Option<Duration> {
    let live = processes.iter().filter(|process| process.is_alive());
    live.filter_map(|process| process.sink_of(queue))
        .map(|(_, sink)| Duration::try_from(now - sink.error.as_ref().and(sink.since)?).ok())
        .min()?
}

/// Returns how long so many endpoints have been failing that they probably have a common cause.
///
/// Idle endpoints stay healthy during an outage, so the share of failing ones proves nothing. Tenants are counted, because one
/// customer can have many endpoints on one server. `with_new_events` has the endpoints that got an event after the latest success.
pub(super) fn outage(
    failing: &[EndpointHealth],
    with_new_events: &HashSet<&str>,
    healthy: u64,
    idle: Duration,
    now: OffsetDateTime,
) -> Option<Duration> {
    let mut tenants = BTreeMap::<&str, Duration>::new();
    for endpoint in failing {
        let Some(since) = endpoint.failing_since else { continue };
        let time = Duration::try_from(now - since).unwrap_or_default();
        // The timeouts of a burst come after its successes, so a late failure alone proves nothing.
        let is_evidence = with_new_events.contains(endpoint.id.as_str()) || failing.len() as u64 > healthy;
        // An endpoint that was already failing while others succeeded has a cause of its own.
        if is_evidence && time < idle || healthy == 0 {
            tenants
                .entry(&endpoint.tenant)
                .and_modify(|longest| *longest = time.max(*longest))
                .or_insert(time);
        }
    }
    let mut times: Vec<_> = tenants.into_values().collect();
    times.sort_unstable();
    let needed = if healthy == 0 { MIN_TOTAL_OUTAGE_TENANTS } else { MIN_OUTAGE_TENANTS };
    times.into_iter().rev().nth(needed - 1)
}
