//! Sends the messages of a batch concurrently while preserving the order within each key.
//!
//! These helpers are for sinks that send each message individually. A *run* is a sequence of messages with
//! the same key. A *target* is the part of the sink that a message goes to, by default its destination.

use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::hash::Hash;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::{Answer, Cause, Message, Progress, Refusal, Report, SendResult};

/// Sends a batch with up to `concurrency` messages in flight, but only one at a time for each key.
///
/// The deadline is checked before each send. Sends that are still pending at the deadline are dropped and
/// reported as timeouts. Dropping the future returned by `send` must therefore cancel any queued write. If a
/// message is not acknowledged, later messages with the same key are [`Answer::Unsent`].
pub async fn publish_keyed<'m, F, Fut>(
    batch: &'m [Message<'m>],
    deadline: Instant,
    concurrency: usize,
    send: F,
) -> Vec<Answer>
where
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = Answer>,
{
    publish_keyed_to(batch, deadline, concurrency, destination, send).await
}

/// Sends a batch like [`publish_keyed`], but groups messages by `target` instead of by destination.
///
/// If `send` returns a [`Refusal`] with `silent` set and [`Cause::Unclear`], it is classified like a timeout:
/// the cause becomes [`Cause::Sink`] unless a later send to the same target was acknowledged. The error text
/// is kept.
pub async fn publish_keyed_to<'m, P, F, Fut>(
    batch: &'m [Message<'m>],
    deadline: Instant,
    concurrency: usize,
    target: impl Fn(&'m Message<'m>) -> P,
    send: F,
) -> Vec<Answer>
where
    P: Eq + Hash,
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = Answer>,
{
    let targets: Vec<P> = batch.iter().map(target).collect();
    publish_to(batch, targets, &Progress::new(deadline), concurrency, send).await.answers
}

/// The result and send time of each message in a batch.
pub(crate) struct Published {
    pub(crate) answers: Vec<Answer>,
    sent: Vec<Instant>,
    /// For each message, whether it timed out only because its destination was busy with earlier messages.
    cut_off: Vec<bool>,
}

impl Published {
    /// Wraps the results of a batch, using `sent` as the send time of every message.
    pub(crate) fn at_once(sent: Instant, answers: Vec<Answer>) -> Self {
        let count = answers.len();
        Self { answers, sent: vec![sent; count], cut_off: vec![false; count] }
    }

    /// Converts the results to [`Report`]s for the classifier, which compares them with earlier batches.
    pub(crate) fn reports(self) -> Vec<Report> {
        let report = |((answer, sent), cut_off)| match answer {
            Answer::Refused(Refusal { silent: true, .. }) if cut_off => Report::new(SendResult::Unsent, sent),
            answer => Report::translated(answer, sent),
        };
        self.answers.into_iter().zip(self.sent).zip(self.cut_off).map(report).collect()
    }
}

/// Sends a batch like [`publish_keyed`], and records each accepted message in `progress` immediately.
pub(crate) async fn publish_with_progress<'m, F, Fut>(
    batch: &'m [Message<'m>],
    progress: &Progress,
    concurrency: usize,
    send: F,
) -> Published
where
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = Answer>,
{
    publish_to(batch, batch.iter().map(destination).collect(), progress, concurrency, send).await
}

async fn publish_to<'m, P, F, Fut>(
    batch: &'m [Message<'m>],
    targets: Vec<P>,
    progress: &Progress,
    concurrency: usize,
    send: F,
) -> Published
where
    P: Eq + Hash,
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = Answer>,
{
    let report = |answer: &Answer, at| Report::translated(answer.clone(), at);
    let sends = send_keyed(batch, &targets, progress, concurrency, report, send).await;
    let sent = sends.iter().map(|sent| sent.as_ref().map_or(progress.deadline(), |sent| sent.at)).collect();
    let cut_off = cut_off(&targets, &sends, progress.deadline());
    Published { answers: classify_timeouts(targets, sends), sent, cut_off }
}

/// Returns, for each message, whether it timed out only because its target was busy with earlier messages.
///
/// A target counts as busy if it acknowledged a message in the last quarter of the time between the first
/// send and the deadline.
fn cut_off<P: Eq + Hash>(targets: &[P], sends: &[Option<Sent<Answer>>], deadline: Instant) -> Vec<bool> {
    let began = sends.iter().flatten().map(|sent| sent.at).min().unwrap_or(deadline);
    let late = deadline - deadline.saturating_duration_since(began) / 4;
    // For each target, record the highest `order` among its acknowledged sends, and whether the target was
    // still acknowledging messages close to the deadline.
    let mut acked: HashMap<&P, (u64, bool)> = HashMap::new();
    for (target, sent) in targets.iter().zip(sends) {
        if let Some(Sent { order, ended, result: Some(Answer::Acked { .. }), .. }) = sent {
            let (last, is_busy) = acked.entry(target).or_default();
            *last = (*last).max(*order);
            *is_busy |= *ended >= late;
        }
    }
    let is_cut_off = |(target, sent): (&P, &Option<Sent<Answer>>)| match (sent, acked.get(target)) {
        (Some(Sent { order, result: None, .. }), Some((last, is_busy))) => *is_busy && order > last,
        _ => false,
    };
    targets.iter().zip(sends).map(is_cut_off).collect()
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
    let sent = send_keyed(batch, &targets, progress, batch.len(), |report: &Report, _| report.clone(), send);
    let sent = sent.await;
    let report = |sent| match sent {
        None => Report::new(SendResult::Unsent, progress.deadline()),
        Some(Sent { result: Some(report), .. }) => report,
        Some(Sent { at, result: None, .. }) => Report::new(SendResult::timed_out(), at),
    };
    sent.into_iter().map(report).collect()
}

