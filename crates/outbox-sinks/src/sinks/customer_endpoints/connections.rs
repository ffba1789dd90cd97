//! Tracks the requests of each endpoint, and shares the sink's connections among tenants.
//!
//! An endpoint starts with one request at a time, and earns another with each success. See [`Pool::room`] for the shares.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_store::routing::{Endpoint, EndpointHealth};
use tokio::time::Instant;

use super::event_types::{EventType, EventTypes};
use super::health::{Health, Version};
use super::shares::Shares;
use crate::interface::SLOW_RESPONSE_TIME;

pub(super) const MAX_REQUESTS_PER_ENDPOINT: usize = 16;

/// A healthy endpoint also gets the deliveries that it can finish in this time, because waking and claiming more takes time.
const WAKE_AHEAD_TIME: Duration = Duration::from_millis(100);

/// How long an idle endpoint is remembered.
const RETENTION_TIME: Duration = Duration::from_secs(120);

/// The approximate number of recent requests that determine an endpoint's response time.
const RESPONSE_TIME_SAMPLES: u32 = 8;

pub(super) struct Connections {
    endpoints: HashMap<String, Traffic>,
    load: Load,
    /// When a request last ended while the load was [contended](Load::is_contended), or else when the sink started.
    pub(super) contended_at: Instant,
    pub(super) shares: Shares,
    /// The longest pause of each queue's endpoints.
    pub(super) max_pauses: HashMap<String, Duration>,
    /// The endpoints with results that are not in their rows yet.
    unrecorded: HashSet<String>,
    pruned_at: Instant,
}

/// The connections that are in use.
#[derive(Clone)]
pub(super) struct Load {
    all: Pool,
    /// The half of the connections that failing endpoints may use.
    failing: Pool,
}

/// Connections that tenants share.
#[derive(Clone)]
struct Pool {
    free: usize,
    by_tenant: HashMap<String, usize>,
}

/// The requests and the health of one endpoint.
pub(super) struct Traffic {
    pub(super) queue: String,
    pub(super) tenant: String,
    pub(super) version: Version,
    pub(super) health: Health,
    pub(super) types: EventTypes,
    /// The number of deliveries that wait for a connection.
    pub(super) waiting: usize,
    /// The first of those deliveries holds this lock, and the others wait for it in turn.
    pub(super) first_waiter: Arc<tokio::sync::Mutex<()>>,
    /// The moving average of the response time.
    response_time: Option<Duration>,
    /// How many requests may be in flight. It is above 1 only if the latest one succeeded.
    window: usize,
    /// The start time of each request in flight, oldest first.
    in_flight: Vec<Instant>,
    /// When the latest request ended, and whether it was slow.
    latest: Option<(Instant, bool)>,
    /// When the latest read of the endpoint's row began.
    read_at: Instant,
}

/// A request in flight, with its endpoint's state at the start.
#[derive(Clone, Copy)]
pub(super) struct Request {
    started: Instant,
    event_type: EventType,
    is_failing: bool,
    pub(super) is_probe: bool,
    /// The same as `started`, unless the latest request of any relay had failed.
    pub(super) working_at: Option<Instant>,
}

impl Pool {
    /// Returns how many more requests a tenant may start. It may start one only while it has fewer in flight than there are free
    /// connections. One tenant therefore gets at most half of them, and each further one finds some free.
    fn room(&self, tenant: &str) -> usize {
        self.free.saturating_sub(self.by_tenant.get(tenant).copied().unwrap_or(0)).div_ceil(2)
    }

    fn take(&mut self, tenant: &str, count: usize) {
        self.free -= count;
        *self.by_tenant.entry(tenant.to_owned()).or_default() += count;
    }

    fn give_back(&mut self, tenant: &str) {
        self.free += 1;
        match self.by_tenant.get_mut(tenant) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.by_tenant.remove(tenant)),
        }
    }
}

impl Load {
    pub(super) fn is_full(&self) -> bool {
        self.all.free == 0
    }

    /// Returns whether several tenants use all connections. One tenant can do so only if there is a single connection.
    pub(super) fn is_contended(&self) -> bool {
        self.is_full() && self.all.by_tenant.len() > 1
    }

