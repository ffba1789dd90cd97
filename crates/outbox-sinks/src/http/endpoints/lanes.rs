//! Tracks the requests of each endpoint, and shares the sink's connections among tenants.
//!
//! An endpoint starts with one request at a time, and earns another with each success. See [`Load::room`] for the shares.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use outbox_store::routing::{Endpoint, EndpointHealth, EndpointResult};
use tokio::time::Instant;

use super::health::Health;
use crate::sink::SLOW_RESPONSE_TIME;

pub(super) const MAX_REQUESTS_PER_ENDPOINT: usize = 16;

/// How long an idle endpoint is remembered.
const RETENTION_TIME: Duration = Duration::from_secs(120);

/// The approximate number of recent requests that determine an endpoint's response time.
const RESPONSE_TIME_SAMPLES: u32 = 8;

pub(super) struct Lanes {
    lanes: HashMap<String, Lane>,
    load: Load,
    /// The endpoints with results that are not in their rows yet.
    unrecorded: HashSet<String>,
    pruned_at: Instant,
}

/// The connections that are in use.
#[derive(Clone)]
pub(super) struct Load {
    free: usize,
    /// How many more connections failing endpoints may use.
    free_for_failing: usize,
    by_tenant: HashMap<String, usize>,
}

/// The state of one endpoint.
pub(super) struct Lane {
    pub(super) queue: String,
    pub(super) tenant: String,
    pub(super) health: Health,
    /// The number of deliveries that wait for a connection.
    pub(super) waiting: usize,
    /// The moving average of the response time.
    pub(super) response_time: Option<Duration>,
    /// How many requests may be in flight. It is above 1 only if the latest one succeeded.
    window: usize,
    /// The start time of each request in flight, oldest first.
    in_flight: Vec<Instant>,
    /// When the latest request ended, and whether it was slow.
    latest: Option<(Instant, bool)>,
    used_at: Instant,
}

/// A request in flight, with its endpoint's state at the start.
#[derive(Clone, Copy)]
pub(super) struct Request {
    started: Instant,
    is_failing: bool,
    pub(super) is_probe: bool,
}

impl Load {
    /// Returns how many more requests a tenant may start.
    ///
    /// It may start one only while it has fewer in flight than there are free connections. One tenant therefore gets at most half
    /// of them, and each further one finds some free. Failing endpoints share one half.
    pub(super) fn room(&self, tenant: &str, is_failing: bool) -> usize {
        let room = self.free.saturating_sub(self.by_tenant.get(tenant).copied().unwrap_or(0)).div_ceil(2);
        if is_failing { room.min(self.free_for_failing) } else { room }
    }

    /// Takes `count` connections, which must not exceed [`Load::room`].
    pub(super) fn take(&mut self, tenant: &str, is_failing: bool, count: usize) {
        self.free -= count;
        self.free_for_failing -= if is_failing { count } else { 0 };
        *self.by_tenant.entry(tenant.to_owned()).or_default() += count;
    }

    fn give_back(&mut self, tenant: &str, is_failing: bool) {
        self.free += 1;
        self.free_for_failing += usize::from(is_failing);
        match self.by_tenant.get_mut(tenant) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.by_tenant.remove(tenant)),
        }
    }
}

impl Lane {
    fn new(endpoint: &EndpointHealth, now: Instant) -> Self {
        Self {
            queue: endpoint.queue.clone(),
            tenant: endpoint.tenant.clone(),
            health: Health::new(now),
            waiting: 0,
            response_time: None,
            window: 1,
            in_flight: Vec::new(),
            latest: None,
            used_at: now,
        }
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns whether the endpoint is paused, or its probe is in flight.
    pub(super) fn is_closed(&self) -> bool {
        self.health.paused_until().is_some() || self.health.needs_probe() && !self.in_flight.is_empty()
    }

    /// Returns how many more requests the endpoint's own state allows.
    pub(super) fn room(&self) -> usize {
        let window = if self.health.needs_probe() { 1 } else { self.window };
        if self.is_closed() { 0 } else { window.saturating_sub(self.in_flight.len()) }
    }

    fn record_response_time(&mut self, request: Request) {
        let time = request.started.elapsed();
        let average = self.response_time.unwrap_or(time);
        self.response_time = Some((average * (RESPONSE_TIME_SAMPLES - 1) + time) / RESPONSE_TIME_SAMPLES);
        self.latest = Some((Instant::now(), time >= SLOW_RESPONSE_TIME));
    }
}

impl Lanes {
    pub(super) fn new(connections: usize) -> Self {
        let load =
            Load { free: connections, free_for_failing: connections.div_ceil(2), by_tenant: HashMap::new() };
        Self { lanes: HashMap::new(), load, unrecorded: HashSet::new(), pruned_at: Instant::now() }
    }

    pub(super) fn load(&self) -> &Load {
        &self.load
    }

