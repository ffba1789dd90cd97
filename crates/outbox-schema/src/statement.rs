//! Defines [`EnqueueStatement`], which enqueues an event through any database driver.

use std::fmt;

use crate::batch::{self, Table};
use crate::{EnqueueError, Enqueued, NewEvent};

/// sqlx caches prepared statements by their text. The comment keeps this one apart from that of `enqueue`, whose
/// parameters have other types.
const POSTGRES_INSERT: &str =
    concat!("-- With text parameters.\n", include_str!("sql/postgres_insert_one.sql"));
const SQLITE_INSERT: &str = include_str!("sql/sqlite_insert.sql");
const SQLITE_ROW: &str = include_str!("sql/sqlite_text_row.sql");

/// The SQL and parameters that enqueue one event or job, for a driver that this crate does not support.
///
/// In your transaction, run [`sql`](Self::sql) with the [`text_parameters`](Self::text_parameters), followed
/// by the [`binary_parameter`](Self::binary_parameter). Then pass the number of affected rows to
/// [`outcome`](Self::outcome). The stored event is the same as with a built-in driver.
///
/// ```
/// use outbox_schema::{EnqueueStatement, NewEvent};
/// # fn execute<'a>(_: &str, _: impl Iterator<Item = Option<&'a str>>, _: Option<&[u8]>) -> u64 { 1 }
///
/// let event = NewEvent::new("Order", "101").idempotency_key("order:101:created").json_text("{}");
/// let statement = EnqueueStatement::postgres(event)?;
/// // `execute` stands for your driver.
/// let rows = execute(statement.sql(), statement.text_parameters(), statement.binary_parameter());
/// assert!(!statement.outcome(rows).is_duplicate());
/// # Ok::<(), outbox_schema::EnqueueError>(())
/// ```
///
/// The SQL text and the number of text parameters can change between releases. They do not depend on the
/// event, so your driver can cache the prepared statement. The `Debug` output omits the payload and header
/// values.
pub struct EnqueueStatement {
    event: NewEvent,
    template: String,
    sql: String,
    id: String,
    headers: Option<String>,
    max_retries: Option<String>,
    priority: String,
    delay: Option<String>,
}

impl EnqueueStatement {
    /// Returns the PostgreSQL statement that enqueues `event`. The role needs only `INSERT` on `outbox_tasks`.
    ///
    /// # Errors
    /// Returns an error if the event fails [validation](NewEvent::validate).
    pub fn postgres(event: NewEvent) -> Result<Self, EnqueueError> {
        Self::new(event, POSTGRES_INSERT.to_owned(), NewEvent::delay_us)
    }

    /// Returns the SQLite statement that enqueues `event`.
    ///
    /// # Errors
    /// Returns an error if the event fails [validation](NewEvent::validate).
    pub fn sqlite(event: NewEvent) -> Result<Self, EnqueueError> {
        Self::new(event, SQLITE_INSERT.replace("{rows}", SQLITE_ROW.trim_end()), NewEvent::delay_ms)
    }

    fn new(
        event: NewEvent,
        template: String,
        delay: fn(&NewEvent) -> Option<i64>,
    ) -> Result<Self, EnqueueError> {
        let event = batch::prepare(event)?;
        Ok(Self {
            sql: Table::default().render(&template),
            template,
            id: event.event_id().to_string(),
            headers: event.headers_json(),
            max_retries: event.max_retries.map(|retries| retries.to_string()),
            priority: event.priority.to_string(),
            delay: delay(&event).map(|delay| delay.to_string()),
            event,
        })
    }

    /// Makes the statement insert into the outbox in `schema`. The name is quoted and used verbatim.
    ///
    /// On PostgreSQL, pass the relay's `store.postgres.schema` setting. On SQLite, pass the name of an
    /// attached database, but note that a commit to several files is not atomic in WAL mode.
    ///
    /// # Errors
    /// Returns [`EnqueueError::Invalid`] if the name is empty or contains NUL, and [`EnqueueError::TooLarge`]
    /// if it is longer than 63 bytes. PostgreSQL would truncate a longer name.
    pub fn in_schema(mut self, schema: &str) -> Result<Self, EnqueueError> {
        self.sql = Table::in_schema(schema)?.render(&self.template);
        Ok(self)
    }

    /// Returns the SQL, which is a single statement that returns no rows.
    #[must_use]
    pub fn sql(&self) -> &str {
        &self.sql
    }

    /// Returns all parameters except the last, in bind order. Bind each as nullable text.
    pub fn text_parameters(&self) -> impl Iterator<Item = Option<&str>> {
        let event = &self.event;
        [
            Some(self.id.as_str()),
            Some(&event.queue),
            Some(&event.aggregate_type),
            Some(&event.aggregate_id),
            event.event_type.as_deref(),
            event.payload.json(),
            event.content_type.as_deref(),
            self.headers.as_deref(),
            event.destination.as_deref(),
            self.max_retries.as_deref(),
            Some(&self.priority),
            self.delay.as_deref(),
        ]
        .into_iter()
    }

    /// Returns the last parameter. Bind it as a nullable `bytea` or `BLOB`, even if it is `None`.
    #[must_use]
    pub fn binary_parameter(&self) -> Option<&[u8]> {
        self.event.payload.bytes()
    }

    /// Returns the outcome, given the number of rows that the statement affected.
    #[must_use]
    pub fn outcome(&self, rows_affected: u64) -> Enqueued {
        batch::outcome(&self.event, rows_affected == 1)
    }
}

impl fmt::Debug for EnqueueStatement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EnqueueStatement")
            .field("sql", &self.sql)
            .field("event", &self.event)
            .finish_non_exhaustive()
    }
}
