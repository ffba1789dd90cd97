//! Defines [`OnceStatement`], which deduplicates an event through any database driver.

use crate::statements::{POSTGRES_ONCE, SQLITE_ONCE};
use crate::validate::validate_id;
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
/// let statement = ProcessedEvents::default().once_statement(Engine::Postgres, event_id)?;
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
    event_id: String,
}

impl ProcessedEvents {
    /// Returns the statement that marks one event as processed in this table. You can run it with any driver.
    ///
    /// # Errors
    /// Returns [`ProcessedError::Invalid`] if the id is empty or contains NUL, and
    /// [`ProcessedError::TooLarge`] if it exceeds [`MAX_EVENT_ID_BYTES`](crate::MAX_EVENT_ID_BYTES).
    pub fn once_statement(
        &self,
        engine: Engine,
        event_id: impl EventId,
    ) -> Result<OnceStatement, ProcessedError> {
        let template = match engine {
            Engine::Postgres => POSTGRES_ONCE,
            Engine::Sqlite => SQLITE_ONCE,
        };
        Ok(OnceStatement { sql: self.table.render(template), event_id: validate_id(&event_id)?.into_owned() })
    }
}

impl OnceStatement {
    /// Returns the SQL, which is a single statement that returns no rows.
    #[must_use]
    pub fn sql(&self) -> &str {
        &self.sql
    }

    /// Returns the only parameter, which is the event's id. Bind it as text.
    #[must_use]
    pub fn parameter(&self) -> &str {
        &self.event_id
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
            let statement = table.once_statement(engine, "a").unwrap();
            assert!(statement.sql().contains(r#"INSERT INTO "billing"."seen" "#), "{statement:?}");
            assert!(matches!(table.once_statement(engine, ""), Err(ProcessedError::Invalid { .. })));
        }
    }
}
