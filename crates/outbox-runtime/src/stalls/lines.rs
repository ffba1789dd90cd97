//! The evidence about the lines in which deliveries wait for their endpoints.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use outbox_store::lines::{Line, LineId};
use outbox_store::routing::{EndpointFilter, EndpointHealth, EndpointState};
use outbox_store::{AdminStore, EventFilter, EventState, OutstandingRow, Store, StoreError};
use time::OffsetDateTime;

use crate::status::{FirstRow, RelayView};

/// An endpoint's waiting deliveries are counted up to this number.
pub const MAX_COUNTED_DELIVERIES: u32 = 10_000;

const MAX_READ_LINES: u32 = 1000;
const MAX_READ_IN_FLIGHT: u32 = 5000;

/// The lines of one queue.
#[derive(Clone, Debug, Default)]
pub struct LineProgress {
    /// The lines whose endpoints can be read, oldest first.
    pub lines: Vec<(Line, EndpointHealth)>,
    /// The first delivery of the oldest line whose endpoint could take requests, but has none in flight. Its age is the time for which
    /// the line has not moved.
    pub(super) idle: Option<OutstandingRow>,
}

impl LineProgress {
    pub fn of_healthy_endpoints(&self) -> impl Iterator<Item = &(Line, EndpointHealth)> {
        self.lines.iter().filter(|(_, endpoint)| endpoint.state() == EndpointState::Healthy)
    }

    /// Reads a queue's lines. Also returns the observation to publish.
    pub(super) async fn read(
        store: &dyn Store,
        admin: &dyn AdminStore,
        queue: &str,
        processes: &[RelayView],
        now: OffsetDateTime,
    ) -> Result<(Self, Option<FirstRow>), StoreError> {
        let routing = store.routing();
        let mut lines = routing.lines(queue, LineId::FIRST, MAX_READ_LINES).await?;
        if lines.is_empty() {
            return Ok((Self::default(), None));
        }
        lines.sort_by_key(|line| line.first_seq);
        let in_flight = EventFilter {
            queue: Some(queue.to_owned()),
            states: vec![EventState::InFlight],
            ..EventFilter::default()
        };
        let in_flight = admin.find(&in_flight, MAX_READ_IN_FLIGHT, MAX_READ_IN_FLIGHT).await?.events;
        let busy: HashSet<&str> = in_flight.iter().filter_map(outbox_store::StoredEvent::endpoint).collect();
        let ids = lines.iter().map(|line| line.endpoint.as_str()).chain(busy.iter().copied());
        let ids = ids.filter(|id| id.is_ascii()).map(str::to_owned).collect();
        let filter = EndpointFilter { ids: Some(ids), ..EndpointFilter::default() };
        let endpoints = routing.endpoint_health(&filter, MAX_READ_LINES + MAX_READ_IN_FLIGHT).await?;
        let endpoints: HashMap<&str, &EndpointHealth> =
            endpoints.iter().map(|one| (one.id.as_str(), one)).collect();
        let busy_tenants = busy.iter().filter_map(|id| Some(endpoints.get(id)?.tenant.as_str())).collect();
        let with_endpoint = |line: Line| Some(((*endpoints.get(line.endpoint.as_str())?).clone(), line));
        let lines =
            lines.into_iter().filter_map(with_endpoint).map(|(endpoint, line)| (line, endpoint)).collect();
        let mut progress = Self { lines, idle: None };
        let live = processes.iter().filter(|process| process.is_alive() && process.sink_of(queue).is_some());
        let observed: Vec<_> =
            live.filter_map(|process| process.report.observations.idle_lines.get(queue).copied()).collect();
        let observation = progress.find_idle(&busy_tenants, &observed, now);
        Ok((progress, observation))
    }

    /// `observed` has what each running process that wakes lines saw in its last poll. A long line moves although its first
    /// delivery is old, so only they can tell how long it has stood still.
    pub(super) fn find_idle(
        &mut self,
        busy_tenants: &HashSet<&str>,
        observed: &[Option<FirstRow>],
        now: OffsetDateTime,
    ) -> Option<FirstRow> {
        // Probes take turns for a share of the connections, so a failing endpoint's line counts only if nothing wakes lines.
        let (line, _) = self.lines.iter().find(|(_, endpoint)| {
            (endpoint.state() != EndpointState::Failing
                || observed.is_empty() && endpoint.paused_until.is_none())
                && !busy_tenants.contains(endpoint.tenant.as_str())
        })?;
        let first = FirstRow::observe(line.first_seq, observed.iter().flatten(), now);
        let since = if observed.is_empty() { line.joined_at } else { first.seen_at };
        let mut row = OutstandingRow::default();
        (row.id, row.seq, row.key.0) = (Some(line.first_id), line.first_seq, line.endpoint.clone());
        row.age = Duration::try_from(now - since).unwrap_or_default();
        self.idle = Some(row);
        Some(first)
    }
}
