//! Defines [`OnceStatement`], which deduplicates an event through any database driver.

use crate::statements::{POSTGRES_ONCE, SQLITE_ONCE};
use crate::validate::stored_id;
use crate::{Engine, EventId, Outcome, ProcessedError, ProcessedEvents};

/// The SQL and parameter that mark one event as processed, for a driver that this crate does not support.
///
/// In your transaction, run [`sql`](Self::sql) with the [`parameter`](Self::parameter). Then pass the number
/// of affected rows to [`outcome`](Self::outcome). To create the table, run [`ProcessedEvents::sql`].
///
/// ```
/// use processed_events::{Engine, ProcessedEvents};
/// # fn execute(_: &str, _: &str) -> u64 { 1 }
///
/// let event_id = "01980000-0000-7000-8000-000000000001";
/// let statement = ProcessedEvents::default().once_statement(Engine::Postgres, "billing", event_id)?;
/// // `execute` stands for your driver.
/// let rows = execute(statement.sql(), statement.parameter());
/// if statement.outcome(rows).is_first() {
///     // Apply the event in the same transaction.
/// }
/// # Ok::<(), processed_events::ProcessedError>(())
/// ```
///
/// The SQL text can change between releases.
#[derive(Clone, Debug)]
pub struct OnceStatement {
    sql: String,
    parameter: String,
}

impl ProcessedEvents {
    /// Returns the statement that marks one event as processed by `consumer` in this table. You can run it with any driver.
    ///
    /// # Errors
    /// Returns [`ProcessedError::Invalid`] unless the consumer's name has 1 to 63 of the characters `A-Za-z0-9_.-`, or if the id
    /// is empty or contains NUL. Returns [`ProcessedError::TooLarge`] if both exceed [`MAX_EVENT_ID_BYTES`](crate::MAX_EVENT_ID_BYTES).
    pub fn once_statement(
        &self,
        engine: Engine,
        consumer: &str,
        event_id: impl EventId,
    ) -> Result<OnceStatement, ProcessedError> {
        let template = match engine {
            Engine::Postgres => POSTGRES_ONCE,
            Engine::Sqlite => SQLITE_ONCE,
        };
        Ok(OnceStatement { sql: self.table.render(template), parameter: stored_id(consumer, &event_id)? })
    }
}

impl OnceStatement {
    /// Returns the SQL, which is a single statement that returns no rows.
    #[must_use]
    pub fn sql(&self) -> &str {
        &self.sql
    }

    /// Returns the only parameter, which is the id to store. Bind it as text.
    #[must_use]
    pub fn parameter(&self) -> &str {
        &self.parameter
    }

    /// Returns the outcome, given the number of rows that the statement affected.
    pub fn outcome(&self, rows_affected: u64) -> Outcome {
        if rows_affected == 1 { Outcome::First } else { Outcome::Duplicate }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_statement_uses_the_table_and_validates_the_id() {
        let table = ProcessedEvents::in_schema("billing", "seen").unwrap();
        for engine in [Engine::Postgres, Engine::Sqlite] {
            let statement = table.once_statement(engine, "c", "a").unwrap();
            assert!(statement.sql().contains(r#"INSERT INTO "billing"."seen" "#), "{statement:?}");
            assert!(matches!(table.once_statement(engine, "c", ""), Err(ProcessedError::Invalid { .. })));
        }
    }
}
