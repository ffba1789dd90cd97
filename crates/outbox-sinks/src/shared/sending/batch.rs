//! Sends the messages of a batch concurrently while preserving the order within each key.
//!
//! These helpers are for sinks that send each message individually. A *run* is a sequence of messages with
//! the same key. A *target* is the part of the sink that a message goes to, by default its destination.

use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::hash::Hash;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::interface::{Message, Progress, Report, SendResult};

/// The reports of a batch, with the evidence that is needed to interpret its timeouts.
pub(crate) struct BatchReports {
    /// One report per message. Sends that were still pending at the deadline are [`SendResult::Silent`].
    pub(crate) reports: Vec<Report>,
    /// For each message, whether its target was [busy](busy_targets) with earlier messages.
    is_target_busy: Vec<bool>,
}

impl BatchReports {
    /// Gives every message of a batch the same result, for example because connecting failed.
    pub(crate) fn uniform(result: SendResult, sent: Instant, count: usize) -> Self {
        Self { reports: vec![Report::new(result, sent); count], is_target_busy: vec![false; count] }
    }

    /// Returns the reports for the classifier. A message that timed out only because its target was busy with
    /// earlier messages has not failed, so it becomes [`SendResult::Unsent`].
    pub(crate) fn into_reports(mut self) -> Vec<Report> {
        for (report, is_busy) in self.reports.iter_mut().zip(self.is_target_busy) {
            if is_busy && matches!(report.seen, SendResult::Silent { .. }) {
                report.seen = SendResult::Unsent;
            }
        }
        self.reports
    }
}

/// Sends a batch with up to `concurrency` messages in flight, and records each accepted message in `progress`
/// immediately. Each destination is a target.
///
/// Sends that are still pending at the deadline are dropped, so dropping the future returned by `send` must
/// cancel any queued write.
pub(crate) async fn deliver_keyed<'m, F, Fut>(
    batch: &'m [Message<'m>],
    progress: &Progress,
    concurrency: usize,
    send: F,
) -> BatchReports
where
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = SendResult>,
{
    let targets: Vec<_> = batch.iter().map(destination).collect();
    let send = |index: usize| {
        let sent = Instant::now();
        send(&batch[index]).map(move |result| Report::new(result, sent))
    };
    send_keyed(batch, &targets, progress, concurrency, send).await
}

/// Starts all keys of a batch at once, for a sink that limits concurrency itself, across all of its batches.
///
/// Sends that are still pending at the deadline become [`SendResult::Silent`].
pub(crate) async fn deliver_all_keys<'m, F, Fut>(
    batch: &'m [Message<'m>],
    progress: &Progress,
    send: F,
) -> Vec<Report>
where
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = Report>,
{
    let targets = vec![(); batch.len()];
    send_keyed(batch, &targets, progress, batch.len(), |index| send(&batch[index])).await.reports
}

/// How many keys may initially be in flight to each target. Applies only to batches with several targets.
const INITIAL_RUNS_PER_TARGET: usize = 2;

/// A message that was sent.
struct Sent {
    at: Instant,
    /// The position of this message in the order of sending.
    order: u64,
    /// When the response arrived. Holds the send time while the response is pending.
    ended: Instant,
    /// The result of the send, or `None` if it has not completed.
    report: Option<Report>,
}

/// The state shared by the concurrent sends of a batch.
struct BatchState<'p, P> {
    scheduler: Scheduler<'p, P>,
    /// Whether the concurrency limit has been reached.
    is_full: bool,
    /// The number of messages sent so far.
    count: u64,
    /// One entry per message in the batch. `None` if the message has not been sent.
    sends: Vec<Option<Sent>>,
}

pub(crate) fn destination<'m>(message: &'m Message<'m>) -> Option<&'m str> {
    message.destination.as_deref()
}

