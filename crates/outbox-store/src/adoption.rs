//! Adoption: forwarding the rows of an application's own table to the outbox. See `docs/migrating.md`.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;

use crate::StoreError;

/// The database operations of `outbox adopt`. An operation that fails changes nothing.
#[async_trait]
pub trait AdoptionStore: Send + Sync {
    /// Returns the name of `outbox_tasks`, for [`Self::count_rows`].
    fn tasks_table(&self) -> String;

    /// Finds a table by the name that a user typed. Fails if it does not exist or cannot be adopted.
    async fn source_table(&self, name: &str) -> Result<SourceTable, StoreError>;

    /// Returns the tables that could be adopted and have a column named `payload`.
    async fn candidate_tables(&self) -> Result<Vec<SourceTable>, StoreError>;

    /// Checks every part of the mapping, and tries it on one row in a transaction that is rolled back. Returns
    /// `false` if the table has no row to try.
    async fn try_mapping(&self, table: &SourceTable, mapping: &Mapping) -> Result<bool, StoreError>;

    /// Counts the rows that meet an SQL condition.
    async fn count_rows(&self, table: &str, condition: &str) -> Result<u64, StoreError>;

    /// Returns a script that has the same effect as [`Self::adopt`].
    async fn adoption_script(&self, table: &SourceTable, mapping: &Mapping) -> Result<String, StoreError>;

    /// Imports the dead letters and the backlog, and installs the trigger, in one transaction that excludes writers.
    async fn adopt(&self, table: &SourceTable, mapping: &Mapping) -> Result<Imported, StoreError>;

    /// Removes an adoption and its trigger. `table` is the name in [`Adoption::table`].
    async fn undo_adoption(&self, table: &str) -> Result<(), StoreError>;

    /// Returns the adopted tables, sorted by name.
    async fn adoptions(&self) -> Result<Vec<Adoption>, StoreError>;
}

/// A table of the application.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SourceTable {
    /// The name in the form that `outbox adopt` accepts. On PostgreSQL, it is qualified and quoted.
    pub name: String,
    /// The type of each column, in lower case.
    pub columns: BTreeMap<String, String>,
    /// The SQL of each column's default, if it has one.
    pub defaults: BTreeMap<String, String>,
    /// The columns that cannot be NULL.
    pub not_null: BTreeSet<String>,
    /// SQL text that includes the table's `CHECK` constraints.
    pub checks: String,
    /// A column that numbers the rows as they are inserted, such as a serial column.
    pub insertion_order: Option<String>,
}

impl SourceTable {
    /// Creates a table from its name, and the name, type and default of each column.
    pub fn new(name: String, columns: impl IntoIterator<Item = (String, String, Option<String>)>) -> Self {
        let mut table = Self { name, ..Self::default() };
        for (column, kind, default) in columns {
            table.defaults.extend(default.map(|default| (column.clone(), default)));
            table.columns.insert(column, kind);
        }
        table
    }
}

/// How the rows of a source table become events. All values are SQL that refers to the table's columns.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Mapping {
    /// The expression for each column of `outbox_tasks`. The keys are from [`COLUMNS`].
    pub columns: BTreeMap<&'static str, String>,
    /// The condition for rows to deliver. Without one, these are all new rows and no existing ones.
    pub pending: Option<String>,
    /// The `SET` list that makes a row no longer pending. It is present if and only if `pending` is.
    pub mark: Option<String>,
    /// The condition for existing rows that become dead letters.
    pub failed: Option<String>,
    /// The order of existing rows. The default is the primary key.
    pub order_by: Option<String>,
    /// The command-line options that produce this mapping, for repeating the adoption.
    pub options: String,
}

impl Mapping {
    /// Returns the conditions for a row to try the mapping on, best first. A dead letter is never marked, so it would
    /// be no fair test.
    pub fn sample_conditions(&self) -> impl Iterator<Item = String> {
        let is_not_failed = format!("({}) is not true", self.failed.as_deref().unwrap_or("false"));
        self.pending.iter().map(|pending| format!("({pending})")).chain([is_not_failed])
    }
}

/// The columns of `outbox_tasks` that a mapping can set.
pub const COLUMNS: [&str; 15] = [
    "id",
    "queue",
    "aggregate_type",
    "aggregate_id",
    "event_type",
    "payload",
    "payload_bytes",
    "content_type",
    "headers",
    "destination",
    "available_at",
    "max_retries",
    "priority",
    "created_at",
    "last_error",
];

