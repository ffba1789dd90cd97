//! Shares the sink's connections among endpoints, so that those that hang cannot delay the others.
//!
//! An endpoint starts with one request at a time, and earns another with each success. The less is known to be working about a
//! request, the more connections it must leave free. See [`State::has_room`].

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::sink::SLOW_RESPONSE_TIME;

pub(super) const MAX_REQUESTS_PER_ENDPOINT: usize = 16;

/// How long an idle endpoint's latest result is remembered. It must outlast a batch.
const RETENTION_TIME: Duration = Duration::from_secs(120);

pub(super) struct Limiter {
    state: Mutex<State>,
    freed: Notify,
}

struct State {
    max: usize,
    in_flight: usize,
    /// The requests in flight to endpoints that keep failing.
    probes: usize,
    lanes: HashMap<String, Lane>,
    pruned_at: Instant,
}

/// The recent requests of one endpoint.
struct Lane {
    /// How many requests may be in flight. It is above 1 only if the latest one succeeded.
    window: usize,
    /// The start time of each request in flight, oldest first.
    in_flight: Vec<Instant>,
    latest: Option<Finished>,
}

/// A finished request.
#[derive(Clone)]
pub(super) struct Finished {
    pub(super) at: Instant,
    pub(super) error: Option<String>,
    /// When the endpoint last went from succeeding to failing, or back.
    pub(super) flipped_at: Option<Instant>,
    was_slow: bool,
}

/// A connection. Dropping it frees the connection without recording a result.
pub(super) struct Slot<'l> {
    limiter: &'l Limiter,
    endpoint: &'l str,
    started: Instant,
    is_probe: bool,
}

impl Limiter {
    pub(super) fn new(max: usize) -> Self {
        let state = State { max, in_flight: 0, probes: 0, lanes: HashMap::new(), pruned_at: Instant::now() };
        Self { state: Mutex::new(state), freed: Notify::new() }
    }

    /// Waits for a connection.
    ///
    /// `failing_at` is the time at which the endpoint was read as one that keeps failing, if it was. Until it succeeds, it gets
    /// only one request as a probe. Its other requests wait briefly for the result, and otherwise get `None`.
    pub(super) async fn slot<'l>(
        &'l self,
        endpoint: &'l str,
        failing_at: Option<Instant>,
    ) -> Option<Slot<'l>> {
        loop {
            let freed = self.freed.notified();
            let probe_is_slow_at = {
                let (mut state, now) = (self.state.lock(), Instant::now());
                let lane = state.lanes.get(endpoint);
                let result =
                    lane.and_then(|lane| lane.latest.as_ref()).filter(|latest| Some(latest.at) >= failing_at);
                let is_probe = failing_at.is_some() && result.is_none_or(|latest| latest.error.is_some());
                if is_probe && result.is_some() {
                    return None;
                }
                if state.has_room(lane, is_probe) {
                    state.start(endpoint, now, is_probe);
                    return Some(Slot { limiter: self, endpoint, started: now, is_probe });
                }
                match is_probe {
                    true => Some(*lane?.in_flight.first()? + SLOW_RESPONSE_TIME),
                    false => None,
                }
            };
            match probe_is_slow_at {
                Some(deadline) => tokio::time::timeout_at(deadline, freed).await.ok()?,
                None => freed.await,
            }
        }
    }

    /// Returns the endpoint's latest request, in any batch.
    pub(super) fn latest(&self, endpoint: &str) -> Option<Finished> {
        self.state.lock().lanes.get(endpoint)?.latest.clone()
    }

    /// Returns whether the endpoint's requests currently take long. One slow request among prompt ones does not count.
    pub(super) fn is_slow(&self, endpoint: &str) -> bool {
        let is_old = |at: &Instant| at.elapsed() >= SLOW_RESPONSE_TIME;
        self.state.lock().lanes.get(endpoint).is_some_and(|lane| match &lane.latest {
            Some(latest) if latest.was_slow || !is_old(&latest.at) => latest.was_slow,
            _ => lane.in_flight.first().is_some_and(is_old),
        })
    }
}

