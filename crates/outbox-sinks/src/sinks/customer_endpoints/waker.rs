//! Records the health of a queue's endpoints, and wakes the deliveries in their lines.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::limits::RateLimit;
use outbox_store::lines::{Line, LineId, Wake};
use outbox_store::routing::{DisableRule, EndpointResult, MAX_RESUMED_ENDPOINTS};
use outbox_store::{LogLimit, Store, StoreError};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::connections::Traffic;
use super::event_types::Step;
use super::limiter::{Limiter, State};
use super::lines::ServedQueue;
use super::target::read_endpoints;
use crate::interface::LineWaker;

/// How often lines and repaired endpoints are looked up. That finds the changes of applications, operators and other relays.
const LIST_INTERVAL: Duration = Duration::from_secs(1);
const MAX_LISTED_LINES: u32 = 1000;

/// The shortest time between two writes of results, and between two listings that make deliveries due.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);

/// Claims wait for a wake, so after this time each line gets only [`MIN_SEARCH_PAGES`]. The next wake continues.
const MAX_SEARCH_TIME: Duration = Duration::from_millis(50);
const MIN_SEARCH_PAGES: u32 = 2;

pub(super) struct Waker {
    limiter: Arc<Limiter>,
    store: Arc<dyn Store>,
    queue: ServedQueue,
    disable: Option<DisableRule>,
    changed: watch::Receiver<()>,
    /// The earliest time for the next write of results.
    record_at: Instant,
    /// The earliest time for the next wake, after an error.
    wake_at: Instant,
    list_at: Instant,
    /// Where the next listing continues.
    list_from: LineId,
    /// Whether the queue was paused or had a backlog of due rows at the last listing. Woken deliveries that have not arrived are
    /// then still on their way, and no others take their place.
    is_backed_up: bool,
    log_limit: LogLimit,
}

impl Waker {
    pub(super) fn new(
        limiter: Arc<Limiter>,
        store: Arc<dyn Store>,
        queue: ServedQueue,
        disable: Option<DisableRule>,
    ) -> Self {
        let now = Instant::now();
        Self {
            changed: limiter.subscribe(),
            limiter,
            store,
            queue,
            disable,
            record_at: now,
            wake_at: now,
            list_at: now,
            list_from: LineId::FIRST,
            is_backed_up: false,
            log_limit: LogLimit::default(),
        }
    }

    fn has_unrecorded(&self) -> bool {
        self.limiter.state().connections.with_unrecorded(&self.queue.name).next().is_some()
    }

    /// Logs a failure to change the rows of endpoints, and delays the next attempt. Deliveries continue in the meantime.
    fn report<T: Default>(&mut self, result: Result<T, StoreError>) -> T {
        result.unwrap_or_else(|error| {
            self.record_at = Instant::now() + LIST_INTERVAL;
            if self.log_limit.is_due() {
                warn!(queue = self.queue.name, %error, "cannot record the health of endpoints");
            }
            T::default()
        })
    }

    /// Resumes some repaired endpoints. Returns whether there were any.
    async fn resume(&mut self) -> bool {
        let result = self.store.routing().resume_repaired_endpoints().await;
        let count = self.report(result);
        if count == MAX_RESUMED_ENDPOINTS {
            self.list_at = self.list_at.min(Instant::now() + WRITE_INTERVAL);
        }
        count > 0
    }

    /// Writes the unrecorded results. Returns whether that has resumed any endpoint.
    async fn record(&mut self) -> bool {
        self.record_at = Instant::now() + WRITE_INTERVAL;
        let result = self.try_record().await;
        self.report(result)
    }

    async fn try_record(&mut self) -> Result<bool, StoreError> {
        let ids = Vec::from_iter(
            self.limiter.state().connections.with_unrecorded(&self.queue.name).map(|(id, _)| id.clone()),
        );
        // This drops the results of endpoints that have changed.
        read_endpoints(&*self.store, &self.limiter, ids.iter().map(String::as_str)).await?;
        let (results, until): (Vec<(EndpointResult, bool)>, _) = {
            let connections = &self.limiter.state().connections;
            let results = connections.with_unrecorded(&self.queue.name).flat_map(|(id, traffic)| {
                traffic.health.unrecorded(id).map(|result| (result, traffic.health.may_disable()))
            });
            (results.collect(), Instant::now())
        };
        if results.is_empty() {
            return Ok(false);
        }
        let mut recorded: HashSet<String> = results.iter().map(|(result, _)| result.id.clone()).collect();
        // A result can overwrite the mark of a repair, so resume the endpoints before each kind is written.
        let (successes, failures): (Vec<_>, _) =
            results.into_iter().partition(|(result, _)| result.error.is_none());
        let mut has_resumed = !successes.is_empty() && self.resume().await;
        let mut locked = self.write(successes).await?;
        has_resumed |= self.resume().await;
        locked.extend(self.write(failures).await?);
        recorded.retain(|id| !locked.contains(id));
        let connections = &mut self.limiter.state().connections;
        recorded.iter().for_each(|id| connections.mark_recorded(id, until));
        Ok(has_resumed)
    }

