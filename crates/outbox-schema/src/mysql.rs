//! Inserts events into a source on MySQL or MariaDB through sqlx.
//!
//! Text is bound as bytes, which the server stores without converting them from the connection's character set.

use sqlx::mysql::MySqlDatabaseError;
use sqlx::query_builder::Separated;
use sqlx::{AssertSqlSafe, Executor, MySql, MySqlConnection, QueryBuilder};
use uuid::Uuid;

use crate::batch::Table;
use crate::{EnqueueError, NewEvent};

const INSERT: &str = include_str!("sql/mysql_insert.sql");
const HAS_OFFSET: &str = include_str!("sql/mysql_has_offset.sql");
const SELECT_OFFSET: &str = include_str!("sql/mysql_offset.sql");

/// The errors for a missing privilege on a table and on a column.
const ACCESS_DENIED: [u16; 2] = [1142, 1143];

/// The server closes the connection if a statement exceeds `max_allowed_packet`, so stay far below its usual values.
const MAX_STATEMENT_BYTES: usize = 1 << 20;

/// An upper bound for a row's id and numbers, and for the types and lengths of its parameters.
const ROW_OVERHEAD_BYTES: usize = 200;

/// Inserts one of the [`chunks`](crate::batch::chunks) and returns the number of new rows, which includes repeated ids.
pub(crate) async fn insert(
    connection: &mut MySqlConnection,
    table: &Table,
    events: &[NewEvent],
) -> Result<u64, EnqueueError> {
    let rows = events.iter().map(Row::of).collect::<Result<Vec<_>, _>>()?;
    let (mut rest, mut inserted) = (rows.as_slice(), 0);
    while !rest.is_empty() {
        let (rows, later) = rest.split_at(statement_length(rest));
        let mut statement = QueryBuilder::new(table.render_with_quote(INSERT, "`"));
        statement.push_values(rows, |values, row| row.bind(values));
        // Each batch size has its own SQL, and all connections share the server's `max_prepared_stmt_count`.
        let query = statement.build().persistent(rows.len() == 1);
        inserted += query.execute(&mut *connection).await?.rows_affected();
        rest = later;
    }
    Ok(inserted)
}

pub(crate) async fn offset(connection: &mut MySqlConnection, table: &Table) -> Result<i64, EnqueueError> {
    let render = |sql| table.render_with_quote(sql, "`");
    if connection.fetch_all(AssertSqlSafe(render(HAS_OFFSET))).await?.is_empty() {
        return Ok(0);
    }
    let reason = match sqlx::query_scalar(AssertSqlSafe(render(SELECT_OFFSET))).fetch_one(connection).await {
        Ok(Some(offset)) => return Ok(offset),
        Ok(None) => {
            "outbox_reader has lost its row, as it does in a dump of the schema: run `outbox migrate up`"
                .to_owned()
        }
        Err(error) if is_denied(&error) => render(
            "this user may not read the source's offset: run GRANT SELECT (id_offset) ON {qualifier}outbox_reader TO your_user",
        ),
        Err(error) => return Err(error.into()),
    };
    Err(EnqueueError::KeyIdUnavailable { reason })
}

fn is_denied(error: &sqlx::Error) -> bool {
    let error = error.as_database_error().and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
    error.is_some_and(|error| ACCESS_DENIED.contains(&error.number()))
}

/// Returns how many of the first rows fit into a statement, but at least 1.
fn statement_length(rows: &[Row<'_>]) -> usize {
    let mut bytes = 0;
    let fitting = rows.iter().take_while(|row| {
        bytes += row.bytes();
        bytes <= MAX_STATEMENT_BYTES
    });
    fitting.count().max(1)
}

struct Row<'a> {
    id: Uuid,
    event: &'a NewEvent,
    headers: Option<String>,
}

impl<'a> Row<'a> {
    fn of(event: &'a NewEvent) -> Result<Self, EnqueueError> {
        Ok(Self { id: event.event_id()?, event, headers: event.headers_json() })
    }

    /// Returns the text columns that follow `id` in [`INSERT`].
    fn texts(&self) -> [Option<&str>; 7] {
        let event = self.event;
        // Without a content type, the relay would label bytes that happen to parse as `application/json`.
        let default_content_type = event.payload.bytes().map(|_| "application/octet-stream");
        [
            Some(&event.queue),
            Some(&event.aggregate_type),
            Some(&event.aggregate_id),
            event.event_type.as_deref(),
            event.content_type.as_deref().or(default_content_type),
            self.headers.as_deref(),
            event.destination.as_deref(),
        ]
    }

    fn bytes(&self) -> usize {
        let text_bytes: usize = self.texts().into_iter().flatten().map(str::len).sum();
        ROW_OVERHEAD_BYTES + text_bytes + self.event.payload_bytes()
    }

    fn bind(&self, mut values: Separated<'_, MySql, &str>) {
        let event = self.event;
        values.push_bind(self.id.to_string().into_bytes());
        for text in self.texts() {
            values.push_bind(text.map(str::as_bytes));
        }
        match event.get_payload() {
            // MariaDB's mode EMPTY_STRING_IS_NULL would turn an empty parameter into a tombstone.
            Some([]) => values.push("X''"),
            payload => values.push_bind(payload),
        };
        values.push_bind(event.max_retries).push_bind(event.priority).push_bind(event.delay_seconds());
    }
}
