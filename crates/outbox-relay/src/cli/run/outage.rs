//! Ends an engine that cannot reach its database.

use std::time::Duration;

use outbox_store::Store;
use tokio::time::{Instant, sleep};

use crate::health::Health;

/// How long the database may be unreachable before the engine exits. Running jobs keep a default lease for longer.
const MAX_OUTAGE: Duration = Duration::from_secs(15);
const OUTAGE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns when the database has been unreachable for [`MAX_OUTAGE`]. The client then starts another engine with the
/// current settings, which can differ after a failover or a change of the password.
pub(crate) async fn lost_database(store: &dyn Store, health: &Health) -> anyhow::Error {
    let mut reached_at = Instant::now();
    loop {
        sleep(OUTAGE_CHECK_INTERVAL).await;
        // A lock on the outbox tables also makes the database look unavailable, but does not fail this query.
        let error = if health.snapshot().store.up { None } else { store.schema_state().await.err() };
        match error {
            None => reached_at = Instant::now(),
            Some(_) if reached_at.elapsed() < MAX_OUTAGE => {}
            Some(error) => {
                let seconds = MAX_OUTAGE.as_secs();
                return anyhow::Error::from(error)
                    .context(format!("the database has been unreachable for {seconds} seconds"));
            }
        }
    }
}
