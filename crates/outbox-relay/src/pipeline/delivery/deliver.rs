//! Delivers one claimed batch by running the prepare, publish, decide and settle stages.

use super::batch::{Delivery, Turn};
use super::encode::unset_empty;
use super::prepare::prepare;
use super::publish::{Sent, publish};

/// Publishes a claim and settles each of its rows.
pub(super) async fn deliver(mut delivery: Delivery, turn: Turn) {
    delivery.claim.events.iter_mut().for_each(unset_empty);
    let mut turn = Some(turn);
    let prepared = prepare(&delivery.queue, &delivery.claim);
    let Sent { outcomes, rest } = publish(&delivery, prepared, &mut turn).await;
    if let Some(rest) = rest {
        delivery.claim = rest;
    }
    delivery.conclude(outcomes, turn).await;
}
