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

/// Sends a batch with at most one message per key and `concurrency` messages in total in flight.
///
/// The deadline is checked before each send. Sends that are still pending at the deadline are dropped and
/// reported as timeouts, so `send` must leave nothing queued when its future is dropped. If a message is not
/// acknowledged, later messages with the same key are [`Answer::Unsent`].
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

/// Sends a batch like [`publish_keyed`], but groups messages by `place` instead of by destination.
///
/// A [`Refusal`] that is `silent` and has [`Cause::Unclear`] keeps its text but is classified like a timeout.
/// Its cause becomes [`Cause::Sink`] unless a later send to the same target was acknowledged.
pub async fn publish_keyed_to<'m, P, F, Fut>(
    batch: &'m [Message<'m>],
    deadline: Instant,
    concurrency: usize,
    place: impl Fn(&'m Message<'m>) -> P,
    send: F,
) -> Vec<Answer>
where
    P: Eq + Hash,
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = Answer>,
{
    let places: Vec<P> = batch.iter().map(place).collect();
    publish_to(batch, places, &Progress::new(deadline), concurrency, send).await.answers
}

/// The result and send time of each message in a batch.
pub(crate) struct Published {
    pub(crate) answers: Vec<Answer>,
    sent: Vec<Instant>,
    /// For each message, whether its target was still processing earlier messages at the deadline.
    cut_off: Vec<bool>,
}

impl Published {
    /// Creates the results of a batch that was sent all at once, or not at all.
    pub(crate) fn at_once(sent: Instant, answers: Vec<Answer>) -> Self {
        let count = answers.len();
        Self { answers, sent: vec![sent; count], cut_off: vec![false; count] }
    }

    /// Converts the results to reports, so that the classifier can also take earlier batches into account.
    pub(crate) fn reports(self) -> Vec<Report> {
        let report = |((answer, sent), cut_off)| match answer {
            Answer::Refused(Refusal { silent: true, .. }) if cut_off => Report::new(SendResult::Unsent, sent),
            answer => Report::translated(answer, sent),
        };
        self.answers.into_iter().zip(self.sent).zip(self.cut_off).map(report).collect()
    }
}

/// Sends a batch like [`publish_keyed`], and records each accepted message in `progress` immediately.
pub(crate) async fn publish_telling<'m, F, Fut>(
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
    places: Vec<P>,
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
    let all = send_keyed(batch, &places, progress, concurrency, report, send).await;
    let sent = all.iter().map(|sent| sent.as_ref().map_or(progress.deadline(), |sent| sent.at)).collect();
    let cut_off = cut_off(&places, &all, progress.deadline());
    Published { answers: answers(places, all), sent, cut_off }
}

/// Returns, for each message, whether it timed out only because its target was busy with earlier messages.
///
/// A target counts as busy if it acknowledged a message in the last quarter of the batch's time.
fn cut_off<P: Eq + Hash>(places: &[P], all: &[Option<Sent<Answer>>], deadline: Instant) -> Vec<bool> {
    let began = all.iter().flatten().map(|sent| sent.at).min().unwrap_or(deadline);
    let late = deadline - deadline.saturating_duration_since(began) / 4;
    // Per target: the highest acknowledged send number, and whether the target counts as busy.
    let mut acked: HashMap<&P, (u64, bool)> = HashMap::new();
    for (place, sent) in places.iter().zip(all) {
        if let Some(Sent { order, ended, came: Some(Answer::Acked { .. }), .. }) = sent {
            let (last, is_busy) = acked.entry(place).or_default();
            *last = (*last).max(*order);
            *is_busy |= *ended >= late;
        }
    }
    let is_cut_off = |(place, sent): (&P, &Option<Sent<Answer>>)| match (sent, acked.get(place)) {
        (Some(Sent { order, came: None, .. }), Some((last, is_busy))) => *is_busy && order > last,
        _ => false,
    };
    places.iter().zip(all).map(is_cut_off).collect()
}

/// Sends a batch like [`publish_telling`], for a sink that produces [`Report`]s directly.
///
/// Sends that are still pending at the deadline become [`SendResult::Silent`].
pub(crate) async fn deliver_keyed<'m, F, Fut>(
    batch: &'m [Message<'m>],
    progress: &Progress,
    concurrency: usize,
    send: F,
) -> Vec<Report>
where
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = Report>,
{
    let places: Vec<_> = batch.iter().map(destination).collect();
    let sent = send_keyed(batch, &places, progress, concurrency, |report: &Report, _| report.clone(), send);
    let sent = sent.await;
    let report = |sent| match sent {
        None => Report::new(SendResult::Unsent, progress.deadline()),
        Some(Sent { came: Some(report), .. }) => report,
        Some(Sent { at, came: None, .. }) => {
            Report::new(SendResult::Silent { error: "no answer before the deadline".to_owned() }, at)
        }
    };
    sent.into_iter().map(report).collect()
}

