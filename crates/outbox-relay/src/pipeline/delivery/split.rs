//! Splits a batch when some of its sends stall, so that the acknowledged events can be settled without
//! waiting.

use std::collections::HashSet;
use std::time::Duration;

use outbox_sinks::{Message, Progress, Report, Scope, SendResult};
use outbox_store::Claim;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::batch::{Delivery, Turn};
use super::decide::Outcome;
use super::prepare::destination_of;

/// A batch is stalled after this much time without a new acknowledgement.
const LONG: Duration = Duration::from_secs(1);

/// For a slow sink, the stall timeout rises to this multiple of the time until the first acknowledgement.
const PATIENCE: u32 = 3;

/// The part of a split claim that has not been settled yet.
pub(super) struct Rest {
    pub(super) claim: Claim,
    /// For each event of the original claim, whether it belongs to this part.
    pub(super) apart: Vec<bool>,
}

/// Waits for the batch to stall after at least one acknowledgement, and then settles the acknowledged events.
/// This unblocks their keys and releases the batch's permits.
///
/// Returns `None` if the claim was not split, for example because `finished` was cancelled first.
pub(super) async fn split_when_stuck(
    delivery: &Delivery,
    messages: &[Message<'_>],
    positions: &[usize],
    progress: &Progress,
    answered: &CancellationToken,
    turn: &mut Option<Turn>,
) -> Option<Rest> {
    let policy = &*delivery.queue.settings.policy;
    let is_small = delivery.claim.events.len() * 2 < policy.batch as usize;
    let give_place_back = async {
        sleep(LONG).await;
        // A small batch without any response does not prove an outage. Free its slot for later events.
        if progress.count() == 0
            && is_small
            && let Some(turn) = turn
        {
            turn.place = None;
        }
        std::future::pending::<()>().await;
    };
    let wait = async {
        tokio::select! {
            () = stuck(progress) => {}
            () = give_place_back => {}
        }
    };
    answered.run_until_cancelled(wait).await?;
    let accepted = progress.so_far(messages);
    let mut apart = vec![true; delivery.claim.events.len()];
    accepted.iter().for_each(|(index, _)| apart[positions[*index]] = false);
    if accepted.is_empty() || !apart.contains(&true) {
        return None;
    }
    leave_silent_places(delivery, messages, &accepted, progress.deadline());
    let (first, claim) = match delivery.shared.store.split(policy, &delivery.claim, &apart).await {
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
    delivery.of(first).conclude(accepted.into_iter().map(outcome).collect(), turn.take()).await;
    Some(Rest { claim, apart })
}

async fn stuck(progress: &Progress) {
    let (began, mut patience) = (Instant::now(), LONG);
    let (mut before, mut since) = (0, began);
    loop {
        sleep(LONG / 4).await;
        let count = progress.count();
        if count != before {
            if before == 0 {
                patience = patience.max(began.elapsed() * PATIENCE);
            }
            (before, since) = (count, Instant::now());
        } else if count > 0 && since.elapsed() >= patience {
            return;
        }
    }
}

/// Finds the destinations that have acknowledged nothing, and treats this batch as their probe. Later batches
/// skip these destinations until the probe ends, so that they do not stall too.
fn leave_silent_places(
    delivery: &Delivery,
    messages: &[Message<'_>],
    accepted: &[(usize, Report)],
    deadline: Instant,
) {
    let took: HashSet<(Scope, &str)> = accepted
        .iter()
        .flat_map(|(index, report)| [report.place, Scope::Destination].map(|place| (place, *index)))
        .map(|(place, index)| (place, destination_of(&messages[index])))
        .collect();
    let answered: HashSet<usize> = accepted.iter().map(|(index, _)| *index).collect();
    let sink = &delivery.queue.sink;
    let mut learned = sink.learned.lock();
    let mut behind = HashSet::new();
    let heads = messages
        .iter()
        .enumerate()
        .filter(|(index, message)| !answered.contains(index) && behind.insert(message.event.key()));
    let places = heads.map(|(_, message)| (sink.sink.place(message), destination_of(message)));
    let silent: HashSet<(Scope, &str)> = places.filter(|place| !took.contains(place)).collect();
    for (place, destination) in silent {
        debug!(sink = sink.name, destination, ?place, "destination is not responding, although others are");
        learned.closures.ask(place, destination, deadline);
    }
}