impl State {
    fn has_room(&self, lane: Option<&Lane>, is_probe: bool) -> bool {
        let is_below = |count: usize, eighths: usize| count < (self.max * eighths).div_ceil(8);
        let (own, window) = lane.map_or((0, 1), |lane| (lane.in_flight.len(), lane.window));
        match own {
            _ if is_probe => own == 0 && is_below(self.in_flight, 7) && is_below(self.probes, 4),
            0 if window > 1 => is_below(self.in_flight, 8),
            0 => is_below(self.in_flight, 7),
            _ => own < window && is_below(self.in_flight, 6),
        }
    }

    fn start(&mut self, endpoint: &str, now: Instant, is_probe: bool) {
        if now - self.pruned_at >= RETENTION_TIME {
            let is_recent = |latest: &Finished| now - latest.at < RETENTION_TIME;
            self.lanes
                .retain(|_, lane| !lane.in_flight.is_empty() || lane.latest.as_ref().is_some_and(is_recent));
            self.pruned_at = now;
        }
        let new_lane = || Lane { window: 1, in_flight: Vec::new(), latest: None };
        self.lanes.entry(endpoint.to_owned()).or_insert_with(new_lane).in_flight.push(now);
        self.in_flight += 1;
        self.probes += usize::from(is_probe);
    }

    fn lane(&mut self, endpoint: &str) -> &mut Lane {
        self.lanes.get_mut(endpoint).expect("a lane is kept while it has requests")
    }
}

impl Slot<'_> {
    /// Records the request's error, or its success.
    pub(super) fn finish(self, error: Option<&str>) {
        let (mut state, at) = (self.limiter.state.lock(), Instant::now());
        let lane = state.lane(self.endpoint);
        lane.window = if error.is_some() { 1 } else { MAX_REQUESTS_PER_ENDPOINT.min(lane.window + 1) };
        let was_slow = at - self.started >= SLOW_RESPONSE_TIME;
        let flipped_at = lane.latest.as_ref().and_then(|previous| {
            if previous.error.is_some() == error.is_some() { previous.flipped_at } else { Some(at) }
        });
        lane.latest = Some(Finished { at, error: error.map(str::to_owned), flipped_at, was_slow });
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = self.limiter.state.lock();
        let in_flight = &mut state.lane(self.endpoint).in_flight;
        if let Some(index) = in_flight.iter().position(|started| *started == self.started) {
            in_flight.remove(index);
        }
        state.in_flight -= 1;
        state.probes -= usize::from(self.is_probe);
        drop(state);
        self.limiter.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn take<'l>(limiter: &'l Limiter, endpoint: &'l str) -> Option<Slot<'l>> {
        limiter.slot(endpoint, None).now_or_never().flatten()
    }

    #[tokio::test(start_paused = true)]
    async fn an_endpoint_earns_concurrency_by_succeeding_and_loses_it_by_failing() {
        let limiter = Limiter::new(256);
        let all = || Vec::from_iter(std::iter::from_fn(|| take(&limiter, "a")));
        for expected in [1, 2, 4, 8, 16, 16] {
            let slots = all();
            assert_eq!(slots.len(), expected);
            slots.into_iter().for_each(|slot| slot.finish(None));
        }
        take(&limiter, "a").unwrap().finish(Some("HTTP 500"));
        assert_eq!(all().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn endpoints_that_hang_leave_connections_for_the_others() {
        let (limiter, ids) = (Limiter::new(16), Vec::from_iter((0..200).map(|id| id.to_string())));
        take(&limiter, "healthy").unwrap().finish(None);
        let probe = |id| limiter.slot(id, Some(Instant::now())).now_or_never().unwrap();
        let probes: Vec<_> = ids[..100].iter().map(String::as_str).filter_map(probe).collect();
        let unknown: Vec<_> = ids[100..].iter().filter_map(|id| take(&limiter, id)).collect();
        assert_eq!((probes.len(), unknown.len()), (8, 6));
        assert!(take(&limiter, "healthy").is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_other_requests_of_a_failing_endpoint_follow_its_probe_only_if_that_succeeds() {
        for (error, seconds, follows) in
            [(None, 0.5, true), (Some("HTTP 500"), 0.5, false), (None, 2.0, false)]
        {
            let (limiter, read_at) = (Limiter::new(16), Some(Instant::now()));
            let probe = limiter.slot("a", read_at).await.unwrap();
            let respond = async {
                tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
                probe.finish(error);
            };
            assert_eq!(tokio::join!(limiter.slot("a", read_at), respond).0.is_some(), follows);
        }
    }
}
