//! The lines that this relay knows of, and how many deliveries to wake from each.

use std::collections::HashMap;
use std::time::Duration;

use outbox_store::lines::{LineId, Wake, Woken};
use tokio::time::Instant;

use super::lanes::{Lane, Lanes};

/// A healthy endpoint also gets the deliveries that it can finish in this time, because waking and claiming more takes time.
const WAKE_AHEAD_TIME: Duration = Duration::from_millis(100);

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
    /// The number of woken deliveries that have not arrived in a batch.
    woken: usize,
    /// When deliveries were last woken.
    woken_at: Option<Instant>,
    joined_at: Option<Instant>,
    /// The earliest time for the next wake.
    not_before: Option<Instant>,
}

fn is_within(time: Duration, of: Option<Instant>) -> bool {
    of.is_some_and(|at| at.elapsed() < time)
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
            line.woken = line.woken.saturating_sub(1);
        }
    }

    /// Stops expecting the woken deliveries of a queue that are overdue, or all of them if nothing is due or in flight.
    pub(super) fn forget_woken(&mut self, lanes: &Lanes, queue: &str, is_idle: bool) {
        self.0.retain(|endpoint, line| {
            let lane = lanes.find(endpoint);
            if lane.is_some_and(|lane| lane.queue == queue)
                && (is_idle || !is_within(ARRIVAL_TIMEOUT, line.woken_at))
            {
                line.woken = 0;
            }
            lane.is_some()
        });
    }

    /// Returns the next time at which a line of the queue may move, although no request has ended.
    pub(super) fn next_change(&self, lanes: &Lanes, queue: &str) -> Option<Instant> {
        let times = self.with_lanes(lanes).filter(|(_, _, lane)| lane.queue == queue);
        let now = Instant::now();
        times
            .filter_map(|(_, line, lane)| line.not_before.max(lane.health.paused_until()))
            .filter(|at| *at > now)
            .min()
    }

    /// Returns whether the queue has a line that lacks only a connection.
    pub(super) fn has_open_line(&self, lanes: &Lanes, queue: &str) -> bool {
        self.with_lanes(lanes)
            .any(|(_, line, lane)| lane.queue == queue && line.start.is_some() && !lane.is_closed())
    }

    fn with_lanes<'a>(&'a self, lanes: &'a Lanes) -> impl Iterator<Item = (&'a String, &'a Line, &'a Lane)> {
        self.0.iter().filter_map(|(endpoint, line)| Some((endpoint, line, lanes.find(endpoint)?)))
    }

    /// Chooses up to `max` deliveries to wake in a queue. The line that has waited the longest gets free connections first.
    pub(super) fn choose(&self, lanes: &Lanes, queue: &str, mut max: usize) -> Vec<(String, Wake)> {
        let (mut load, now) = (lanes.load().clone(), Instant::now());
        let mut reserve = |lane: &Lane, wanted: usize| {
            let count = wanted.min(load.room(&lane.tenant, lane.health.is_failing()));
            load.take(&lane.tenant, lane.health.is_failing(), count);
            count
        };
        let mut candidates = Vec::new();
        for (endpoint, line, lane) in self.with_lanes(lanes) {
            if line.woken > 0 {
                reserve(lane, line.woken.min(lane.room()));
            }
            if lane.queue == queue && !lane.is_closed() && line.not_before <= Some(now) {
                candidates.push((endpoint, line, lane));
            }
        }
        candidates.sort_unstable_by_key(|(_, line, _)| line.woken_at);
        let mut wakes = Vec::new();
        for (endpoint, line, lane) in candidates {
            let expected = line.woken + lane.waiting;
            let free = reserve(lane, lane.room().saturating_sub(expected).min(max));
            let ahead = (lane.in_flight() + free) * windows_ahead(lane);
            let limit = free.max((free + ahead).saturating_sub(expected)).min(max);
            if limit > 0 {
                max -= limit;
                let wake = Wake {
                    line: LineId::of(endpoint),
                    from_seq: line.start.unwrap_or(0),
                    limit: limit as u32,
                };
                wakes.push((endpoint.clone(), wake));
            }
        }
        wakes
    }

    /// Applies the result of a wake.
    pub(super) fn woke(&mut self, endpoint: &str, wake: Wake, woken: Woken) {
        let (Some(line), now) = (self.0.get_mut(endpoint), Instant::now()) else { return };
        line.woken += woken.count as usize;
        if woken.count > 0 {
            line.woken_at = Some(now);
        }
        if woken.count == wake.limit {
            // A delivery with a lower `seq` may have joined in the meantime.
            line.start = line.start.filter(|start| *start < wake.from_seq).or(Some(woken.last_seq + 1));
        } else if wake.from_seq > 0 || line.woken > 0 || is_within(SETTLE_TIME, line.joined_at) {
            (line.start, line.not_before) = (None, Some(now + SETTLE_POLL_INTERVAL));
        } else {
            self.0.remove(endpoint);
        }
    }
}

/// Returns how many whole windows of requests the endpoint can finish in [`WAKE_AHEAD_TIME`].
fn windows_ahead(lane: &Lane) -> usize {
    let response_time = lane.response_time.filter(|_| !lane.health.is_failing());
    response_time
        .map_or(0, |time| WAKE_AHEAD_TIME.div_duration_f64(time.max(Duration::from_millis(1))) as usize)
}