/// Returns the cause of a timeout: unclear if the same target acknowledged a later send, otherwise the sink.
///
/// Both arguments are positions in the order of sending.
#[must_use]
pub fn silence_cause(sent: u64, last_acked_at_same_place: Option<u64>) -> Cause {
    match last_acked_at_same_place {
        Some(acked) if acked > sent => Cause::Unclear,
        _ => Cause::Sink,
    }
}

/// The initial number of concurrent runs per target, when a batch has more than one target.
const FIRST_RUNS: usize = 2;

/// A message that was sent.
struct Sent<T> {
    at: Instant,
    /// The position of this message in the order of sending.
    order: u64,
    /// When the response arrived. Equal to `at` until then.
    ended: Instant,
    /// The result of the send, or `None` if it has not completed.
    came: Option<T>,
}

/// The state shared by all runs of a batch.
struct Common<'p, P, T> {
    waiting: Waiting<'p, P>,
    /// Whether the concurrency limit has been reached.
    is_full: bool,
    /// The number of messages sent so far.
    count: u64,
    /// One entry per message in the batch. `None` if the message has not been sent.
    all: Vec<Option<Sent<T>>>,
}

fn destination<'m>(message: &'m Message<'m>) -> Option<&'m str> {
    message.destination.as_deref()
}

/// Sends all runs of a batch. A single timer cancels all pending sends at the deadline.
async fn send_keyed<'m, T, P, F, Fut>(
    batch: &'m [Message<'m>],
    places: &[P],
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
    let common = Mutex::new(Common {
        waiting: Waiting::new(runs_by_key(batch), places),
        is_full: false,
        count: 0,
        all: batch.iter().map(|_| None).collect(),
    });
    let start = |run| send_runs(batch, places, run, progress, &common, &report, &send);
    let sending = async {
        let mut running = FuturesUnordered::new();
        let mut place = None;
        loop {
            {
                let mut common = common.lock();
                let room = concurrency.max(1) - running.len();
                running.extend((0..room).map_while(|_| common.waiting.next(place)).map(start));
                common.is_full = running.len() >= concurrency;
            }
            match running.next().await {
                Some(ended) => place = Some(ended),
                None => return,
            }
        }
    };
    // A timeout needs no handling here, because pending sends are already recorded without a result.
    let _ = timeout_at(progress.deadline(), sending).await;
    common.into_inner().all
}

/// Groups the message indices by key, in batch order. The groups are ordered by their first message.
fn runs_by_key(batch: &[Message<'_>]) -> Vec<Vec<usize>> {
    let mut places: HashMap<(&str, &str), usize> = HashMap::new();
    let mut runs: Vec<Vec<usize>> = Vec::new();
    for (index, message) in batch.iter().enumerate() {
        let key = message.event.key();
        let run = *places.entry(key).or_insert_with(|| {
            runs.push(Vec::new());
            runs.len() - 1
        });
        runs[run].push(index);
    }
    runs
}

/// Chooses the next run to start when a concurrency slot becomes free.
///
/// An unresponsive target must not end up holding every slot. A freed slot is therefore offered to the same
/// target first. If there are several targets, each starts with a low limit that grows with every response.
struct Waiting<'p, P> {
    lanes: HashMap<&'p P, Lane>,
    /// The round-robin order in which targets are offered free slots.
    turns: VecDeque<&'p P>,
    /// The concurrency limit that each target starts with.
    most: usize,
}

/// The waiting runs and the concurrency limit of one target.
struct Lane {
    runs: VecDeque<Vec<usize>>,
    running: usize,
    most: usize,
}

impl Lane {
    fn next(&mut self) -> Option<Vec<usize>> {
        let run = if self.running < self.most { self.runs.pop_front() } else { None };
        self.running += usize::from(run.is_some());
        run
    }
}

impl<'p, P: Eq + Hash> Waiting<'p, P> {
    fn new(all: Vec<Vec<usize>>, places: &'p [P]) -> Self {
        let are_several = places.iter().any(|place| *place != places[0]);
        let most = if are_several { FIRST_RUNS } else { usize::MAX };
        let mut waiting = Self { lanes: HashMap::new(), turns: VecDeque::new(), most };
        all.into_iter().for_each(|run| waiting.add(run, places));
        waiting
    }

    fn add(&mut self, run: Vec<usize>, places: &'p [P]) {
        let Some(place) = run.first().map(|index| &places[*index]) else { return };
        let lane =
            self.lanes.entry(place).or_insert(Lane { runs: VecDeque::new(), running: 0, most: self.most });
        if lane.runs.is_empty() {
            self.turns.push_back(place);
        }
        lane.runs.push_back(run);
    }

