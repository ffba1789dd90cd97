//! The demo's application, which writes each order and its event in one transaction.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use outbox_schema::NewEvent;
use outbox_schema::rusqlite::enqueue;
use rusqlite::{Connection, TransactionBehavior};
use tokio_util::sync::CancellationToken;

use super::sink::Committed;

/// Time between two orders.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Orders {
    connection: Connection,
}

impl Orders {
    pub(super) fn open(file: &Path) -> anyhow::Result<Self> {
        let connection = Connection::open(file).context("cannot open the demo database")?;
        connection.busy_timeout(Duration::from_secs(5))?;
        connection.execute_batch(include_str!("sql/orders_create.sql"))?;
        Ok(Self { connection })
    }

    /// Writes one order per second until `shutdown`.
    pub(super) async fn write_until(
        mut self,
        shutdown: &CancellationToken,
        committed: &Committed,
    ) -> anyhow::Result<()> {
        let mut ticks = tokio::time::interval(INTERVAL);
        loop {
            tokio::select! {
                () = shutdown.cancelled() => return Ok(()),
                _ = ticks.tick() => {}
            }
            let committed = committed.clone();
            let written = tokio::task::spawn_blocking(move || self.write(&committed).map(|()| self));
            self = written.await?.context("cannot write an order")?;
        }
    }

    fn write(&mut self, committed: &Committed) -> anyhow::Result<()> {
        let total_cents: i64 = rand::random_range(100..100_000);
        let transaction = self.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        transaction.execute(include_str!("sql/orders_insert.sql"), [total_cents])?;
        let order_id = transaction.last_insert_rowid();
        let event = NewEvent::new("Order", order_id.to_string())
            .event_type("OrderCreated")
            .json(&serde_json::json!({ "order_id": order_id, "total_cents": total_cents }))?;
        let id = enqueue(&transaction, event)?.id();
        // Record the time before committing, because the relay may deliver the event before this task
        // resumes.
        committed.insert(id, Instant::now());
        transaction.commit()?;
        Ok(())
    }
}
