//! Helpers for a [`Sink`](crate::Sink) that sends each message individually, in order within each key.

use std::hash::Hash;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::interface::{Answer, Cause, Message, Progress, Refusal, Report};
use crate::shared::sending::batch::{BatchReports, TargetActivity, destination, send_keyed};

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
    // Keep the caller's answers, because a report cannot represent every `Refusal`.
    let answers = &Mutex::new(vec![None; batch.len()]);
    let send = |index: usize| {
        let sent = Instant::now();
        send(&batch[index]).map(move |answer| {
            answers.lock()[index] = Some(answer.clone());
            Report::translated(answer, sent)
        })
    };
    let BatchReports { reports, activity } =
        send_keyed(batch, &targets, &Progress::new(deadline), concurrency, send).await;
    let answer = |((answer, report), activity): ((_, Report), TargetActivity)| match answer {
        Some(Answer::Refused(refusal @ Refusal { cause: Cause::Unclear, silent: true, .. })) => {
            Answer::Refused(Refusal { cause: activity.timeout_cause(), ..refusal })
        }
        Some(answer) => answer,
        None => Answer::from_result(report.seen, activity.timeout_cause()),
    };
    let answers = std::mem::take(&mut *answers.lock());
    answers.into_iter().zip(reports).zip(activity).map(answer).collect()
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