    /// Records the end of a run. Raises the target's limit by one per response, or lowers it if there were
    /// none.
    fn ended(&mut self, place: &P, answers: usize) {
        if let Some(lane) = self.lanes.get_mut(place) {
            lane.running -= 1;
            lane.most = if answers > 0 { lane.most.saturating_add(answers) } else { lane.most - 1 };
        }
    }

    /// Returns the next run to start, preferring one for `place`.
    fn next(&mut self, place: Option<&P>) -> Option<Vec<usize>> {
        if let Some(run) = place.and_then(|place| self.lanes.get_mut(place)?.next()) {
            return Some(run);
        }
        for _ in 0..self.turns.len() {
            let place = self.turns.pop_front()?;
            let lane = self.lanes.get_mut(place)?;
            let run = lane.next();
            if !lane.runs.is_empty() {
                self.turns.push_back(place);
            }
            if run.is_some() {
                return run;
            }
        }
        None
    }
}

/// Sends the messages of a run in order. If the target changes, the remainder is scheduled as a new run.
///
/// While all slots are in use, this continues with the next waiting run. Otherwise it returns the last
/// target, so that the caller can start several runs.
async fn send_runs<'m, 'p, T, P, F, Fut>(
    batch: &'m [Message<'m>],
    places: &'p [P],
    mut run: Vec<usize>,
    progress: &Progress,
    common: &Mutex<Common<'p, P, T>>,
    report: &impl Fn(&T, Instant) -> Report,
    send: &F,
) -> &'p P
where
    P: Eq + Hash,
    F: Fn(&'m Message<'m>) -> Fut,
    Fut: Future<Output = T>,
{
    loop {
        let place = &places[run[0]];
        let (mut answers, mut rest) = (0, Vec::new());
        for (step, &index) in run.iter().enumerate() {
            if progress.is_over() {
                break;
            }
            if places[index] != *place {
                rest = run[step..].to_vec();
                break;
            }
            let at = Instant::now();
            let order = {
                let mut common = common.lock();
                common.count += 1;
                common.all[index] = Some(Sent { at, order: common.count, ended: at, came: None });
                common.count
            };
            let came = send(&batch[index]).await;
            let report = report(&came, at);
            common.lock().all[index] = Some(Sent { at, order, ended: Instant::now(), came: Some(came) });
            answers += usize::from(report.seen.is_answer());
            if !report.seen.is_accepted() {
                break;
            }
            progress.accepted(index, report);
        }
        let mut common = common.lock();
        common.waiting.ended(place, answers);
        common.waiting.add(rest, places);
        let next = if common.is_full { common.waiting.next(Some(place)) } else { None };
        match next {
            Some(next) => run = next,
            None => return place,
        }
    }
}

fn answers<P: Eq + Hash>(places: Vec<P>, all: Vec<Option<Sent<Answer>>>) -> Vec<Answer> {
    let mut last_acked: HashMap<&P, u64> = HashMap::new();
    for (place, sent) in places.iter().zip(&all) {
        if let Some(Sent { order, came: Some(Answer::Acked { .. }), .. }) = sent {
            let last = last_acked.entry(place).or_default();
            *last = (*last).max(*order);
        }
    }
    let answer = |(place, sent): (&P, Option<Sent<Answer>>)| {
        let Some(Sent { order, came, .. }) = sent else { return Answer::Unsent };
        // The cause of a timeout depends on whether later sends were acknowledged.
        let silent = match came {
            None => Refusal::silence(Cause::Unclear),
            Some(Answer::Refused(refusal)) if refusal.silent && refusal.cause == Cause::Unclear => refusal,
            Some(answer) => return answer,
        };
        let cause = silence_cause(order, last_acked.get(place).copied());
        Answer::Refused(Refusal { cause, ..silent })
    };
    places.iter().zip(all).map(answer).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use outbox_store::Event;

    use super::*;
    use crate::Progress;

    /// Sends three messages, each acknowledged after the given milliseconds or never.
    ///
    /// Returns one character per message: `+` accepted, `.` timed out, `-` unsent.
    async fn seen(answered_after: [Option<u64>; 3]) -> Vec<char> {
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
        let reports = publish_telling(&batch, &progress, 3, send).await.reports();
        let letter = |report: Report| match report.seen {
            SendResult::Accepted { .. } => '+',
            SendResult::Silent { .. } => '.',
            SendResult::Unsent => '-',
            SendResult::Refused(_) => '?',
        };
        reports.into_iter().map(letter).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_is_next_when_the_time_is_over_is_not_silent() {
        assert_eq!(seen([Some(500), Some(900), None]).await, ['+', '+', '-']);
        assert_eq!(seen([Some(500), None, Some(900)]).await, ['+', '.', '+'], "its turn had passed");
        assert_eq!(seen([Some(10), Some(20), None]).await, ['+', '+', '.'], "there was time enough");
        assert_eq!(seen([None, None, None]).await, ['.', '.', '.']);
    }
}