    /// Takes up to `wanted` connections for an endpoint of the tenant, and returns their number.
    pub(super) fn take(&mut self, tenant: &str, is_failing: bool, wanted: usize) -> usize {
        let count = wanted.min(self.all.room(tenant)).min(if is_failing {
            self.failing.room(tenant)
        } else {
            wanted
        });
        if count > 0 {
            self.all.take(tenant, count);
            if is_failing {
                self.failing.take(tenant, count);
            }
        }
        count
    }

    fn give_back(&mut self, tenant: &str, is_failing: bool) {
        self.all.give_back(tenant);
        if is_failing {
            self.failing.give_back(tenant);
        }
    }
}

impl Traffic {
    fn new(endpoint: &EndpointHealth, now: Instant) -> Self {
        Self {
            queue: endpoint.queue.clone(),
            tenant: endpoint.tenant.clone(),
            version: Version::default(),
            health: Health::new(now),
            types: EventTypes::default(),
            waiting: 0,
            first_waiter: Arc::default(),
            response_time: None,
            window: 1,
            in_flight: Vec::new(),
            latest: None,
            read_at: now,
        }
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns whether the endpoint is paused, or its probe is in flight.
    pub(super) fn is_closed(&self) -> bool {
        self.health.paused_until().is_some() || self.health.needs_probe() && !self.in_flight.is_empty()
    }

    /// Returns whether this relay has tried every waiting type, and the endpoint still gets only probes.
    pub(super) fn has_failed_probe(&self) -> bool {
        self.latest.is_some() && self.health.needs_probe() && !self.types.may_have_acceptable()
    }

    /// Returns how many more requests the endpoint's own state allows.
    pub(super) fn room(&self) -> usize {
        let window = if self.health.needs_probe() { 1 } else { self.window };
        if self.is_closed() { 0 } else { window.saturating_sub(self.in_flight.len()) }
    }

    pub(super) fn healthy_response_time(&self) -> Option<Duration> {
        self.response_time.filter(|_| !self.health.is_failing())
    }

    /// Returns how many whole windows of requests the endpoint can finish in [`WAKE_AHEAD_TIME`].
    pub(super) fn windows_ahead(&self) -> usize {
        let time = self.healthy_response_time().map(|time| time.max(Duration::from_millis(1)));
        time.map_or(0, |time| WAKE_AHEAD_TIME.div_duration_f64(time) as usize)
    }

    fn record_response_time(&mut self, request: Request) {
        let time = request.started.elapsed();
        let average = self.response_time.unwrap_or(time);
        self.response_time = Some((average * (RESPONSE_TIME_SAMPLES - 1) + time) / RESPONSE_TIME_SAMPLES);
        self.latest = Some((Instant::now(), time >= SLOW_RESPONSE_TIME));
    }
}

impl Connections {
    pub(super) fn new(concurrency: usize) -> Self {
        let pool = |free| Pool { free, by_tenant: HashMap::new() };
        Self {
            endpoints: HashMap::new(),
            load: Load { all: pool(concurrency), failing: pool(concurrency.div_ceil(2)) },
            contended_at: Instant::now(),
            shares: Shares::default(),
            max_pauses: HashMap::new(),
            unrecorded: HashSet::new(),
            pruned_at: Instant::now(),
        }
    }

    pub(super) fn load(&self) -> &Load {
        &self.load
    }

    pub(super) fn find(&self, endpoint: &str) -> Option<&Traffic> {
        self.endpoints.get(endpoint)
    }

    pub(super) fn find_mut(&mut self, endpoint: &str) -> Option<&mut Traffic> {
        self.endpoints.get_mut(endpoint)
    }

    pub(super) fn get(&mut self, endpoint: &EndpointHealth) -> &mut Traffic {
        if !self.endpoints.contains_key(&endpoint.id) {
            self.endpoints.insert(endpoint.id.clone(), Traffic::new(endpoint, Instant::now()));
        }
        self.endpoints.get_mut(&endpoint.id).expect("the entry was just inserted")
    }

    /// Adopts rows that were read from the time `read_began` on.
    pub(super) fn update(&mut self, rows: &[Endpoint], read_began: Instant) {
        self.prune();
        for row in rows {
            let traffic = self
                .endpoints
                .entry(row.health.id.clone())
                .or_insert_with(|| Traffic::new(&row.health, read_began));
            if read_began < traffic.read_at {
                continue;
            }
            // Results from before a change no longer apply, and a request that hangs at the old URL must not hold up the new one.
            if traffic.version != Version::of(row) {
                if traffic.health.is_failing() {
                    traffic.window = MAX_REQUESTS_PER_ENDPOINT.min(traffic.in_flight.len() + 1);
                }
                (traffic.version, traffic.health) = (Version::of(row), Health::new(read_began));
                traffic.types = EventTypes::default();
                self.unrecorded.remove(&row.health.id);
            }
            traffic.health.update(row, read_began);
            traffic.queue.clone_from(&row.health.queue);
            traffic.tenant.clone_from(&row.health.tenant);
            traffic.read_at = read_began;
        }
    }