/// Sends a batch concurrently, one message per key at a time. `send` takes the index of a message. A single
/// timer cancels all pending sends at the deadline.
pub(crate) async fn send_keyed<P, F, Fut>(
    batch: &[Message<'_>],
    targets: &[P],
    progress: &Progress,
    concurrency: usize,
    send: F,
) -> BatchReports
where
    P: Eq + Hash,
    F: Fn(usize) -> Fut,
    Fut: Future<Output = Report>,
{
    let runs = match progress.is_ordered() {
        true => runs_by_key(batch),
        false => (0..batch.len()).map(|index| vec![index]).collect(),
    };
    let state = Mutex::new(BatchState {
        scheduler: Scheduler::new(runs, targets),
        is_full: false,
        count: 0,
        sends: batch.iter().map(|_| None).collect(),
    });
    let start = |run| send_runs(targets, run, progress, &state, &send);
    let sending = async {
        let mut running = FuturesUnordered::new();
        let mut target = None;
        loop {
            {
                let mut state = state.lock();
                let free_slots = concurrency.max(1) - running.len();
                running.extend((0..free_slots).map_while(|_| state.scheduler.next(target)).map(start));
                state.is_full = running.len() >= concurrency;
            }
            match running.next().await {
                Some(ended) => target = Some(ended),
                None => return,
            }
        }
    };
    // A timeout needs no handling here, because each unfinished send is already recorded with `report: None`.
    let _ = timeout_at(progress.deadline(), sending).await;
    let sends = state.into_inner().sends;
    let is_target_busy = busy_targets(targets, &sends, progress.deadline());
    let report = |sent| match sent {
        None => Report::new(SendResult::Unsent, progress.deadline()),
        Some(Sent { report: Some(report), .. }) => report,
        Some(Sent { at, report: None, .. }) => Report::new(SendResult::timed_out(), at),
    };
    BatchReports { reports: sends.into_iter().map(report).collect(), is_target_busy }
}

/// Returns for each message whether its target has accepted no later message, but was still accepting earlier ones in the last
/// quarter of the time between the batch's first send and the deadline.
fn busy_targets<P: Eq + Hash>(targets: &[P], sends: &[Option<Sent>], deadline: Instant) -> Vec<bool> {
    let began = sends.iter().flatten().map(|sent| sent.at).min().unwrap_or(deadline);
    let late = deadline - deadline.saturating_duration_since(began) / 4;
    // For each target, record the highest `order` among its accepted sends, and whether the target was still
    // accepting messages close to the deadline.
    let mut accepted: HashMap<&P, (u64, bool)> = HashMap::new();
    for (target, sent) in targets.iter().zip(sends) {
        if let Some(Sent { order, ended, report: Some(report), .. }) = sent
            && report.seen.is_accepted()
        {
            let (last, is_busy) = accepted.entry(target).or_default();
            *last = (*last).max(*order);
            *is_busy |= *ended >= late;
        }
    }
    let is_busy = |(target, sent): (&P, &Option<Sent>)| match (sent, accepted.get(target)) {
        (Some(sent), Some(&(last, is_busy))) => is_busy && last <= sent.order,
        _ => false,
    };
    targets.iter().zip(sends).map(is_busy).collect()
}

/// Groups the message indices by key, in batch order. The groups are ordered by their first message.
fn runs_by_key(batch: &[Message<'_>]) -> Vec<Vec<usize>> {
    let mut run_of_key: HashMap<(&str, &str), usize> = HashMap::new();
    let mut runs: Vec<Vec<usize>> = Vec::new();
    for (index, message) in batch.iter().enumerate() {
        let key = message.event.key();
        let run = *run_of_key.entry(key).or_insert_with(|| {
            runs.push(Vec::new());
            runs.len() - 1
        });
        runs[run].push(index);
    }
    runs
}

/// Chooses which key's messages to send next when a concurrency slot becomes free.
///
/// An unresponsive target must not end up holding every slot. When a send finishes, its slot is therefore
/// offered first to other messages for the same target. If there are several targets, each starts with a low
/// concurrency limit that grows with every response.
struct Scheduler<'p, P> {
    lanes: HashMap<&'p P, Lane>,
    /// The round-robin order in which targets are offered free slots.
    round_robin: VecDeque<&'p P>,
    /// The concurrency limit that each target starts with.
    initial_limit: usize,
}

/// One target's concurrency limit and its unsent messages, grouped by key.
struct Lane {
    runs: VecDeque<Vec<usize>>,
    running: usize,
    limit: usize,
}

impl Lane {
    fn next(&mut self) -> Option<Vec<usize>> {
        let run = if self.running < self.limit { self.runs.pop_front() } else { None };
        self.running += usize::from(run.is_some());
        run
    }
}

impl<'p, P: Eq + Hash> Scheduler<'p, P> {
    fn new(runs: Vec<Vec<usize>>, targets: &'p [P]) -> Self {
        let has_multiple_targets = targets.iter().any(|target| *target != targets[0]);
        let initial_limit = if has_multiple_targets { INITIAL_RUNS_PER_TARGET } else { usize::MAX };
        let mut scheduler = Self { lanes: HashMap::new(), round_robin: VecDeque::new(), initial_limit };
        runs.into_iter().for_each(|run| scheduler.add(run, targets));
        scheduler
    }

    fn add(&mut self, run: Vec<usize>, targets: &'p [P]) {
        let Some(target) = run.first().map(|index| &targets[*index]) else { return };
        let lane = self.lanes.entry(target).or_insert(Lane {
            runs: VecDeque::new(),
            running: 0,
            limit: self.initial_limit,
        });
        if lane.runs.is_empty() {
            self.round_robin.push_back(target);
        }
        lane.runs.push_back(run);
    }

    /// Frees a slot of `target` and adjusts the target's concurrency limit. The limit rises by `answers`, the
    /// number of responses received. If there was no response, the limit drops by one.
    fn ended(&mut self, target: &P, answers: usize) {
        if let Some(lane) = self.lanes.get_mut(target) {
            lane.running -= 1;
            lane.limit = if answers > 0 { lane.limit.saturating_add(answers) } else { lane.limit - 1 };
        }
    }

    /// Returns the indices of the next group of messages to send, preferring a group that goes to `target`.
    fn next(&mut self, target: Option<&P>) -> Option<Vec<usize>> {
        if let Some(run) = target.and_then(|target| self.lanes.get_mut(target)?.next()) {
            return Some(run);
        }
        for _ in 0..self.round_robin.len() {
            let target = self.round_robin.pop_front()?;
            let lane = self.lanes.get_mut(target)?;
            let run = lane.next();
            if !lane.runs.is_empty() {
                self.round_robin.push_back(target);
            }
            if run.is_some() {
                return run;
            }
        }
        None
    }
}

/// Sends one key's messages (`run`) in order. If the target changes partway through, the remaining messages
/// go back to the scheduler.
///
/// Continues with further groups of messages as long as all other concurrency slots are busy. Then returns
/// the last target used, and leaves the caller to fill the free slots.
async fn send_runs<'p, P, F, Fut>(
    targets: &'p [P],
    mut run: Vec<usize>,
    progress: &Progress,
    state: &Mutex<BatchState<'p, P>>,
    send: &F,
) -> &'p P
where
    P: Eq + Hash,
    F: Fn(usize) -> Fut,
    Fut: Future<Output = Report>,
{
    loop {
        let target = &targets[run[0]];
        let (mut answers, mut rest) = (0, Vec::new());
        for (step, &index) in run.iter().enumerate() {
            if progress.is_over() {
                break;
            }
            if targets[index] != *target {
                rest = run[step..].to_vec();
                break;
            }
            let at = Instant::now();
            let order = {
                let mut state = state.lock();
                state.count += 1;
                state.sends[index] = Some(Sent { at, order: state.count, ended: at, report: None });
                state.count
            };
            let report = send(index).await;
            let sent = Sent { at, order, ended: Instant::now(), report: Some(report.clone()) };
            state.lock().sends[index] = Some(sent);
            answers += usize::from(report.seen.is_answer());
            if !report.seen.is_accepted() {
                break;
            }
            progress.accepted(index, report);
        }
        let mut state = state.lock();
        state.scheduler.ended(target, answers);
        state.scheduler.add(rest, targets);
        let next = if state.is_full { state.scheduler.next(Some(target)) } else { None };
        match next {
            Some(next) => run = next,
            None => return target,
        }
    }
}

#[cfg(test)]
#[path = "batch_tests.rs"]
mod tests;
