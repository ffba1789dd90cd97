//! Records the health of a queue's endpoints, and wakes the deliveries in their lines.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::lines::{Line, LineId, Wake};
use outbox_store::routing::{DisableRule, MAX_RESUMED_ENDPOINTS};
use outbox_store::{LogLimit, QueuePolicy, Store, StoreError};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::limiter::{Limiter, State};
use super::target::read_endpoints;
use crate::LineWaker;

/// How often lines and repaired endpoints are looked up. That finds the changes of applications, operators and other relays.
const LIST_INTERVAL: Duration = Duration::from_secs(1);
const MAX_LISTED_LINES: u32 = 1000;

/// The shortest time between two writes of results, and between two batches from the lines of endpoints that are gone.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Waker {
    limiter: Arc<Limiter>,
    store: Arc<dyn Store>,
    queue: String,
    batch: u32,
    disable: Option<DisableRule>,
    changed: watch::Receiver<()>,
    /// The earliest time for the next write of results.
    record_at: Instant,
    list_at: Instant,
    /// Where the next listing continues.
    list_from: LineId,
    /// Whether no line may be woken until the next listing.
    must_wait: bool,
    log_limit: LogLimit,
}

impl Waker {
    pub(super) fn new(
        limiter: Arc<Limiter>,
        store: Arc<dyn Store>,
        policy: &QueuePolicy,
        disable: Option<DisableRule>,
    ) -> Self {
        Self {
            changed: limiter.subscribe(),
            limiter,
            store,
            queue: policy.name.clone(),
            batch: policy.batch.max(1),
            disable,
            record_at: Instant::now(),
            list_at: Instant::now(),
            list_from: LineId::FIRST,
            must_wait: false,
            log_limit: LogLimit::default(),
        }
    }

    fn has_unrecorded(&self) -> bool {
        !self.limiter.state().lanes.unrecorded(&self.queue).is_empty()
    }

    /// Records results and resumes repaired endpoints. Returns whether there were any of those.
    async fn record(&mut self) -> bool {
        let result = self.try_record().await;
        self.record_at = Instant::now() + if result.is_ok() { WRITE_INTERVAL } else { LIST_INTERVAL };
        result.unwrap_or_else(|error| {
            if self.log_limit.is_due() {
                warn!(queue = self.queue, %error, "cannot record the health of endpoints");
            }
            false
        })
    }

    async fn try_record(&self) -> Result<bool, StoreError> {
        let store = self.store.routing()?;
        let (results, until) = {
            let state = self.limiter.state();
            (state.lanes.unrecorded(&self.queue), Instant::now())
        };
        let mut recorded: HashSet<String> = results.iter().map(|result| result.id.clone()).collect();
        let mut write = async |results: Vec<_>| {
            if !results.is_empty() {
                let exceptions = store.record_endpoint_results(results, self.disable).await?;
                exceptions
                    .disabled
                    .iter()
                    .for_each(|endpoint| warn!(endpoint, "disabled an endpoint that keeps failing"));
                recorded.retain(|id| !exceptions.locked.contains(id));
            }
            Ok::<_, StoreError>(())
        };
        // A failure removes the mark of a repair, so failures come last.
        let (successes, failures) = results.into_iter().partition(|result| result.error.is_none());
        write(successes).await?;
        let mut has_resumed = false;
        loop {
            let count = store.resume_repaired_endpoints().await?;
            has_resumed |= count > 0;
            if count < MAX_RESUMED_ENDPOINTS {
                break;
            }
        }
        write(failures).await?;
        let lanes = &mut self.limiter.state().lanes;
        recorded.iter().for_each(|id| lanes.mark_recorded(id, until));
        Ok(has_resumed)
    }