    pub(super) fn find(&self, endpoint: &str) -> Option<&Lane> {
        self.lanes.get(endpoint)
    }

    pub(super) fn get(&mut self, endpoint: &EndpointHealth) -> &mut Lane {
        if !self.lanes.contains_key(&endpoint.id) {
            self.lanes.insert(endpoint.id.clone(), Lane::new(endpoint, Instant::now()));
        }
        self.lanes.get_mut(&endpoint.id).expect("the lane was just inserted")
    }

    /// Adopts rows that were read from the time `read_began` on.
    pub(super) fn update(&mut self, rows: &[Endpoint], read_began: Instant) {
        self.prune();
        for row in rows {
            let lane =
                self.lanes.entry(row.health.id.clone()).or_insert_with(|| Lane::new(&row.health, read_began));
            let needed_probe = lane.health.needs_probe();
            lane.health.update(row, read_began);
            // A probe that hangs at the old URL must not hold up a repaired endpoint.
            if needed_probe && !lane.health.is_failing() {
                lane.window = MAX_REQUESTS_PER_ENDPOINT.min(lane.in_flight.len() + 1);
            }
            lane.queue.clone_from(&row.health.queue);
            lane.tenant.clone_from(&row.health.tenant);
            lane.used_at = read_began;
        }
    }

    fn prune(&mut self) {
        if self.pruned_at.elapsed() >= RETENTION_TIME {
            self.lanes.retain(|_, lane| {
                lane.in_flight.len() + lane.waiting > 0
                    || lane.health.is_unrecorded()
                    || lane.used_at.elapsed() < RETENTION_TIME
            });
            self.pruned_at = Instant::now();
        }
    }

    /// Takes a connection, if the endpoint and its tenant have room.
    pub(super) fn start(&mut self, endpoint: &EndpointHealth) -> Option<Request> {
        let lane = self.lanes.get_mut(&endpoint.id)?;
        let (is_failing, started) = (lane.health.is_failing(), Instant::now());
        (lane.room() > 0 && self.load.room(&endpoint.tenant, is_failing) > 0).then(|| {
            self.load.take(&endpoint.tenant, is_failing, 1);
            lane.in_flight.push(started);
            Request { started, is_failing, is_probe: lane.health.needs_probe() }
        })
    }

    pub(super) fn succeed(&mut self, endpoint: &EndpointHealth, request: Request) {
        let lane = self.get(endpoint);
        lane.record_response_time(request);
        lane.health.succeed();
        if !lane.health.is_failing() {
            lane.window = MAX_REQUESTS_PER_ENDPOINT.min(lane.window + 1);
        }
        if lane.health.is_unrecorded() {
            self.unrecorded.insert(endpoint.id.clone());
        }
    }

    pub(super) fn fail(
        &mut self,
        endpoint: &EndpointHealth,
        request: Request,
        error: &str,
        retry_after: Option<Duration>,
        max_pause: Duration,
    ) {
        let lane = self.get(endpoint);
        lane.record_response_time(request);
        lane.health.fail(error, retry_after, max_pause);
        lane.window = 1;
        self.unrecorded.insert(endpoint.id.clone());
    }

    /// Frees a request's connection.
    pub(super) fn end(&mut self, endpoint: &EndpointHealth, request: Request) {
        let in_flight = &mut self.get(endpoint).in_flight;
        if let Some(index) = in_flight.iter().position(|started| *started == request.started) {
            in_flight.remove(index);
        }
        self.load.give_back(&endpoint.tenant, request.is_failing);
    }

    /// Returns whether the endpoint's requests currently take long. One slow request among prompt ones does not count.
    pub(super) fn is_slow(&self, endpoint: &str) -> bool {
        let is_old = |at: &Instant| at.elapsed() >= SLOW_RESPONSE_TIME;
        self.lanes.get(endpoint).is_some_and(|lane| match lane.latest {
            Some((at, was_slow)) if was_slow || !is_old(&at) => was_slow,
            _ => lane.in_flight.first().is_some_and(is_old),
        })
    }

    pub(super) fn has_unrecorded(&self) -> bool {
        !self.unrecorded.is_empty()
    }

    /// Returns the results that the rows of a queue's endpoints lack.
    pub(super) fn unrecorded(&self, queue: &str) -> Vec<EndpointResult> {
        let lanes = self.unrecorded.iter().filter_map(|id| self.lanes.get_key_value(id));
        lanes
            .filter(|(_, lane)| lane.queue == queue)
            .flat_map(|(id, lane)| lane.health.unrecorded(id))
            .collect()
    }

    /// Notes that an endpoint's row now has its results up to the time `until`.
    pub(super) fn mark_recorded(&mut self, endpoint: &str, until: Instant) {
        if let Some(lane) = self.lanes.get_mut(endpoint) {
            lane.health.mark_recorded(until);
            if !lane.health.is_unrecorded() {
                self.unrecorded.remove(endpoint);
            }
        }
    }
}
