//! The consumer's business logic: adds each order to its account's balance exactly once.

use anyhow::Result;
use processed_events::{Outcome, ProcessedEvents};

use crate::database::{Database, on_engine};
use crate::event::Event;

/// The table of balances, in the consumer's own database.
#[derive(Clone, Debug)]
pub(crate) struct Balances {
    database: Database,
    /// `None` disables deduplication, to demonstrate how duplicates corrupt the balances.
    processed: Option<ProcessedEvents>,
}

/// An account's balance and delivery counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Balance {
    pub(crate) cents: i64,
    /// The number of events added to the balance.
    pub(crate) applied: i64,
    /// The number of deliveries skipped as duplicates.
    pub(crate) duplicates: i64,
}

impl Balances {
    /// Opens the consumer's database and creates any missing tables.
    pub(crate) async fn open(url: &str, deduplicate: bool) -> Result<Self> {
        let database = Database::open(url, include_str!("sql/consumer_tables.sql")).await?;
        let processed = if deduplicate { Some(ProcessedEvents::default()) } else { None };
        if let Some(processed) = &processed {
            on_engine!(&database, Database, pool => processed.migrate(&mut *pool.acquire().await?).await?);
        }
        Ok(Self { database, processed })
    }

    /// Adds the order's amount to its account, unless the event has already been processed.
    ///
    /// The event's id and the new balance commit in one transaction. After a crash, a redelivered event is
    /// therefore skipped if and only if its amount was added.
    pub(crate) async fn apply(&self, event: &Event) -> Result<()> {
        let Some(order) = event.order_placed()? else { return Ok(()) };
        let mut tx = self.database.begin().await?;
        on_engine!(&mut tx, Tx, tx => {
            let outcome = match &self.processed {
                Some(processed) => processed.once(tx, "balances", event.meta.qualified_id()).await?,
                None => Outcome::First,
            };
            let statement = match outcome {
                Outcome::First => sqlx::query(include_str!("sql/balance_add.sql")).bind(&event.meta.aggregate_id).bind(order.amount_cents),
                Outcome::Duplicate => sqlx::query(include_str!("sql/balance_duplicate.sql")).bind(&event.meta.aggregate_id),
            };
            statement.execute(&mut **tx).await?;
        });
        tx.commit().await?;
        tracing::debug!(event = %event.meta.id, order = %order.order_id, "processed");
        Ok(())
    }

    /// Returns the account's balance, which is zero if no event has arrived for it.
    pub(crate) async fn get(&self, account: &str) -> Result<Balance> {
        let row: Option<(i64, i64, i64)> = on_engine!(&self.database, Database, pool => {
            sqlx::query_as(include_str!("sql/balance_by_account.sql")).bind(account).fetch_optional(pool).await?
        });
        let (cents, applied, duplicates) = row.unwrap_or_default();
        Ok(Balance { cents, applied, duplicates })
    }
}
