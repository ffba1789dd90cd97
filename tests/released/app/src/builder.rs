//! Builds an embedded relay and reads its history, using only the API released at 722e7b8.

use std::path::Path;
use std::sync::Arc;

use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
use outbox_relay::{Relay, RelayBuilder};
use outbox_schema::NewEvent;
use outbox_store::{Address, AdminStore, Database, EventHistory, EventState, QueuePolicy, RelayHeartbeat};
use outbox_sweeper::SweeperSettings;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::traits::RecordingSink;
use crate::{tell, Result, HANG_TIMEOUT, HOUR};

pub async fn run(folder: &Path) -> Result {
    let (database, url) =
        (outbox_sqlite::Config::default(), outbox_sqlite::url_of_file(&folder.join("builder.db")));
    is!(database.location(&url), Some(location) if location.contains("builder.db"));
    let store = database.open(&Address { url: url.clone(), read_again: None }, "built", true).await?;
    store.migrate().await?;
    let id = database
        .enqueue(&url, NewEvent::new("Order", "101").json_text("1").destination("orders"))
        .await?
        .id();

    let sink = Arc::new(RecordingSink::default());
    let builder: RelayBuilder = Relay::builder("built", store.clone())
        .sink("app", sink.clone(), Envelope::Raw)
        .queue(QueueSettings {
            policy: Arc::new(QueuePolicy { lease: HOUR * 3, ..QueuePolicy::named("default") }),
            sink: "app".into(),
            destination: None,
            publish_timeout: HOUR,
            retry: Backoff::default(),
        })
        .sweeper(SweeperSettings::default())
        .shutdown_grace(HOUR);
    timeout(HANG_TIMEOUT, builder.build()?.run_once(CancellationToken::new())).await??;
    eq!(sink.0.lock().unwrap().clone(), ["orders 1"]);

    let admin: &dyn AdminStore = store.operate().ok_or("the store does not implement AdminStore")?;
    let EventHistory { event, run, deliveries, .. } = admin.story(id).await?.ok_or("the event is missing")?;
    eq!((event.state, run.is_none(), deliveries.len()), (EventState::Delivered, true, 0));
    is!(admin.relays().await?.pop(), Some(relay @ RelayHeartbeat { has_stopped: true, .. }) if !relay.is_alive());
    eq!(admin.row_locks().await?.len(), 0);
    eq!(admin.postponed(10).await?.len(), 0);
    eq!(admin.open_claims(HOUR).await?.len(), 0);
    eq!(admin.held_queues().await?.len(), 0);
    eq!(admin.is_read_only().await?, false);
    store.close().await;
    Ok(())
}
