//! Simulates an operator who retries the demo's dead letter.

use std::time::Duration;

use outbox_store::{Change, Store};
use tokio::sync::mpsc;
use tokio::time::sleep;
use uuid::Uuid;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::out;

/// Gives the user time to read about the failure before the retry.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// Reports each rejected event and retries it after a pause. `dead` holds the events that have not been
/// retried yet, so that the caller can clean up after a shutdown.
pub(super) async fn repair(
    store: &dyn Store,
    mut rejected: mpsc::UnboundedReceiver<Uuid>,
    dead: &mut Vec<Uuid>,
) -> Result<(), Failure> {
    while let Some(id) = rejected.recv().await {
        dead.push(id);
        out::line(format_args!(
            "failed    {id} was rejected by the receiver (see `outbox failed list`). Other events are still delivered."
        ))?;
        sleep(RETRY_DELAY).await;
        // The count is 0 if the user has already retried the event from a second terminal.
        if store.admin().change(&Change::Retry, &std::mem::take(dead), None).await? > 0 {
            out::line(format_args!("retrying  now that the receiver is fixed: outbox retry {id}"))?;
        }
    }
    Ok(())
}
