//! Delivers one claimed batch by running the prepare, publish, decide and settle stages.

use outbox_runtime::jobs::dispatch::unset_empty;
use outbox_store::SINK_IS_DOWN;
use tokio::time::timeout;

use super::batch::Delivery;
use super::decide::{Outcome, sink_health};
use super::prepare::prepare;
use super::probe_search::SKIP_DELAY;
use super::publish::publish;
use crate::pipeline::availability::breaker::{Permit, SinkHealth};

/// Sends a claimed batch to the sink and records each event's result in the database.
pub(super) async fn deliver(mut delivery: Delivery, permit: Permit) {
    delivery.claim.events.iter_mut().for_each(unset_empty);
    let permit = permit.with_claim(delivery.claim.claimed_at);
    let is_probe = permit.is_probe();
    let mut batch = prepare(&delivery.queue, &delivery.misconfiguration, &delivery.claim);
    if batch.has_paused_destination(&delivery.queue) {
        apply_retries(&delivery).await;
    }
    let is_owned = publish(&delivery, &mut batch, is_probe).await;
    let (mut outcomes, settled) = batch.into_results().into_outcomes();
    let queue = &delivery.queue;
    let mut health = sink_health(&outcomes);
    // The breakers of the destinations that requested a delay are open instead.
    if let SinkHealth::Down { retry_after, .. } = &mut health
        && queue.sink.has_many_destinations()
    {
        *retry_after = None;
    }
    queue.sink.report(queue.name(), &delivery.shared.health, permit, &health);
    if is_owned {
        remove_marked(&mut outcomes, &settled);
        remove_marked(&mut delivery.claim.events, &settled);
        delivery.settle_rest(&outcomes, is_probe).await;
    }
}

/// Looks for a retry ahead of the next poll. Otherwise the events that a retry has just made due would be
/// postponed again for the rest of their destination's pause.
async fn apply_retries(Delivery { shared, queue, .. }: &Delivery) {
    // Leave time to send the events of other destinations.
    let search = timeout(queue.settings.publish_timeout / 2, queue.sink.apply_retries(&*shared.store));
    shared.abort.run_until_cancelled(search).await;
}

/// Postpones a batch that a probe has skipped.
pub(super) async fn skip(delivery: Delivery) {
    let outcome = Outcome::DestinationUnavailable { after: SKIP_DELAY, error: SINK_IS_DOWN.to_owned() };
    delivery.settle_rest(&vec![outcome; delivery.claim.events.len()], false).await;
}

fn remove_marked<T>(items: &mut Vec<T>, marks: &[bool]) {
    let mut marks = marks.iter();
    items.retain(|_| marks.next() != Some(&true));
}
