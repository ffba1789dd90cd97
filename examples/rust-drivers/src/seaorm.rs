//! SeaORM 1.1 with PostgreSQL or SQLite.

use anyhow::{Result, bail};
use outbox_schema::{EnqueueOutcome, EnqueueStatement, NewEvent};
use processed_events::{Engine, Outcome, ProcessedEvents};
use sea_orm::{ConnectionTrait, DatabaseTransaction, DbBackend, Statement, Value};

/// Enqueues an event or job in the caller's transaction.
pub async fn enqueue(tx: &DatabaseTransaction, event: NewEvent) -> Result<EnqueueOutcome> {
    let statement = match engine(tx)? {
        Engine::Postgres => EnqueueStatement::postgres(event)?,
        Engine::Sqlite => EnqueueStatement::sqlite(event)?,
    };
    let mut values: Vec<Value> = statement.text_parameters().map(Value::from).collect();
    values.push(statement.binary_parameter().map(<[u8]>::to_vec).into());
    Ok(statement.outcome(execute(tx, statement.sql(), values).await?))
}

/// Marks an event as processed in the caller's transaction.
pub async fn once(tx: &DatabaseTransaction, consumer: &str, event_id: &str) -> Result<Outcome> {
    let statement = ProcessedEvents::default().once_statement(engine(tx)?, consumer, event_id)?;
    Ok(statement.outcome(execute(tx, statement.sql(), vec![statement.parameter().into()]).await?))
}

async fn execute(tx: &DatabaseTransaction, sql: &str, values: Vec<Value>) -> Result<u64> {
    let query = Statement::from_sql_and_values(tx.get_database_backend(), sql, values);
    Ok(tx.execute(query).await?.rows_affected())
}

fn engine(tx: &DatabaseTransaction) -> Result<Engine> {
    match tx.get_database_backend() {
        DbBackend::Postgres => Ok(Engine::Postgres),
        DbBackend::Sqlite => Ok(Engine::Sqlite),
        other => bail!("cannot use the outbox with {other:?}: connect to PostgreSQL or SQLite"),
    }
}
