//! The lines that this relay knows of, and how many deliveries to wake from each.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use outbox_store::lines::{LineId, Wake, Woken};
use tokio::time::Instant;

use super::connections::{Connections, Traffic};

/// A delivery that has joined a line is in the database after this time at the latest, unless the database is slow.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// How often a line is checked while such deliveries are expected.
const SETTLE_POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Woken deliveries that have not arrived in this time were probably claimed by another relay.
const ARRIVAL_TIMEOUT: Duration = Duration::from_millis(500);

/// The lines, by endpoint.
#[derive(Default)]
pub(super) struct Lines(HashMap<String, Line>);

#[derive(Default)]
struct Line {
    /// The lowest `seq` in the line. It is `None` once a wake has reached the end, so that new deliveries stop joining.
    start: Option<i64>,
    /// One entry for each woken delivery that has not arrived in a batch, with the time of its wake.
    woken: Vec<Instant>,
    /// When deliveries were last woken.
    woken_at: Option<Instant>,
    joined_at: Option<Instant>,
    /// The earliest time for the next wake.
    not_before: Option<Instant>,
}

impl Line {
    fn expect(&mut self, count: u32) {
        let now = Instant::now();
        self.woken.extend(std::iter::repeat_n(now, count as usize));
        if count > 0 {
            self.woken_at = Some(now);
        }
    }
}

/// A queue whose lines this relay wakes.
pub(super) struct ServedQueue {
    pub(super) name: String,
    pub(super) batch: u32,
    /// Whether the relay exits once nothing is due. A failing endpoint then gets only one probe per event type.
    pub(super) is_drain: bool,
}

impl ServedQueue {
    fn may_wake(&self, traffic: &Traffic) -> bool {
        traffic.queue == self.name && !traffic.is_closed() && !(self.is_drain && traffic.has_failed_probe())
    }
}

