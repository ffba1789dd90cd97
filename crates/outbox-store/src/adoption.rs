//! Adoption: forwarding the rows of an application's own table to the outbox. See `docs/migrating.md`.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;

use crate::{Event, StoreError};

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

    /// Evaluates SQL expressions over a table, and returns their values as text. `clauses` follows the `FROM` clause.
    async fn select(&self, table: &str, values: &[&str], clauses: &str) -> Result<Vec<TextRow>, StoreError>;

    /// Copies the last [`SAMPLE_SIZE`] rows that meet `condition` in a transaction that is rolled back. Returns each
    /// event as a claim would, with its queue.
    async fn sample_events(
        &self,
        table: &SourceTable,
        mapping: &Mapping,
        condition: &str,
    ) -> Result<Vec<(String, Event)>, StoreError>;

    /// Returns the condition that a column, whose type is `kind`, would delay an event if it were its `available_at`.
    fn is_future(&self, column: &str, kind: &str) -> String;

    /// Returns a script that has the same effect as [`Self::adopt`].
    async fn adoption_script(&self, table: &SourceTable, mapping: &Mapping) -> Result<String, StoreError>;

    /// Imports the dead letters and the backlog, and installs the trigger, in one transaction that excludes writers.
    async fn adopt(&self, table: &SourceTable, mapping: &Mapping) -> Result<Imported, StoreError>;

    /// Removes an adoption and its trigger. `table` is the name in [`Adoption::table`].
    async fn undo_adoption(&self, table: &str) -> Result<(), StoreError>;

    /// Returns the adopted tables, sorted by name.
    async fn adoptions(&self) -> Result<Vec<Adoption>, StoreError>;
}

/// A row of [`AdoptionStore::select`].
pub type TextRow = Vec<Option<String>>;

/// The maximum number of rows that are examined in order to judge a whole table.
pub const SAMPLE_SIZE: usize = 200;

/// The comment that identifies the current triggers. Change it when a correction requires tables to be adopted again.
pub const TRIGGER_VERSION: &str = "-- Created by outbox adopt, trigger version 2.";

/// A table of the application.
#[derive(Clone, Debug, Default)]
pub struct SourceTable {
    /// The name in the form that `outbox adopt` accepts. On PostgreSQL, it is qualified and quoted.
    pub name: String,
    /// Whether the table is in SQLite, and not in PostgreSQL.
    pub is_sqlite: bool,
    /// The type of each column, in lower case.
    pub columns: BTreeMap<String, String>,
    /// The SQL of each column's default, if it has one.
    pub defaults: BTreeMap<String, String>,
    /// The columns that cannot be NULL.
    pub not_null: BTreeSet<String>,
    /// The values of each column that has an enum type.
    pub enum_labels: BTreeMap<String, Vec<String>>,
    /// The columns whose values are unique among all rows.
    pub unique: BTreeSet<String>,
    /// The names of the unique indexes that cover only some rows.
    pub partial_unique_indexes: Vec<String>,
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
pub struct Mapping {
    /// The expression for each column of `outbox_tasks`. The keys are from [`COLUMNS`].
    pub columns: BTreeMap<&'static str, String>,
    /// The condition for rows to deliver. Without one, these are all new rows and no existing ones.
    pub pending: Option<String>,
    /// The `SET` list that makes a row no longer pending. If there is none, a row that meets `pending` is deleted.
    pub mark: Option<String>,
    /// The condition for existing rows to deliver, if there is no `pending`. It applies only to the first run, unless
    /// `is_backlog_new`.
    pub backlog: Option<String>,
    /// Whether the table is adopted already, with a different `backlog`.
    pub is_backlog_new: bool,
    /// The condition for existing rows that become dead letters.
    pub failed: Option<String>,
    /// The order of existing rows. The default is the primary key.
    pub order_by: Option<String>,
    /// The command-line options that produce this mapping, for repeating the adoption.
    pub options: String,
}

impl Mapping {
    /// Returns whether the table was written for a poller, which sees only committed rows. In contrast, Debezium
    /// delivers each row as it was inserted, even if the same transaction deletes it.
    #[must_use]
    pub fn replaces_poller(&self) -> bool {
        self.pending.is_some() || self.backlog.is_some()
    }

    /// Returns each condition that is set, with its option.
    pub fn conditions(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [("--pending", &self.pending), ("--backlog", &self.backlog), ("--failed", &self.failed)];
        all.into_iter().filter_map(|(option, sql)| Some((option, sql.as_deref()?)))
    }

    /// Returns the condition for existing rows to deliver. `is_first_run` is SQL too.
    #[must_use]
    pub fn import_condition(&self, is_first_run: &str) -> Option<String> {
        let is_first_run = if self.is_backlog_new { "true" } else { is_first_run };
        let backlog = || Some(format!("({}) and {is_first_run}", self.backlog.as_ref()?));
        self.pending.as_ref().map(|pending| format!("({pending})")).or_else(backlog)
    }

    /// Returns the statement that marks or deletes the rows that meet `condition`, unless copied rows stay as they are.
    #[must_use]
    pub fn retire(&self, table: &str, condition: &str) -> Option<String> {
        self.pending.as_ref().map(|_| match &self.mark {
            Some(mark) => format!("update {table} set {mark}\nwhere {condition}"),
            None => format!("delete from {table} where {condition}"),
        })
    }