/// Classifies a send that timed out. Returns [`Cause::Unclear`] if the same target acknowledged a later send,
/// and [`Cause::Sink`] otherwise.
///
/// Both arguments are sequence numbers that increase with each send.
#[must_use]
pub fn silence_cause(sent: u64, last_acked_at_same_target: Option<u64>) -> Cause {
    match last_acked_at_same_target {
        Some(acked) if acked > sent => Cause::Unclear,
        _ => Cause::Sink,
    }
}

/// How many keys may initially be in flight to each target. Applies only to batches with several targets.
const INITIAL_RUNS_PER_TARGET: usize = 2;

/// A message that was sent.
struct Sent<T> {
    at: Instant,
    /// The position of this message in the order of sending.
    order: u64,
    /// When the response arrived. Holds the send time while the response is pending.
    ended: Instant,
    /// The result of the send, or `None` if it has not completed.
    result: Option<T>,
}

/// The state shared by the concurrent sends of a batch.
struct BatchState<'p, P, T> {
    scheduler: Scheduler<'p, P>,
    /// Whether the concurrency limit has been reached.
    is_full: bool,
    /// The number of messages sent so far.
    count: u64,
    /// One entry per message in the batch. `None` if the message has not been sent.
    sends: Vec<Option<Sent<T>>>,
}

fn destination<'m>(message: &'m Message<'m>) -> Option<&'m str> {
    message.destination.as_deref()
}

/// Sends a batch concurrently, one message per key at a time. A single timer cancels all pending sends at the
/// deadline.
async fn send_keyed<'m, T, P, F, Fut>(
    batch: &'m [Message<'m>],
    targets: &[P],
    progress: &Progress,
    concurrency: usize,
    report: impl Fn(&T, Instant) -> Report,
    send: F,
) -> Vec<Option<Sent<T>>>
where
    P: Eq + Hash,
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = T>,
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
    let start = |run| send_runs(batch, targets, run, progress, &state, &report, &send);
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
    // A timeout needs no handling here, because each unfinished send is already recorded with `result: None`.
    let _ = timeout_at(progress.deadline(), sending).await;
    state.into_inner().sends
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
async fn send_runs<'m, 'p, T, P, F, Fut>(
    batch: &'m [Message<'m>],
    targets: &'p [P],
    mut run: Vec<usize>,
    progress: &Progress,
    state: &Mutex<BatchState<'p, P, T>>,
    report: &impl Fn(&T, Instant) -> Report,
    send: &F,
) -> &'p P
where
    P: Eq + Hash,
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = T>,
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
                state.sends[index] = Some(Sent { at, order: state.count, ended: at, result: None });
                state.count
            };
            let result = send(&batch[index]).await;
            let report = report(&result, at);
            state.lock().sends[index] = Some(Sent { at, order, ended: Instant::now(), result: Some(result) });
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

fn classify_timeouts<P: Eq + Hash>(targets: Vec<P>, sends: Vec<Option<Sent<Answer>>>) -> Vec<Answer> {
    let mut last_acked: HashMap<&P, u64> = HashMap::new();
    for (target, sent) in targets.iter().zip(&sends) {
        if let Some(Sent { order, result: Some(Answer::Acked { .. }), .. }) = sent {
            let last = last_acked.entry(target).or_default();
            *last = (*last).max(*order);
        }
    }
    let answer = |(target, sent): (&P, Option<Sent<Answer>>)| {
        let Some(Sent { order, result, .. }) = sent else { return Answer::Unsent };
        // The cause of a timeout depends on whether later sends were acknowledged.
        let silent = match result {
            None => Refusal::silence(Cause::Unclear),
            Some(Answer::Refused(refusal)) if refusal.silent && refusal.cause == Cause::Unclear => refusal,
            Some(answer) => return answer,
        };
        let cause = silence_cause(order, last_acked.get(target).copied());
        Answer::Refused(Refusal { cause, ..silent })
    };
    targets.iter().zip(sends).map(answer).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use outbox_store::Event;

    use super::*;
    use crate::Progress;

    /// Sends three messages. `answered_after` gives the delay of each acknowledgement in milliseconds, or
    /// `None` for no response.
    ///
    /// Returns one character per message: `+` accepted, `.` timed out, `-` unsent.
    async fn send_three(answered_after: [Option<u64>; 3]) -> Vec<char> {
        let events: Vec<Event> = (0..3).map(|seq| Event::bare(seq, format!("k{seq}"))).collect();
        let message = |event| Message {
            event,
            queue: "default",
            destination: None,
            headers: Vec::new(),
            body: None,
            claimed_at: event.created_at,
        };
        let batch: Vec<Message<'_>> = events.iter().map(message).collect();
        let progress = Progress::new(Instant::now() + Duration::from_secs(1));
        let send = async |message: &Message<'_>| match answered_after[message.event.seq as usize] {
            Some(millis) => {
                tokio::time::sleep(Duration::from_millis(millis)).await;
                Answer::Acked { receipt: None }
            }
            None => std::future::pending().await,
        };
        let reports = publish_with_progress(&batch, &progress, 3, send).await.reports();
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