    /// Writes results, each with whether it may disable its endpoint. Returns the endpoints that were skipped
    /// because they are locked.
    async fn write(&self, results: Vec<(EndpointResult, bool)>) -> Result<Vec<String>, StoreError> {
        // The rule also restarts the failures of an endpoint that had no requests, so it cannot be left out.
        let never = self.disable.map(|rule| DisableRule { after: CENTURY, ..rule });
        let (strict, lenient): (Vec<_>, _) = results.into_iter().partition(|(_, may_disable)| *may_disable);
        let mut locked = Vec::new();
        for (results, rule) in [(strict, self.disable), (lenient, never)] {
            if results.is_empty() {
                continue;
            }
            let results = results.into_iter().map(|(result, _)| result).collect();
            let recorded = self.store.routing().record_endpoint_results(results, rule).await?;
            for endpoint in &recorded.disabled {
                warn!(endpoint, "disabled an endpoint that keeps failing");
            }
            locked.extend(recorded.locked);
        }
        Ok(locked)
    }

    /// Looks up the next lines and their endpoints. Returns whether it has woken deliveries whose endpoint is gone, so that they
    /// become dead letters.
    async fn list(&mut self) -> Result<bool, StoreError> {
        let (store, ServedQueue { name, batch, .. }) = (self.store.routing(), &self.queue);
        let listed = store.lines(name, self.list_from, MAX_LISTED_LINES).await?;
        let last_of_full_page = listed.last().filter(|_| listed.len() == MAX_LISTED_LINES as usize);
        self.list_from = last_of_full_page.map_or(LineId::FIRST, |line| LineId(line.id.0 + 1));
        self.is_backed_up = !listed.is_empty() && store.is_backed_up(name, *batch).await?;
        let endpoints =
            read_endpoints(&*self.store, &self.limiter, listed.iter().map(|line| &*line.endpoint)).await?;
        let served = endpoints.iter().map(|endpoint| &endpoint.health);
        let served = served.filter(|endpoint| endpoint.disabled_at.is_none() && endpoint.queue == *name);
        let served: HashSet<&str> = served.map(|endpoint| endpoint.id.as_str()).collect();
        let (found, gone): (Vec<&Line>, _) = listed
            .iter()
            .partition(|line| served.contains(&*line.endpoint) && line.id == LineId::of(&line.endpoint));
        {
            let State { connections, lines } = &mut *self.limiter.state();
            for line in found {
                lines.found(&line.endpoint, line.first_seq);
                if let Some(traffic) = connections.find_mut(&line.endpoint) {
                    traffic.types.found_line(line.first_seq);
                }
            }
            lines.forget_paused(connections, Instant::now() + LIST_INTERVAL);
        }
        if gone.is_empty() || self.is_backed_up {
            return Ok(false);
        }
        let limit = batch.div_ceil(gone.len() as u32);
        let wakes =
            gone.iter().map(|line| Wake { line: line.id, from_seq: line.first_seq, limit, is_probe: false });
        Ok(store.wake_lines(name, wakes.collect()).await?.iter().any(|woken| woken.count > 0))
    }

    /// Wakes the deliveries for which endpoints have room. Returns whether there were any.
    async fn wake_known_lines(&self) -> Result<bool, StoreError> {
        let chosen = {
            let State { connections, lines } = &mut *self.limiter.state();
            if !self.is_backed_up {
                lines.forget_overdue(connections, &self.queue);
            }
            if lines.is_empty() { Vec::new() } else { lines.choose(connections, &self.queue) }
        };
        let (mut wakes, mut plans, deadline) = (Vec::new(), Vec::new(), Instant::now() + MAX_SEARCH_TIME);
        for (endpoint, wake) in chosen {
            let (first, seqs) = (wakes.len(), self.search(&endpoint, wake, deadline).await?);
            let single = |seq: &i64| Wake { line: wake.line, from_seq: *seq, limit: 1, is_probe: false };
            match &seqs {
                Some(seqs) => wakes.extend(seqs.iter().map(single)),
                None => wakes.push(wake),
            }
            plans.push((endpoint, seqs.is_none().then_some(wake), first..wakes.len()));
        }
        let results = match wakes.is_empty() {
            true => Vec::new(),
            false => self.store.routing().wake_lines(&self.queue.name, wakes).await?,
        };
        let State { connections, lines } = &mut *self.limiter.state();
        for (endpoint, whole_line, positions) in plans {
            let results = &results[positions];
            let count: u32 = results.iter().map(|woken| woken.count).sum();
            match whole_line {
                Some(wake) => lines.woke(&endpoint, wake, results[0]),
                None => lines.woke_by_type(&endpoint, count),
            }
            let Some(traffic) = connections.find_mut(&endpoint) else { continue };
            if !lines.contains(&endpoint) {
                traffic.types.forget_line();
            }
            let tenant = traffic.tenant.clone();
            connections.shares.count_woken(&self.queue.name, &tenant, count as usize);
        }
        Ok(results.iter().any(|woken| woken.count > 0))
    }

