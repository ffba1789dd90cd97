//! Loads a configuration and runs an embedded relay on SQLite, using only the API released at 43ef3df.

use std::path::Path;
use std::sync::Arc;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_relay::config::{self, Engine, Settings};
use outbox_relay::{Relay, RelayParts, SinkBinding};
use outbox_schema::NewEvent;
use outbox_sinks::blame::{Blame, Fault, Finding, Judge};
use outbox_sinks::{About, Complaint, Message, Place, Progress, Seen, Sink};
use outbox_store::{Address, Database, Event, EventState, EventStory, RelaySign, Selection, Store};
use outbox_sweeper::{Sweeper, SweeperSettings};
use tokio::time::{timeout, Instant};
use tokio_util::sync::CancellationToken;

use crate::traits::{Forward, RecordingSink};
use crate::{tell, Result, HANG_TIMEOUT, HOUR};

const CONFIG: &str = r#"
[queues.default]
sink = "app"
destination = "orders"
lease = "3h"
publish_timeout = "1h"

[sinks.app]
type = "null"
"#;

pub async fn run(folder: &Path) -> Result {
    deliver(load_settings(folder)?).await?;
    classify().await;
    let _: fn(PostgresOptions) -> Result<PostgresStore, _> = PostgresStore::new;
    eq!(outbox_postgres::migrations_sql("billing")?.contains("billing"), true);
    Ok(())
}

fn load_settings(folder: &Path) -> Result<Settings> {
    let file = folder.join("embedded.toml");
    std::fs::write(&file, CONFIG)?;
    let url = outbox_sqlite::url_of_file(&folder.join("embedded.db"));
    let mut loaded = config::load(Some(&file), std::iter::empty(), &[format!("store.url={url}")])?;
    // Validation must see changes that the application makes after loading.
    loaded.config.relay.name = Some("embedded".into());
    let settings = loaded.validate()?;
    eq!(&settings.relay, "embedded");
    eq!(outbox_sinks::build("app", &settings.sinks["app"].config)?.kind(), "null");
    Ok(settings)
}

async fn deliver(settings: Settings) -> Result {
    let Engine::Sqlite(sqlite) = settings.store.engine else { return Err("expected a SQLite store".into()) };
    let (database, url) = (Forward(sqlite), settings.store.url.expose());
    let address = Address { url: url.into(), read_again: None };
    let store: Arc<dyn Store> = Arc::new(Forward(database.open(&address, &settings.relay, true).await?));
    store.migrate().await?;
    let first = database.enqueue(url, NewEvent::new("Order", "101").json_text("1")).await?.id();
    database.enqueue(url, NewEvent::new("Order", "101").json_text("2")).await?;
    let tombstone = database.enqueue(url, NewEvent::new("Order", "102")).await?.id();

    let sink = Arc::new(RecordingSink::default());
    let binding = SinkBinding { sink: sink.clone(), envelope: settings.sinks["app"].envelope };
    let policy = settings.queues[0].policy.clone();
    let relay = Relay::new(RelayParts {
        name: settings.relay,
        store: store.clone(),
        queues: settings.queues,
        sinks: [("app".into(), binding)].into(),
        sweeper: SweeperSettings { interval: settings.sweep_interval, checkpoint: None },
        shutdown_grace: settings.shutdown_grace,
    })?;
    let drained = timeout(HANG_TIMEOUT, relay.run_once(CancellationToken::new())).await??;
    eq!(drained.is_complete(), true);
    eq!(sink.0.lock().unwrap().clone(), ["orders 1", "orders 2"]);

    let operate = store.operate().ok_or("the store does not implement Operate")?;
    let EventStory { event, .. } = operate.story(first).await?.ok_or("the delivered event is missing")?;
    eq!((event.state, event.receipt.as_deref()), (EventState::Delivered, Some("recorded")));
    is!(operate.relays().await?.pop(), Some(RelaySign { relay, has_stopped: true, .. }) if relay == "embedded");
    is!(store.failed(&Selection::All, 10).await?.pop(), Some(failed) if failed.id == tombstone);
    eq!(store.discard_failed(&Selection::All).await?, 1);

    let report = Sweeper::new(store.clone(), vec![policy], SweeperSettings::default()).sweep_once().await;
    eq!((report.recovered, report.errors), (0, Vec::<String>::new()));
    store.close().await;
    Ok(())
}

/// Checks that the default `Sink::deliver` turns a rejection into a report that the classifier understands.
async fn classify() {
    let event = Event::bare(1, "101");
    let batch = [Message {
        event: &event,
        queue: "default",
        destination: None,
        headers: Vec::new(),
        body: None,
        claimed_at: event.created_at,
    }];
    let sink = RecordingSink::default();
    is!(sink.place(&batch[0]), Place::Destination);
    let reports = sink.deliver(&batch, &Progress::new(Instant::now() + HOUR)).await;
    is!(&reports[0].seen, Seen::Refused(Complaint { about: About::Message, .. }));
    let findings = Judge::default().judge(&batch, reports);
    is!(&findings[0], Finding::Refused(Blame { fault: Fault::Message, .. }));
}
