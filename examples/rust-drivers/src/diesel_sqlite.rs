//! Diesel with SQLite.

use anyhow::{Result, ensure};
use diesel::connection::{AnsiTransactionManager, TransactionManager};
use diesel::sql_types::{Binary, Nullable, Text};
use diesel::{RunQueryDsl, SqliteConnection, sql_query};
use outbox_schema::{EnqueueOutcome, EnqueueStatement, NewEvent};
use processed_events::{Engine, Outcome, ProcessedEvents};

/// Enqueues an event or job. Call this inside `connection.immediate_transaction(|tx| ...)`.
pub fn enqueue(tx: &mut SqliteConnection, event: NewEvent) -> Result<EnqueueOutcome> {
    let statement = EnqueueStatement::sqlite(event)?;
    let mut query = sql_query(statement.sql()).into_boxed();
    for text in statement.text_parameters() {
        query = query.bind::<Nullable<Text>, _>(text);
    }
    let rows = query.bind::<Nullable<Binary>, _>(statement.binary_parameter()).execute(tx)?;
    Ok(statement.outcome(rows as u64))
}

/// Marks an event as processed. Call this inside `connection.immediate_transaction(|tx| ...)`.
pub fn once(tx: &mut SqliteConnection, consumer: &str, event_id: &str) -> Result<Outcome> {
    let depth = AnsiTransactionManager::transaction_manager_status_mut(tx).transaction_depth()?;
    ensure!(depth.is_some(), "once needs a transaction, or a failure would lose the event");
    let statement = ProcessedEvents::default().once_statement(Engine::Sqlite, consumer, event_id)?;
    let rows = sql_query(statement.sql()).bind::<Text, _>(statement.parameter()).execute(tx)?;
    Ok(statement.outcome(rows as u64))
}