    /// Searches a line for the event type whose turn it is. Returns the `seq` of each delivery to wake, or `None`
    /// if the types make no difference.
    async fn search(
        &self,
        endpoint: &str,
        wake: Wake,
        deadline: Instant,
    ) -> Result<Option<Vec<i64>>, StoreError> {
        let (mut seqs, mut pages) = (Vec::new(), 0);
        while seqs.is_empty() {
            let step =
                self.with_traffic(endpoint, |traffic| traffic.types.next_step(&traffic.health, wake.limit));
            let search = match step {
                None | Some(Step::WakeLine) => return Ok(None),
                Some(Step::Read(search)) if pages < MIN_SEARCH_PAGES || Instant::now() < deadline => search,
                Some(Step::Read(_) | Step::Wait) => break,
            };
            let entries = self.store.routing().read_line(&self.queue.name, wake.line, search.page).await?;
            seqs = self
                .with_traffic(endpoint, |traffic| traffic.types.apply(search, &entries))
                .unwrap_or_default();
            pages += 1;
        }
        Ok(Some(seqs))
    }

    fn with_traffic<T>(&self, endpoint: &str, action: impl FnOnce(&mut Traffic) -> T) -> Option<T> {
        self.limiter.state().connections.find_mut(endpoint).map(action)
    }

    async fn try_wake(&mut self) -> Result<bool, StoreError> {
        let now = Instant::now();
        let mut has_woken = now >= self.record_at && self.has_unrecorded() && self.record().await;
        if now >= self.list_at {
            self.list_at = now + LIST_INTERVAL;
            has_woken |= self.resume().await;
            if self.list().await? {
                (has_woken, self.list_at) = (true, Instant::now() + WRITE_INTERVAL);
            }
        }
        Ok(self.wake_known_lines().await? || has_woken)
    }
}

#[async_trait]
impl LineWaker for Waker {
    async fn wake(&mut self) -> bool {
        self.changed.mark_unchanged();
        if Instant::now() < self.wake_at {
            return false;
        }
        self.try_wake().await.unwrap_or_else(|error| {
            self.wake_at = Instant::now() + LIST_INTERVAL;
            if self.log_limit.is_due() {
                warn!(queue = self.queue.name, %error, "cannot wake the deliveries that wait for their endpoints");
            }
            false
        })
    }

    async fn changed(&mut self) {
        let line_at = {
            let State { connections, lines } = &*self.limiter.state();
            lines.next_change(connections, &self.queue)
        };
        let record_at = self.has_unrecorded().then_some(self.record_at);
        let next = line_at.into_iter().chain(record_at).fold(self.list_at, Ord::min);
        let _ = timeout_at(next.max(self.wake_at), self.changed.changed()).await;
    }

    async fn wake_idle_queue(&mut self) -> Result<bool, StoreError> {
        if self.record().await || self.resume().await {
            return Ok(true);
        }
        self.list_from = LineId::FIRST;
        loop {
            if self.list().await? || self.wake_known_lines().await? {
                return Ok(true);
            }
            if self.list_from == LineId::FIRST {
                break;
            }
        }
        // The sink's other queues may be using all connections, or another relay may have claimed the woken deliveries.
        let has_open_line = {
            let State { connections, lines } = &*self.limiter.state();
            !self.is_backed_up && lines.has_open_line(connections, &self.queue)
        };
        if has_open_line {
            self.changed().await;
        }
        Ok(has_open_line)
    }

    fn reach_limit(&mut self, limit: RateLimit) {
        self.limiter.state().connections.shares.reach_limit(&self.queue.name, limit);
    }

    fn reach_end(&mut self) {
        if self.limiter.state().connections.shares.end_round(&self.queue.name) {
            self.limiter.announce_change();
        }
    }

    async fn finish(&mut self) {
        self.record().await;
    }
}
