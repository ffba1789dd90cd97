//! sqlx 0.8 with PostgreSQL.

use anyhow::Result;
use outbox_schema::{EnqueueOutcome, EnqueueStatement, NewEvent};
use processed_events::{Engine, Outcome, ProcessedEvents};
use sqlx::{Postgres, Transaction};

/// Enqueues an event or job in the caller's transaction.
pub async fn enqueue(tx: &mut Transaction<'_, Postgres>, event: NewEvent) -> Result<EnqueueOutcome> {
    let statement = EnqueueStatement::postgres(event)?;
    let mut query = sqlx::query(statement.sql());
    for text in statement.text_parameters() {
        query = query.bind(text);
    }
    let result = query.bind(statement.binary_parameter()).execute(&mut **tx).await?;
    Ok(statement.outcome(result.rows_affected()))
}

/// Marks an event as processed in the caller's transaction.
pub async fn once(tx: &mut Transaction<'_, Postgres>, consumer: &str, event_id: &str) -> Result<Outcome> {
    let statement = ProcessedEvents::default().once_statement(Engine::Postgres, consumer, event_id)?;
    let result = sqlx::query(statement.sql()).bind(statement.parameter()).execute(&mut **tx).await?;
    Ok(statement.outcome(result.rows_affected()))
}
