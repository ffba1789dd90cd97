//! Diesel with PostgreSQL.

// docs: begin
use anyhow::{Result, ensure};
use diesel::connection::{AnsiTransactionManager, TransactionManager};
use diesel::sql_types::{Binary, Nullable, Text};
use diesel::{PgConnection, RunQueryDsl, sql_query};
use outbox_schema::{EnqueueOutcome, EnqueueStatement, NewEvent};
use processed_events::{Engine, Outcome, ProcessedEvents};

/// Enqueues an event or job. Call this inside `connection.transaction(|tx| ...)`.
pub fn enqueue(tx: &mut PgConnection, event: NewEvent) -> Result<EnqueueOutcome> {
    let statement = EnqueueStatement::postgres(event)?;
    let mut query = sql_query(statement.sql()).into_boxed();
    for text in statement.text_parameters() {
        query = query.bind::<Nullable<Text>, _>(text);
    }
    let rows = query.bind::<Nullable<Binary>, _>(statement.binary_parameter()).execute(tx)?;
    Ok(statement.outcome(rows as u64))
}

/// Marks an event as processed. Call this inside `connection.transaction(|tx| ...)`.
pub fn once(tx: &mut PgConnection, consumer: &str, event_id: &str) -> Result<Outcome> {
    let depth = AnsiTransactionManager::transaction_manager_status_mut(tx).transaction_depth()?;
    ensure!(depth.is_some(), "once needs a transaction, or a failure would lose the event");
    let statement = ProcessedEvents::default().once_statement(Engine::Postgres, consumer, event_id)?;
    let rows = sql_query(statement.sql()).bind::<Text, _>(statement.parameter()).execute(tx)?;
    Ok(statement.outcome(rows as u64))
}
// docs: end