impl Lines {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, endpoint: &str) -> bool {
        self.0.contains_key(endpoint)
    }

    pub(super) fn starts_before(&self, endpoint: &str, seq: i64) -> bool {
        self.0.get(endpoint).and_then(|line| line.start).is_some_and(|start| start <= seq)
    }

    /// Notes that a delivery is about to join a line. Returns whether the line is new.
    pub(super) fn join(&mut self, endpoint: &str, seq: i64) -> bool {
        let is_new = !self.contains(endpoint);
        let line = self.0.entry(endpoint.to_owned()).or_default();
        line.start = Some(line.start.map_or(seq, |start| start.min(seq)));
        line.joined_at = Some(Instant::now());
        is_new
    }

    /// Notes a line that was found in the database.
    pub(super) fn found(&mut self, endpoint: &str, first_seq: i64) {
        let line = self.0.entry(endpoint.to_owned()).or_default();
        (line.start, line.not_before) = (Some(first_seq), None);
    }

    /// Notes that a batch has a delivery that was woken from the endpoint's line.
    pub(super) fn arrived(&mut self, endpoint: &str) {
        if let Some(line) = self.0.get_mut(endpoint) {
            // The oldest entries remain, so that those of deliveries that never arrive expire.
            line.woken.pop();
        }
    }

    /// Stops expecting the overdue deliveries that were woken in a queue.
    pub(super) fn forget_overdue(&mut self, connections: &Connections, queue: &ServedQueue) {
        for (endpoint, line) in &mut self.0 {
            if !line.woken.is_empty()
                && connections.find(endpoint).is_some_and(|traffic| traffic.queue == queue.name)
            {
                line.woken.retain(|at| at.elapsed() < ARRIVAL_TIMEOUT);
            }
        }
    }

    /// Forgets the lines that cannot move before `time`, because dead endpoints can have thousands. A later listing finds them again.
    pub(super) fn forget_paused(&mut self, connections: &Connections, time: Instant) {
        self.0.retain(|endpoint, _| {
            connections.find(endpoint).is_some_and(|traffic| traffic.health.paused_until() < Some(time))
        });
    }

    /// Returns the next time at which a line of the queue may move, although no request has ended.
    pub(super) fn next_change(&self, connections: &Connections, queue: &ServedQueue) -> Option<Instant> {
        let lines = self.with_traffic(connections).filter(|(_, _, traffic)| traffic.queue == queue.name);
        let times = lines.flat_map(|(_, line, traffic)| {
            [
                line.not_before,
                traffic.health.paused_until(),
                line.woken.first().map(|at| *at + ARRIVAL_TIMEOUT),
            ]
        });
        let now = Instant::now();
        times.flatten().filter(|at| *at > now).min()
    }

    /// Returns whether the queue has a line that lacks only a connection.
    pub(super) fn has_open_line(&self, connections: &Connections, queue: &ServedQueue) -> bool {
        self.with_traffic(connections)
            .any(|(_, line, traffic)| line.start.is_some() && queue.may_wake(traffic))
    }

    fn with_traffic<'a>(
        &'a self,
        connections: &'a Connections,
    ) -> impl Iterator<Item = (&'a String, &'a Line, &'a Traffic)> {
        self.0.iter().filter_map(|(endpoint, line)| Some((endpoint, line, connections.find(endpoint)?)))
    }

    /// Chooses the deliveries to wake in a queue, so that at most a batch is on its way. The line that has waited the longest gets
    /// free connections first.
    pub(super) fn choose(&self, connections: &Connections, queue: &ServedQueue) -> Vec<(String, Wake)> {
        let (mut load, now, mut max) = (connections.load().clone(), Instant::now(), queue.batch as usize);
        let mut candidates = Vec::new();
        for (endpoint, line, traffic) in self.with_traffic(connections) {
            if !line.woken.is_empty() {
                load.take(&traffic.tenant, traffic.health.is_failing(), line.woken.len().min(traffic.room()));
                max = max.saturating_sub(if traffic.queue == queue.name { line.woken.len() } else { 0 });
            }
            if queue.may_wake(traffic) && line.not_before <= Some(now) {
                candidates.push((endpoint, line, traffic));
            }
        }
        candidates.sort_unstable_by_key(|(_, line, _)| line.woken_at);
        let (mut wakes, mut starved_tenants) = (Vec::new(), HashSet::new());
        let mut allowance = connections.shares.wake_allowance(&queue.name);
        for (endpoint, line, traffic) in candidates {
            let allowed = allowance.room(&traffic.tenant).min(max);
            let expected = line.woken.len() + traffic.waiting;
            let free = load.take(
                &traffic.tenant,
                traffic.health.is_failing(),
                traffic.room().saturating_sub(expected).min(allowed),
            );
            if traffic.in_flight() + expected + free == 0 {
                starved_tenants.insert(&traffic.tenant);
            }
            // Deliveries that are woken ahead would take each freed connection before a starved line could get it.
            let must_yield =
                starved_tenants.contains(&traffic.tenant) || load.is_full() && !starved_tenants.is_empty();
            let ahead = if must_yield { 0 } else { (traffic.in_flight() + free) * traffic.windows_ahead() };
            let limit = free.max((free + ahead).saturating_sub(expected)).min(allowed);
            if limit > 0 {
                max -= limit;
                allowance.take(&traffic.tenant, limit);
                let wake = Wake {
                    line: LineId::of(endpoint),
                    from_seq: line.start.unwrap_or(0),
                    limit: limit as u32,
                    is_probe: traffic.health.needs_probe(),
                };
                wakes.push((endpoint.clone(), wake));
            }
        }
        wakes
    }

    /// Applies the result of a wake by event type, which says nothing about where the line starts or ends.
    pub(super) fn woke_by_type(&mut self, endpoint: &str, count: u32) {
        let Some(line) = self.0.get_mut(endpoint) else { return };
        line.expect(count);
        line.not_before = (count == 0).then(|| Instant::now() + SETTLE_POLL_INTERVAL);
    }

    /// Applies the result of a wake.
    pub(super) fn woke(&mut self, endpoint: &str, wake: Wake, woken: Woken) {
        let (Some(line), now) = (self.0.get_mut(endpoint), Instant::now()) else { return };
        line.expect(woken.count);
        if woken.count == wake.limit {
            // A probe comes from the end of the line, and a delivery with a lower `seq` may have joined in the meantime.
            if !wake.is_probe && line.start.is_none_or(|start| start >= wake.from_seq) {
                line.start = Some(woken.last_seq + 1);
            }
        } else if wake.from_seq > 0
            || !line.woken.is_empty()
            || line.joined_at.is_some_and(|at| at.elapsed() < SETTLE_TIME)
        {
            (line.start, line.not_before) = (None, Some(now + SETTLE_POLL_INTERVAL));
        } else {
            self.0.remove(endpoint);
        }
    }
}
