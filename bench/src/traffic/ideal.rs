//! Simulates a scheduler that has the sink's limits and no overhead.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, VecDeque};
use std::time::Duration;

/// An event as the scheduler sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) committed: Duration,
    pub(super) service_time: Duration,
    /// The ordering key, or `None` in an unordered queue.
    pub(super) key: Option<u32>,
    /// Requests to the slow destination must leave one slot for the others.
    pub(super) is_slow_destination: bool,
}

/// Returns when each request starts. `requests` must be in commit order.
///
/// At most `concurrency` requests are in flight, and at most one per key. The oldest eligible request goes first.
pub(super) fn start_times(requests: &[Request], concurrency: usize) -> Vec<Duration> {
    let mut scheduler = Scheduler { requests, concurrency, ..Scheduler::default() };
    let mut starts = vec![Duration::MAX; requests.len()];
    let mut uncommitted = requests.iter().enumerate().peekable();
    loop {
        let next_commit = uncommitted.peek().map(|(_, request)| request.committed);
        let next_finish = scheduler.in_flight.peek().map(|Reverse((finish, _))| *finish);
        let Some(now) = next_commit.into_iter().chain(next_finish).min() else { return starts };
        scheduler.finish_until(now);
        while let Some((number, _)) = uncommitted.next_if(|(_, request)| request.committed <= now) {
            scheduler.commit(number);
        }
        while let Some(number) = scheduler.start_next(now) {
            starts[number] = now;
        }
    }
}

#[derive(Default)]
struct Scheduler<'a> {
    requests: &'a [Request],
    concurrency: usize,
    /// The unfinished requests of each key. Only the first can be eligible or in flight.
    keys: HashMap<u32, VecDeque<usize>>,
    /// The requests that only need a free slot, indexed by `is_slow_destination`.
    eligible: [BinaryHeap<Reverse<usize>>; 2],
    /// The finish time and number of each request in flight.
    in_flight: BinaryHeap<Reverse<(Duration, usize)>>,
    slow_in_flight: usize,
}

impl Scheduler<'_> {
    fn commit(&mut self, number: usize) {
        if let Some(key) = self.requests[number].key {
            let unfinished = self.keys.entry(key).or_default();
            unfinished.push_back(number);
            if unfinished.len() > 1 {
                return;
            }
        }
        self.make_eligible(number);
    }

    fn make_eligible(&mut self, number: usize) {
        self.eligible[usize::from(self.requests[number].is_slow_destination)].push(Reverse(number));
    }

    fn finish_until(&mut self, now: Duration) {
        while let Some(&Reverse((finish, number))) = self.in_flight.peek()
            && finish <= now
        {
            self.in_flight.pop();
            let request = self.requests[number];
            self.slow_in_flight -= usize::from(request.is_slow_destination);
            if let Some(unfinished) = request.key.and_then(|key| self.keys.get_mut(&key)) {
                unfinished.pop_front();
                if let Some(&next) = unfinished.front() {
                    self.make_eligible(next);
                }
            }
        }
    }

    fn start_next(&mut self, now: Duration) -> Option<usize> {
        if self.in_flight.len() >= self.concurrency {
            return None;
        }
        let [others, slow] = &self.eligible;
        let slow = slow.peek().filter(|_| self.slow_in_flight + 1 < self.concurrency);
        let number = others.peek().into_iter().chain(slow).map(|Reverse(number)| *number).min()?;
        let request = self.requests[number];
        self.eligible[usize::from(request.is_slow_destination)].pop();
        self.slow_in_flight += usize::from(request.is_slow_destination);
        self.in_flight.push(Reverse((now + request.service_time, number)));
        Some(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::workloads::ms;

    fn request(committed: u64, key: u32, service_time: u64) -> Request {
        Request {
            committed: ms(committed),
            service_time: ms(service_time),
            key: Some(key),
            is_slow_destination: false,
        }
    }

    fn starts(requests: &[Request], concurrency: usize) -> Vec<u128> {
        start_times(requests, concurrency).iter().map(Duration::as_millis).collect()
    }

    #[test]
    fn requests_start_at_their_commit_while_slots_are_free() {
        assert_eq!(starts(&[request(0, 1, 100), request(5, 2, 100), request(500, 1, 100)], 2), [0, 5, 500]);
        assert!(starts(&[], 2).is_empty());
    }

    #[test]
    fn a_request_takes_the_first_slot_that_becomes_free() {
        let requests = [request(0, 1, 100), request(0, 2, 30), request(0, 3, 30), request(10, 4, 30)];
        assert_eq!(starts(&requests, 2), [0, 0, 30, 60]);
    }

    #[test]
    fn a_busy_key_delays_only_its_own_requests() {
        let requests = [request(0, 1, 10), request(0, 1, 10), request(0, 1, 10), request(5, 2, 10)];
        assert_eq!(starts(&requests, 2), [0, 10, 20, 5]);
    }

    #[test]
    fn the_oldest_request_goes_first_even_if_it_became_eligible_last() {
        assert_eq!(starts(&[request(0, 1, 10), request(0, 1, 10), request(0, 2, 10)], 1), [0, 10, 20]);
    }

    #[test]
    fn an_unordered_queue_has_no_limit_per_key() {
        assert_eq!(starts(&[Request { key: None, ..request(0, 1, 10) }; 3], 2), [0, 0, 10]);
    }

    #[test]
    fn the_slow_destination_leaves_one_slot_free() {
        let slow = |key| Request { is_slow_destination: true, ..request(0, key, 100) };
        let requests = [slow(1), slow(2), slow(3), request(5, 4, 10), request(5, 5, 10)];
        assert_eq!(starts(&requests, 3), [0, 0, 100, 5, 15]);
    }

    #[test]
    fn a_grouped_backlog_is_sent_sixteen_keys_at_a_time() {
        let requests: Vec<_> = (0..32 * 250).map(|n| request(0, n / 250, 20)).collect();
        let starts = starts(&requests, 16);
        assert_eq!([starts[15 * 250], starts[249], starts[16 * 250], starts[7999]], [0, 4980, 5000, 9980]);
    }
}