/// A number from this value on is a time in Unix milliseconds, and a lower one is in seconds. As seconds it would be
/// in the year 5138, and as milliseconds it is in 1973.
pub const MIN_UNIX_MILLIS: i64 = 100_000_000_000;

/// The state in which a row enters the outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ImportAs {
    /// An event to deliver.
    Pending,
    /// A dead letter.
    Failed,
}

impl ImportAs {
    /// Returns the column list and the value list of the `INSERT`. `now` is the SQL for the current time.
    #[must_use]
    pub fn lists(self, columns: &[(&str, String)], now: &str) -> (String, String) {
        let (omitted, added): (_, &[_]) = match self {
            Self::Pending => ("last_error", &[]),
            Self::Failed => {
                ("available_at", &[("status", "'FAILED'"), ("settled_at", now), ("failed_at", now)])
            }
        };
        let mapped =
            columns.iter().filter(|(name, _)| *name != omitted).map(|(name, value)| (*name, value.as_str()));
        // Without an alias, PostgreSQL would name `(id)::text` after its column, and `ORDER BY id` would sort the text.
        let aliased = |(name, value)| (name, format!("{value} as outbox_{name}"));
        let (names, values): (Vec<&str>, Vec<String>) =
            mapped.chain(added.iter().copied()).map(aliased).unzip();
        (names.join(", "), values.join(",\n  "))
    }
}

/// The result of an adoption.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Imported {
    /// The number of imported dead letters.
    pub failed: u64,
    /// The number of pending rows that became events.
    pub pending: u64,
    /// The number of pending rows that were marked. This includes rows whose id was in the outbox already.
    pub marked: u64,
    /// PostgreSQL's write-ahead log position after the commit.
    pub wal_position: Option<String>,
}

/// The field of [`Imported`] that a statement's row count belongs to.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Counts {
    /// [`Imported::failed`]
    Failed,
    /// [`Imported::pending`]
    Pending,
    /// [`Imported::marked`]
    Marked,
    /// None of them.
    Nothing,
}

impl Imported {
    /// Records the row count of a statement.
    pub fn record(&mut self, counts: Counts, rows: u64) {
        match counts {
            Counts::Failed => self.failed = rows,
            Counts::Pending => self.pending = rows,
            Counts::Marked => self.marked = rows,
            Counts::Nothing => {}
        }
    }
}

/// A row of `outbox_adoptions`, and the state of its trigger.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Adoption {
    /// The [`SourceTable::name`] at the time of the adoption.
    pub table: String,
    /// See [`Mapping::options`].
    pub options: String,
    /// See [`Mapping::pending`].
    pub pending: Option<String>,
    /// SQL expressions, separated by commas, that the trigger cannot run without. SQLite needs none, because it updates
    /// a trigger when a column is renamed, and refuses to drop a column that a trigger uses.
    pub expressions: Option<String>,
    /// Whether the table still exists.
    pub has_table: bool,
    /// Whether the trigger exists and is enabled.
    pub has_trigger: bool,
}

impl Adoption {
    /// Creates an adoption from its fields, in order.
    #[must_use]
    pub fn new(row: (String, String, Option<String>, Option<String>, bool, bool)) -> Self {
        let (table, options, pending, expressions, has_table, has_trigger) = row;
        Self { table, options, pending, expressions, has_table, has_trigger }
    }
}

/// Returns a function that prefixes an error in the operator's SQL with the option that contains this SQL.
pub fn in_option(option: &str) -> impl Fn(StoreError) -> StoreError {
    move |error| match error {
        StoreError::Unfit(message) => StoreError::Unfit(format!("{option}: {message}")),
        other => other,
    }
}

/// Returns the error for a `--mark` after which the row still meets `--pending`.
#[must_use]
pub fn still_pending() -> StoreError {
    StoreError::Unfit(
        "a row is still pending after it was marked, so it would be delivered again: change --mark or --pending"
            .to_owned(),
    )
}

/// Replaces each `{name}` in `template`. Values are inserted as they are, even if they contain such a placeholder.
#[must_use]
pub fn fill(template: &str, values: &[(&str, &str)]) -> String {
    let mut parts = template.trim_end().split('{');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let value = |(name, rest)| Some([values.iter().find(|(known, _)| *known == name)?.1, rest]);
        text.extend(part.split_once('}').and_then(value).unwrap_or(["{", part]));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_templates_own_placeholders_are_filled() {
        assert_eq!(fill("{a} {b} '{}' {c", &[("a", "'{b}'"), ("b", "2")]), "'{b}' 2 '{}' {c");
    }
}
