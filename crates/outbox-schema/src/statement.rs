//! Defines [`EnqueueStatement`], which enqueues an event through any database driver.

use std::fmt;

use crate::batch::{self, Table};
use crate::key::last_bits;
use crate::{EnqueueError, NewEvent, stable_hash};

const POSTGRES_INSERT: &str = include_str!("sql/postgres_insert_one.sql");
const SQLITE_INSERT: &str = include_str!("sql/sqlite_insert.sql");
const SQLITE_ROW: &str = include_str!("sql/sqlite_text_row.sql");

/// The id of the key `$1` in the queue `$2`.
const POSTGRES_KEY_ID: &str = "{qualifier}outbox_id_for_key($2, $1)";
/// The id of a key. `?1` has the first 24 characters of its hash, followed by the last 48 bits in decimal.
const SQLITE_KEY_ID: &str = concat!(
    "substr(?1, 1, 24) || printf('%012x', (CAST(substr(?1, 25) AS INTEGER) + ",
    include_str!("sql/sqlite_offset.sql"),
    ") & 281474976710655)"
);

/// The outcome of an [`EnqueueStatement`]. To get the event's id, run [`EnqueueStatement::id_sql`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "a row is either inserted or not")]
pub enum EnqueueOutcome {
    /// The event was inserted.
    Inserted,
    /// An event with the same id already exists and was left unchanged. See [`Enqueued::Duplicate`](crate::Enqueued::Duplicate).
    Duplicate,
}

impl EnqueueOutcome {
    /// Returns `true` if an event with the same id already existed.
    #[must_use]
    pub fn is_duplicate(self) -> bool {
        self == Self::Duplicate
    }
}

/// How a statement gets the event's id.
struct IdExpression {
    template: &'static str,
    /// The value of the statement's first parameter.
    parameter: String,
    /// How many of the statement's first parameters the expression uses.
    parameter_count: usize,
}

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
/// The SQL text and the number of text parameters can change between releases. There is one text for events with an
/// idempotency key and one for all others, so your driver can cache the prepared statements. The `Debug` output omits the
/// payload and header values.
pub struct EnqueueStatement {
    event: NewEvent,
    template: String,
    sql: String,
    table: Table,
    id: IdExpression,
    headers: Option<String>,
    max_retries: Option<String>,
    priority: String,
    delay: Option<String>,
}

impl EnqueueStatement {
    /// Returns the PostgreSQL statement that enqueues `event`. The role needs only `INSERT` on `outbox_tasks`. In a
    /// source, an idempotency key also needs `SELECT (id_offset)` on `outbox_reader`.
    ///
    /// # Errors
    /// Returns an error if the event fails [validation](NewEvent::validate).
    pub fn postgres(event: NewEvent) -> Result<Self, EnqueueError> {
        let (template, parameter, parameter_count) = match event.get_idempotency_key() {
            Some(key) => (POSTGRES_KEY_ID, key.to_owned(), 2),
            None => ("$1::text::uuid", event.event_id()?.to_string(), 1),
        };
        Self::new(
            event,
            POSTGRES_INSERT,
            IdExpression { template, parameter, parameter_count },
            NewEvent::delay_us,
        )
    }

    /// Returns the SQLite statement that enqueues `event`.
    ///
    /// # Errors
    /// Returns an error if the event fails [validation](NewEvent::validate).
    pub fn sqlite(event: NewEvent) -> Result<Self, EnqueueError> {
        let (template, parameter) =
            match event.get_idempotency_key().map(|key| stable_hash(&event.queue, key)) {
                Some(hash) => (SQLITE_KEY_ID, format!("{:.24}{}", hash.to_string(), last_bits(hash))),
                None => ("?1", event.event_id()?.to_string()),
            };
        let insert = SQLITE_INSERT.replace("{rows}", SQLITE_ROW.trim_end());
        Self::new(
            event,
            &insert,
            IdExpression { template, parameter, parameter_count: 1 },
            NewEvent::delay_ms,
        )
    }

    fn new(
        event: NewEvent,
        insert: &str,
        id: IdExpression,
        delay: fn(&NewEvent) -> Option<i64>,
    ) -> Result<Self, EnqueueError> {
        let event = batch::prepare(event)?;
        let template = insert.replace("{id}", id.template);
        Ok(Self {
            sql: Table::default().render(&template),
            template,
            table: Table::default(),
            id,
            headers: event.headers_json(),
            max_retries: event.max_retries.map(|retries| retries.to_string()),
            priority: event.priority.to_string(),
            delay: delay(&event).map(|delay| delay.to_string()),
            event,
        })
    }

    /// Makes the statement insert into the outbox in `schema`. The name is quoted and used verbatim.
    ///
    /// On PostgreSQL, pass the relay's `store.postgres.schema` or `source.schema`. On SQLite, pass the name of an
    /// attached database, but note that a commit to several files is not atomic in WAL mode.
    ///
    /// # Errors
    /// Returns [`EnqueueError::Invalid`] if the name is empty or contains NUL, and [`EnqueueError::TooLarge`]
    /// if it is longer than 63 bytes. PostgreSQL would truncate a longer name.
    pub fn in_schema(mut self, schema: &str) -> Result<Self, EnqueueError> {
        self.table = Table::in_schema(schema)?;
        self.sql = self.table.render(&self.template);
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
            Some(self.id.parameter.as_str()),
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
    pub fn outcome(&self, rows_affected: u64) -> EnqueueOutcome {
        if rows_affected == 1 { EnqueueOutcome::Inserted } else { EnqueueOutcome::Duplicate }
    }

    /// Returns a query whose only row has the event's id, in a text column named `id`. Bind the
    /// [`id_parameters`](Self::id_parameters).
    ///
    /// On SQLite, run it after the insert. A deferred transaction that reads first can fail with `SQLITE_BUSY`.
    #[must_use]
    pub fn id_sql(&self) -> String {
        self.table.render(&format!("SELECT CAST({} AS text) AS id", self.id.template))
    }

    /// Returns the parameters of [`id_sql`](Self::id_sql), in bind order. Bind each as text.
    pub fn id_parameters(&self) -> impl Iterator<Item = &str> {
        self.text_parameters().take(self.id.parameter_count).flatten()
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
