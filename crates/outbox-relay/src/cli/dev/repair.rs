//! What an operator does about a dead letter.

use std::time::Duration;

use outbox_store::{Selection, Store};
use tokio::sync::mpsc;
use tokio::time::sleep;
use uuid::Uuid;

use crate::cli::failure::Failure;
use crate::cli::out;

/// Time to read what was said.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// Says of each refused event what has become of it, mends the receiver, as it were, and has the event delivered again. `dead` are
/// those that it has not come to yet.
pub(super) async fn repair(
    store: &dyn Store,
    mut rejected: mpsc::UnboundedReceiver<Uuid>,
    dead: &mut Vec<Uuid>,
) -> Result<(), Failure> {
    while let Some(id) = rejected.recv().await {
        dead.push(id);
        out::line(format_args!(
            "failed    {id} was rejected by the receiver (see `outbox failed list`). Other events continue."
        ))?;
        sleep(RETRY_DELAY).await;
        // None, where somebody at a second terminal was faster.
        if store.retry_failed(&Selection::Ids(std::mem::take(dead))).await? > 0 {
            out::line(format_args!(
                "retrying  now that the receiver is fixed: outbox failed retry --id {id}"
            ))?;
        }
    }
    Ok(())
}
