//! Delivers one claimed batch by running the prepare, publish, decide and settle stages.

use outbox_worker::internal::dispatch::unset_empty;

use super::batch::{BatchPermits, Delivery};
use super::prepare::prepare;
use super::publish::{Sent, publish};

/// Sends a claimed batch to the sink and records each event's result in the database.
pub(super) async fn deliver(mut delivery: Delivery, permits: BatchPermits) {
    delivery.claim.events.iter_mut().for_each(unset_empty);
    let mut permits = Some(permits);
    let prepared = prepare(&delivery.queue, &delivery.claim);
    let Sent { outcomes, remainder } = publish(&delivery, prepared, &mut permits).await;
    if let Some(remainder) = remainder {
        delivery.claim = remainder;
    }
    delivery.finish(outcomes, permits).await;
}
