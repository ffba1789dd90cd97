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

use crate::interface::classify::shared_checks::PassedInBatch;
use crate::interface::{Answer, Cause, Message, Progress, Report, SendResult};

/// The reports of a batch, with the evidence that is needed to interpret its timeouts.
pub(crate) struct BatchReports {
    /// One report per message. Sends that were still pending at the deadline are [`SendResult::Silent`].
    pub(crate) reports: Vec<Report>,
    /// For each message, what its target did while the message was in flight.
    pub(crate) activity: Vec<TargetActivity>,
}

/// What a target did after a message was sent to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TargetActivity {
    /// The target accepted a message that was sent later.
    AcceptedLater,
    /// The target was still accepting earlier messages in the last quarter of the time between the batch's
    /// first send and the deadline.
    Busy,
    /// The target did neither.
    Idle,
}

impl TargetActivity {
    /// Returns the cause that [`Sink::publish`](crate::Sink::publish) reports for a timeout.
    pub(crate) fn timeout_cause(self) -> Cause {
        match self {
            Self::AcceptedLater => Cause::Unclear,
            Self::Busy | Self::Idle => Cause::Sink,
        }
    }
}

impl BatchReports {
    /// Gives every message of a batch the same result, for example because connecting failed.
    pub(crate) fn uniform(result: SendResult, sent: Instant, count: usize) -> Self {
        Self { reports: vec![Report::new(result, sent); count], activity: vec![TargetActivity::Idle; count] }
    }

    /// Returns the reports for the classifier. A message that timed out only because its target was busy with
    /// earlier messages has not failed, so it becomes [`SendResult::Unsent`].
    pub(crate) fn into_reports(mut self) -> Vec<Report> {
        for (report, activity) in self.reports.iter_mut().zip(self.activity) {
            if activity == TargetActivity::Busy && matches!(report.seen, SendResult::Silent { .. }) {
                report.seen = SendResult::Unsent;
            }
        }
        self.reports
    }

    /// Converts the reports to the result of [`Sink::publish`](crate::Sink::publish).
    pub(crate) fn into_answers(self) -> Vec<Answer> {
        let passed = PassedInBatch::of(&self.reports);
        let answer = |(report, activity): (Report, TargetActivity)| match report.seen.error() {
            Some(error) if passed.rejects_all(&report) => Answer::refused(Cause::Destination, error),
            _ => Answer::from_result(report.seen, activity.timeout_cause()),
        };
        self.reports.into_iter().zip(self.activity).map(answer).collect()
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
    let activity = target_activity(targets, &sends, progress.deadline());
    let report = |sent| match sent {
        None => Report::new(SendResult::Unsent, progress.deadline()),
        Some(Sent { report: Some(report), .. }) => report,
        Some(Sent { at, report: None, .. }) => Report::new(SendResult::timed_out(), at),
    };
    BatchReports { reports: sends.into_iter().map(report).collect(), activity }
}

fn target_activity<P: Eq + Hash>(
    targets: &[P],
    sends: &[Option<Sent>],
    deadline: Instant,
) -> Vec<TargetActivity> {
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
    let activity = |(target, sent): (&P, &Option<Sent>)| match (sent, accepted.get(target)) {
        (Some(sent), Some((last, _))) if *last > sent.order => TargetActivity::AcceptedLater,
        (Some(_), Some((_, true))) => TargetActivity::Busy,
        _ => TargetActivity::Idle,
    };
    targets.iter().zip(sends).map(activity).collect()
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
mod tests {
    use std::time::Duration;

    use outbox_store::Event;

    use super::*;
    use crate::interface::Progress;

    /// Sends three messages. `answered_after` gives the delay of each acknowledgement in milliseconds, or
    /// `None` for no response.
    ///
    /// Returns one character per message: `+` accepted, `.` timed out, `-` unsent.
    async fn send_three(answered_after: [Option<u64>; 3]) -> Vec<char> {
        let events: Vec<Event> = (0..3).map(|seq| Event::bare(seq, format!("k{seq}"))).collect();
        let batch: Vec<Message<'_>> = events.iter().map(Message::bare).collect();
        let progress = Progress::new(Instant::now() + Duration::from_secs(1));
        let send = async |message: &Message<'_>| match answered_after[message.event.seq as usize] {
            Some(millis) => {
                tokio::time::sleep(Duration::from_millis(millis)).await;
                SendResult::Accepted { receipt: None }
            }
            None => std::future::pending().await,
        };
        let reports = deliver_keyed(&batch, &progress, 3, send).await.into_reports();
        let letter = |report: Report| match report.seen {
            SendResult::Accepted { .. } => '+',
            SendResult::Silent { .. } => '.',
            SendResult::Unsent => '-',
            SendResult::Refused(_) => '?',
        };
        reports.into_iter().map(letter).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_send_queued_at_a_busy_target_is_unsent_at_the_deadline() {
        assert_eq!(send_three([Some(500), Some(900), None]).await, ['+', '+', '-']);
        assert_eq!(
            send_three([Some(500), None, Some(900)]).await,
            ['+', '.', '+'],
            "a later send was acknowledged"
        );
        assert_eq!(
            send_three([Some(10), Some(20), None]).await,
            ['+', '+', '.'],
            "the target was idle at the deadline"
        );
        assert_eq!(send_three([None, None, None]).await, ['.', '.', '.']);
    }
}
