//! Tests that one slow or failing event, key or destination does not delay the others.

mod failing;
mod receiver;
mod retry_after;
mod slow;

use anyhow::Result;
use outbox_schema::NewEvent;
use outbox_tests::fixture::{Engine, Fixture};

use self::receiver::Receiver;

const ENGINES: [Engine; 2] = [Engine::Sqlite, Engine::Postgres];
const PUBLISHED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";

/// Creates a database with one queue that delivers to `receiver`. `queue` and `sink` are additional settings.
async fn fixture(engine: Engine, receiver: &Receiver, queue: &str, sink: &str) -> Result<Fixture> {
    let config = format!(
        "[queues.default]\nsink = \"hook\"\n{queue}\n[sinks.hook]\ntype = \"http\"\nurl = \"{}\"\n\
         allow_private_addresses = true\n{sink}\n",
        receiver.url
    );
    Fixture::new(engine, config).await
}

/// Creates `count` events for `destination`, each with its own key.
fn events_for(destination: &str, count: usize) -> Vec<NewEvent> {
    (0..count).map(|n| NewEvent::new("Order", format!("{destination}{n}")).destination(destination)).collect()
}
