//! Inserts events and changes jobs on PostgreSQL through sqlx.

use std::collections::HashSet;

use sqlx::postgres::PgArguments;
use sqlx::query::QueryScalar;
use sqlx::{Arguments, AssertSqlSafe, Encode, PgConnection, Postgres, Type};
use uuid::Uuid;

use crate::batch::{self, Table};
use crate::change::Change;
use crate::columns::{self, Columns, Fields, INSERT, INSERT_RETURNING, IS_SOURCE, SELECT_SAMPLE_ID};
use crate::{EnqueueError, Enqueued, NewEvent};

/// Inserts the events and returns the number of new rows.
pub(crate) async fn insert(
    connection: &mut PgConnection,
    table: &Table,
    events: &[NewEvent],
) -> Result<u64, EnqueueError> {
    let (sql, arguments) = match events {
        [event] => (columns::insert_one(table), single_event_arguments(event.event_id()?, event)?),
        _ => (table.render(INSERT), arguments(events)?),
    };
    let query = sqlx::query_with(AssertSqlSafe(sql), arguments);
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

/// Inserts an event that has the idempotency key `key`, in one round trip.
pub(crate) async fn insert_key(
    connection: &mut PgConnection,
    table: &Table,
    key: &str,
    event: &NewEvent,
) -> Result<Enqueued, EnqueueError> {
    let query =
        sqlx::query_as_with(AssertSqlSafe(columns::insert_key(table)), single_event_arguments(key, event)?);
    // Outside a transaction, the commit can fail after the server has sent the row, so read the whole response.
    let mut rows = query.fetch_all(connection).await.map_err(|error| key_error(table, error))?;
    let (id, is_inserted) = rows.pop().ok_or(sqlx::Error::RowNotFound)?;
    Ok(batch::outcome(id, is_inserted))
}

pub(crate) async fn offset(connection: &mut PgConnection, table: &Table) -> Result<i64, EnqueueError> {
    let query = sqlx::query_scalar(AssertSqlSafe(table.render(SELECT_SAMPLE_ID)));
    query.fetch_one(connection).await.map(columns::offset).map_err(|error| key_error(table, error))
}

pub(crate) async fn change_job(
    connection: &mut PgConnection,
    table: &Table,
    id: Uuid,
    change: Change,
) -> Result<bool, EnqueueError> {
    let change = change.on_postgres()?;
    if sqlx::query_scalar(IS_SOURCE).bind(table.render("{table}")).fetch_one(&mut *connection).await? {
        return Err(EnqueueError::JobInSource);
    }
    let query = sqlx::query_scalar(AssertSqlSafe(table.render(change.sql))).bind(id);
    // Read the whole response, as in `insert_key`.
    Ok(change.times.into_iter().fold(query, QueryScalar::bind).fetch_all(connection).await?.contains(&true))
}

fn key_error(table: &Table, error: sqlx::Error) -> EnqueueError {
    let unavailable = error
        .as_database_error()
        .and_then(|error| columns::key_id_unavailable(table, &error.code()?, error.message()));
    unavailable.unwrap_or_else(|| error.into())
}

fn single_event_arguments<'a>(
    id_or_key: impl Encode<'a, Postgres> + Type<Postgres>,
    event: &NewEvent,
) -> Result<PgArguments, sqlx::Error> {
    let fields = Fields::of(event);
    let mut arguments = PgArguments::default();
    let add = || -> Result<(), sqlx::error::BoxDynError> {
        arguments.add(id_or_key)?;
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

fn arguments(events: &[NewEvent]) -> Result<PgArguments, EnqueueError> {
    let columns = Columns::of(events)?;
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