    /// Looks up the next lines and their endpoints. Returns the number of deliveries that it has woken because their endpoint is
    /// gone. They become dead letters.
    async fn list(&mut self, is_idle: bool) -> Result<u32, StoreError> {
        let store = self.store.routing()?;
        let listed = store.lines(&self.queue, self.list_from, MAX_LISTED_LINES).await?;
        let last_of_full_page = listed.last().filter(|_| listed.len() == MAX_LISTED_LINES as usize);
        self.list_from = last_of_full_page.map_or(LineId::FIRST, |line| LineId(line.id.0 + 1));
        self.must_wait = !listed.is_empty() && store.lines_must_wait(&self.queue, self.batch).await?;
        if self.must_wait {
            return Ok(0);
        }
        let ids = listed.iter().map(|line| line.endpoint.as_str());
        let endpoints = read_endpoints(&*self.store, &self.limiter, ids).await?;
        let served = endpoints.iter().map(|endpoint| &endpoint.health);
        let served = served.filter(|endpoint| endpoint.disabled_at.is_none() && endpoint.queue == self.queue);
        let served: HashSet<&str> = served.map(|endpoint| endpoint.id.as_str()).collect();
        let (found, gone): (Vec<&Line>, _) = listed
            .iter()
            .partition(|line| served.contains(&*line.endpoint) && line.id == LineId::of(&line.endpoint));
        {
            let State { lanes, lines } = &mut *self.limiter.state();
            lines.forget_woken(lanes, &self.queue, is_idle);
            found.iter().for_each(|line| lines.found(&line.endpoint, line.first_seq));
        }
        if gone.is_empty() {
            return Ok(0);
        }
        let limit = self.batch.div_ceil(gone.len() as u32);
        let wakes = gone.iter().map(|line| Wake { line: line.id, from_seq: line.first_seq, limit });
        Ok(store.wake_lines(&self.queue, wakes.collect()).await?.iter().map(|woken| woken.count).sum())
    }

    /// Wakes the deliveries for which endpoints have room, and returns their number.
    async fn wake_known_lines(&self) -> Result<u32, StoreError> {
        let chosen = {
            let State { lanes, lines } = &*self.limiter.state();
            let has_lines = !self.must_wait && !lines.is_empty();
            if has_lines { lines.choose(lanes, &self.queue, self.batch as usize) } else { Vec::new() }
        };
        if chosen.is_empty() {
            return Ok(0);
        }
        let wakes = chosen.iter().map(|(_, wake)| *wake).collect();
        let results = self.store.routing()?.wake_lines(&self.queue, wakes).await?;
        let lines = &mut self.limiter.state().lines;
        for ((endpoint, wake), woken) in chosen.iter().zip(&results) {
            lines.woke(endpoint, *wake, *woken);
        }
        Ok(results.iter().map(|woken| woken.count).sum())
    }

    async fn try_wake(&mut self) -> Result<(), StoreError> {
        let now = Instant::now();
        let is_list_due = now >= self.list_at;
        if now >= self.record_at && (is_list_due || self.has_unrecorded()) {
            self.record().await;
        }
        if is_list_due {
            let has_more = self.list(false).await? > 0;
            self.list_at = Instant::now() + if has_more { WRITE_INTERVAL } else { LIST_INTERVAL };
        }
        self.wake_known_lines().await.map(drop)
    }
}

#[async_trait]
impl LineWaker for Waker {
    async fn wake(&mut self) {
        self.changed.mark_unchanged();
        if let Err(error) = self.try_wake().await {
            (self.must_wait, self.list_at) = (true, Instant::now() + LIST_INTERVAL);
            if self.log_limit.is_due() {
                warn!(queue = self.queue, %error, "cannot wake the deliveries that wait for their endpoints");
            }
        }
    }

    async fn changed(&mut self) {
        let line_at = {
            let State { lanes, lines } = &*self.limiter.state();
            lines.next_change(lanes, &self.queue)
        };
        let record_at = self.has_unrecorded().then_some(self.record_at);
        let next = line_at.into_iter().chain(record_at).fold(self.list_at, Ord::min);
        let _ = timeout_at(next, self.changed.changed()).await;
    }

    async fn wake_idle_queue(&mut self) -> Result<bool, StoreError> {
        if self.record().await {
            return Ok(true);
        }
        self.list_from = LineId::FIRST;
        loop {
            if self.list(true).await? + self.wake_known_lines().await? > 0 {
                return Ok(true);
            }
            if self.list_from == LineId::FIRST {
                break;
            }
        }
        // The sink's other queues may be using all connections.
        let has_open_line = {
            let State { lanes, lines } = &*self.limiter.state();
            !self.must_wait && lines.has_open_line(lanes, &self.queue)
        };
        if has_open_line {
            self.changed().await;
        }
        Ok(has_open_line)
    }

    async fn finish(&mut self) {
        if self.has_unrecorded() {
            self.record().await;
        }
    }
}