    fn prune(&mut self) {
        if self.pruned_at.elapsed() >= RETENTION_TIME {
            self.endpoints.retain(|_, traffic| {
                traffic.in_flight.len() + traffic.waiting > 0
                    || traffic.health.is_unrecorded()
                    || traffic.read_at.elapsed() < RETENTION_TIME
            });
            self.pruned_at = Instant::now();
        }
    }

    /// Takes a connection, if the endpoint and its tenant have room.
    pub(super) fn start(&mut self, endpoint: &EndpointHealth, event_type: EventType) -> Option<Request> {
        let traffic = self.endpoints.get_mut(&endpoint.id)?;
        let (is_failing, started) = (traffic.health.is_failing(), Instant::now());
        (self.load.take(&endpoint.tenant, is_failing, traffic.room().min(1)) > 0).then(|| {
            traffic.in_flight.push(started);
            let working_at = (!traffic.health.has_error()).then_some(started);
            Request { started, event_type, is_failing, is_probe: traffic.health.needs_probe(), working_at }
        })
    }

    pub(super) fn succeed(&mut self, endpoint: &EndpointHealth, request: Request) {
        let traffic = self.get(endpoint);
        traffic.record_response_time(request);
        traffic.types.succeed(request.event_type);
        traffic.health.succeed();
        if !traffic.health.is_failing() {
            traffic.window = MAX_REQUESTS_PER_ENDPOINT.min(traffic.window + 1);
        }
        if traffic.health.is_unrecorded() {
            self.unrecorded.insert(endpoint.id.clone());
        }
    }

    pub(super) fn fail(
        &mut self,
        endpoint: &EndpointHealth,
        request: Request,
        error: &str,
        retry_after: Option<Duration>,
    ) {
        let max_pause = self.max_pauses.get(&endpoint.queue).copied().unwrap_or_default();
        let traffic = self.get(endpoint);
        traffic.record_response_time(request);
        traffic.types.fail(request.event_type);
        traffic.health.fail(error, retry_after, max_pause, traffic.types.may_have_acceptable());
        traffic.window = 1;
        self.unrecorded.insert(endpoint.id.clone());
    }

    /// Frees a request's connection.
    pub(super) fn end(&mut self, endpoint: &EndpointHealth, request: Request) {
        let in_flight = &mut self.get(endpoint).in_flight;
        if let Some(index) = in_flight.iter().position(|started| *started == request.started) {
            in_flight.remove(index);
        }
        if self.load.is_contended() {
            self.contended_at = Instant::now();
        }
        self.load.give_back(&endpoint.tenant, request.is_failing);
    }

    /// Returns whether the endpoint's requests currently take long. One slow request among prompt ones does not count.
    pub(super) fn is_slow(&self, endpoint: &str) -> bool {
        let is_old = |at: &Instant| at.elapsed() >= SLOW_RESPONSE_TIME;
        self.endpoints.get(endpoint).is_some_and(|traffic| match traffic.latest {
            Some((at, was_slow)) if was_slow || !is_old(&at) => was_slow,
            _ => traffic.in_flight.first().is_some_and(is_old),
        })
    }

    /// Returns the endpoints of a queue that have unrecorded results.
    pub(super) fn with_unrecorded(&self, queue: &str) -> impl Iterator<Item = (&String, &Traffic)> {
        self.unrecorded
            .iter()
            .filter_map(|id| self.endpoints.get_key_value(id))
            .filter(move |(_, traffic)| traffic.queue == queue)
    }

    /// Notes that an endpoint's row now has its results up to the time `until`.
    pub(super) fn mark_recorded(&mut self, endpoint: &str, until: Instant) {
        if let Some(traffic) = self.endpoints.get_mut(endpoint) {
            traffic.health.mark_recorded(until);
            if !traffic.health.is_unrecorded() {
                self.unrecorded.remove(endpoint);
            }
        }
    }
}
