//! Inserts events into PostgreSQL through sqlx.

use std::collections::HashSet;

use sqlx::postgres::PgArguments;
use sqlx::{Arguments, AssertSqlSafe, PgConnection};
use uuid::Uuid;

use crate::batch::Table;
use crate::columns::{Columns, Fields, INSERT, INSERT_ONE, INSERT_RETURNING};
use crate::{EnqueueError, NewEvent};

/// Inserts the events and returns the number of new rows.
pub(crate) async fn insert(
    connection: &mut PgConnection,
    table: &Table,
    events: &[NewEvent],
) -> Result<u64, EnqueueError> {
    let (sql, arguments) = match events {
        [event] => (INSERT_ONE, single_event_arguments(event)?),
        _ => (INSERT, arguments(events)?),
    };
    let query = sqlx::query_with(AssertSqlSafe(table.render(sql)), arguments);
    Ok(query.execute(connection).await?.rows_affected())
}

/// Inserts the events and returns the ids of the new rows.
pub(crate) async fn insert_returning(
    connection: &mut PgConnection,
    table: &Table,
    events: &[NewEvent],
) -> Result<HashSet<Uuid>, EnqueueError> {
    let query = sqlx::query_scalar_with(AssertSqlSafe(table.render(INSERT_RETURNING)), arguments(events)?);
    Ok(query.fetch_all(connection).await?.into_iter().collect())
}

fn single_event_arguments(event: &NewEvent) -> Result<PgArguments, sqlx::Error> {
    let fields = Fields::of(event);
    let mut arguments = PgArguments::default();
    let add = || -> Result<(), sqlx::error::BoxDynError> {
        arguments.add(fields.id)?;
        arguments.add(fields.queue)?;
        arguments.add(fields.aggregate_type)?;
        arguments.add(fields.aggregate_id)?;
        arguments.add(fields.event_type)?;
        arguments.add(fields.payload)?;
        arguments.add(fields.content_type)?;
        arguments.add(fields.headers)?;
        arguments.add(fields.destination)?;
        arguments.add(fields.max_retries)?;
        arguments.add(fields.priority)?;
        arguments.add(fields.delay_us)?;
        arguments.add(fields.payload_bytes)
    };
    add().map_err(sqlx::Error::Encode)?;
    Ok(arguments)
}

fn arguments(events: &[NewEvent]) -> Result<PgArguments, sqlx::Error> {
    let columns = Columns::of(events);
    let mut arguments = PgArguments::default();
    let add = || -> Result<(), sqlx::error::BoxDynError> {
        arguments.add(columns.ids)?;
        arguments.add(columns.queues)?;
        arguments.add(columns.aggregate_types)?;
        arguments.add(columns.aggregate_ids)?;
        arguments.add(columns.event_types)?;
        arguments.add(columns.payloads)?;
        arguments.add(columns.payload_bytes)?;
        arguments.add(columns.content_types)?;
        arguments.add(columns.headers)?;
        arguments.add(columns.destinations)?;
        arguments.add(columns.max_retries)?;
        arguments.add(columns.priorities)?;
        arguments.add(columns.delays_us)
    };
    add().map_err(sqlx::Error::Encode)?;
    Ok(arguments)
}