    /// Returns the option that an error of [`Self::retire`] concerns.
    #[must_use]
    pub fn retire_option(&self) -> &'static str {
        if self.mark.is_some() { "--mark" } else { "--delete" }
    }

    /// Returns the conditions for a row to try the mapping on, best first. A dead letter is never marked, so it would
    /// be no fair test.
    pub fn sample_conditions(&self) -> impl Iterator<Item = String> {
        let is_not_failed = format!("({}) is not true", self.failed.as_deref().unwrap_or("false"));
        self.import_condition("true").into_iter().chain([is_not_failed])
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
pub enum ImportAs {
    /// An event to deliver.
    Pending,
    /// A dead letter.
    Failed,
}

/// The columns in which two events with one id must agree in order to be the same event.
const CONTENT_COLUMNS: [&str; 8] = [
    "queue",
    "aggregate_type",
    "aggregate_id",
    "event_type",
    "payload",
    "payload_bytes",
    "headers",
    "destination",
];

/// The parts of an `INSERT` that copies source rows. The value of a column `c` has the alias `outbox_c`.
#[derive(Clone, Debug)]
pub struct Insert<'a>(Vec<(&'a str, &'a str)>);

impl<'a> Insert<'a> {
    /// `columns` has the converted SQL for each mapped column, and `now` is the SQL for the current time.
    #[must_use]
    pub fn new(state: ImportAs, columns: &'a [(&'static str, String)], now: &'a str) -> Self {
        let (omitted, added): (_, &[_]) = match state {
            ImportAs::Pending => ("last_error", &[]),
            ImportAs::Failed => {
                ("available_at", &[("status", "'FAILED'"), ("settled_at", now), ("failed_at", now)])
            }
        };
        let mapped =
            columns.iter().filter(|(name, _)| *name != omitted).map(|(name, value)| (*name, value.as_str()));
        Self(mapped.chain(added.iter().copied()).collect())
    }

    /// Adds a column.
    #[must_use]
    pub fn with(mut self, column: &'a str, value: &'a str) -> Self {
        self.0.push((column, value));
        self
    }

    /// Returns whether the rows bring their own ids.
    #[must_use]
    pub fn has_id(&self) -> bool {
        self.names().any(|name| name == "id")
    }

    /// Returns the column list.
    #[must_use]
    pub fn columns(&self) -> String {
        self.names().collect::<Vec<_>>().join(", ")
    }

    /// Returns the select list that computes the values from a source row.
    #[must_use]
    pub fn values(&self) -> String {
        // Without an alias, PostgreSQL would name `(id)::text` after its column, and `ORDER BY id` would sort the text.
        self.0
            .iter()
            .map(|(name, value)| format!("{value} as outbox_{name}"))
            .collect::<Vec<_>>()
            .join(",\n  ")
    }

    /// Returns a select list of the aliases of [`Self::values`], with `id` in place of the mapped id.
    #[must_use]
    pub fn aliases(&self, id: &str) -> String {
        let alias = |&(name, value): &(&str, &str)| match name {
            "id" => id.to_owned(),
            // In a subquery, PostgreSQL would give this constant the type text, which does not fit the enum.
            "status" => value.to_owned(),
            _ => format!("outbox_{name}"),
        };
        self.0.iter().map(alias).collect::<Vec<_>>().join(", ")
    }

    /// Returns the condition that the event `existing` has the id and the content of [`Self::values`]. `same` compares
    /// two values that may be NULL.
    #[must_use]
    pub fn is_same_event(&self, same: impl Fn(&str, &str) -> String) -> String {
        let content = self.names().filter(|name| CONTENT_COLUMNS.contains(name));
        let content = content.map(|name| same(&format!("existing.{name}"), &format!("outbox_{name}")));
        ["existing.id = outbox_id".to_owned()]
            .into_iter()
            .chain(content)
            .collect::<Vec<_>>()
            .join("\n    and ")
    }

    fn names(&self) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|(name, _)| *name)
    }
}

/// The result of an adoption.
#[derive(Clone, Debug, Default)]
pub struct Imported {
    /// The number of imported dead letters.
    pub failed: u64,
    /// The number of pending rows that became events.
    pub pending: u64,
    /// The number of pending rows that were marked or deleted. This includes rows that were in the outbox already.
    pub marked: u64,
    /// PostgreSQL's write-ahead log position after the commit.
    pub wal_position: Option<String>,
}

/// The field of [`Imported`] that a statement's row count belongs to.
#[derive(Clone, Copy, Debug)]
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
    /// Whether the trigger lacks [`TRIGGER_VERSION`], because a release up to 0.1.1 has created it.
    pub is_outdated: bool,
}

impl Adoption {
    /// Creates an adoption from its first six fields, in order.
    #[must_use]
    pub fn new(row: (String, String, Option<String>, Option<String>, bool, bool)) -> Self {
        let (table, options, pending, expressions, has_table, has_trigger) = row;
        Self { table, options, pending, expressions, has_table, has_trigger, is_outdated: false }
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

/// Returns the statement of [`AdoptionStore::select`].
#[must_use]
pub fn select_as_text(table: &str, values: &[&str], clauses: &str) -> String {
    let values: Vec<String> = values.iter().map(|value| format!("cast(({value}) as text)")).collect();
    format!("select {} from {table} {clauses}", values.join(", "))
}

/// Quotes the name of a table or column.
#[must_use]
pub fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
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
