//! Splits a batch when some of its sends stall, so that the acknowledged events can be settled without
//! waiting.

use std::collections::HashSet;
use std::time::Duration;

use outbox_sinks::{Message, Progress, Report, Scope, SendResult};
use outbox_store::Claim;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::batch::{BatchPermits, Delivery};
use super::decide::Outcome;
use super::prepare::destination_of;

/// A batch is stalled after this much time without a new acknowledgement.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Extends the stall timeout for slow sinks. The timeout is at least the latency of the batch's first
/// acknowledgement multiplied by this factor.
const STALL_TIMEOUT_FACTOR: u32 = 3;

/// The part of a split claim that has not been settled yet.
pub(super) struct Remainder {
    pub(super) claim: Claim,
    /// For each event of the original claim, whether that event still needs to be settled.
    pub(super) in_remainder: Vec<bool>,
}

/// If some of a batch's sends stall, settles the events that are already acknowledged. Later events that
/// share a key with the settled events can then be claimed. The batch also returns its permits, so that
/// another batch can start.
///
/// Returns `None` if the claim was not split, for example because `finished` was cancelled first.
pub(super) async fn split_when_stalled(
    delivery: &Delivery,
    messages: &[Message<'_>],
    positions: &[usize],
    progress: &Progress,
    finished: &CancellationToken,
    permits: &mut Option<BatchPermits>,
) -> Option<Remainder> {
    let policy = &*delivery.queue.settings.policy;
    let is_small = delivery.claim.events.len() * 2 < policy.batch as usize;
    let release_slot = async {
        sleep(STALL_TIMEOUT).await;
        // A few unanswered sends do not prove that the sink is down. If the batch is small, return its
        // concurrency slot so that another batch can start.
        if progress.count() == 0
            && is_small
            && let Some(permits) = permits
        {
            permits.slot = None;
        }
        std::future::pending::<()>().await;
    };
    let wait = async {
        tokio::select! {
            () = wait_for_stall(progress) => {}
            () = release_slot => {}
        }
    };
    finished.run_until_cancelled(wait).await?;
    let accepted = progress.so_far(messages);
    let mut in_remainder = vec![true; delivery.claim.events.len()];
    accepted.iter().for_each(|(index, _)| in_remainder[positions[*index]] = false);
    if accepted.is_empty() || !in_remainder.contains(&true) {
        return None;
    }
    suspend_unresponsive_destinations(delivery, messages, &accepted, progress.deadline());
    let (first, claim) = match delivery.shared.store.split(policy, &delivery.claim, &in_remainder).await {
        Ok(split) => split?,
        Err(error) => {
            debug!(queue = delivery.queue.name(), %error, "cannot split a stalled batch");
            return None;
        }
    };
    debug!(
        queue = delivery.queue.name(),
        settled = first.events.len(),
        left = claim.events.len(),
        "split a stalled batch"
    );
    let outcome = |(_, report): (usize, Report)| match report.seen {
        SendResult::Accepted { receipt } => Outcome::Accepted { receipt },
        _ => Outcome::NotSent,
    };
    delivery.with_claim(first).finish(accepted.into_iter().map(outcome).collect(), permits.take()).await;
    Some(Remainder { claim, in_remainder })
}

async fn wait_for_stall(progress: &Progress) {
    let (began, mut timeout) = (Instant::now(), STALL_TIMEOUT);
    let (mut before, mut since) = (0, began);
    loop {
        sleep(STALL_TIMEOUT / 4).await;
        let count = progress.count();
        if count != before {
            if before == 0 {
                timeout = timeout.max(began.elapsed() * STALL_TIMEOUT_FACTOR);
            }
            (before, since) = (count, Instant::now());
        } else if count > 0 && since.elapsed() >= timeout {
            return;
        }
    }
}

/// Suspends delivery to each destination that has acknowledged none of this batch's messages, so that later
/// batches do not stall too. The unanswered sends serve as the probe for that destination.
fn suspend_unresponsive_destinations(
    delivery: &Delivery,
    messages: &[Message<'_>],
    accepted: &[(usize, Report)],
    deadline: Instant,
) {
    let responsive: HashSet<(Scope, &str)> = accepted
        .iter()
        .flat_map(|(index, report)| [report.place, Scope::Destination].map(|scope| (scope, *index)))
        .map(|(scope, index)| (scope, destination_of(&messages[index])))
        .collect();
    let acknowledged: HashSet<usize> = accepted.iter().map(|(index, _)| *index).collect();
    let sink = &delivery.queue.sink;
    let mut failures = sink.failures.lock();
    let mut seen_keys = HashSet::new();
    let heads = messages
        .iter()
        .enumerate()
        .filter(|(index, message)| !acknowledged.contains(index) && seen_keys.insert(message.event.key()));
    let targets = heads.map(|(_, message)| (sink.sink.place(message), destination_of(message)));
    let unresponsive: HashSet<(Scope, &str)> =
        targets.filter(|target| !responsive.contains(target)).collect();
    for (scope, destination) in unresponsive {
        debug!(sink = sink.name, destination, place = ?scope, "destination is not responding, although others are");
        failures.destinations.begin_probe(scope, destination, deadline);
    }
}
