//! Proposes an `outbox adopt` command from the names of a table's columns and the values of its rows.

mod columns;
mod progress;

use std::fmt;

use outbox_store::StoreError;
use outbox_store::adoption::{AdoptionStore, SAMPLE_SIZE, SourceTable, identifier};

use super::options::MappingOptions;
use super::presets::Preset;
use super::sql::normalized;

/// The usual names of a column that delays a row, in their [`normalized`] form.
pub(super) const DUE_TIME_NAMES: &[&str] = &[
    "availableat",
    "runat",
    "scheduledat",
    "scheduledfor",
    "executeat",
    "processat",
    "deliverat",
    "sendat",
    "dueat",
    "visibleat",
    "notbefore",
    "runafter",
    "startafter",
    "nextattemptat",
];

/// Returns whether a column's type or name suggests that it holds times.
pub(super) fn is_time(table: &SourceTable, column: &str, kind: &str) -> bool {
    // A number can be a Unix time, and SQLite stores times in columns of any type.
    let can_be_time = table.is_sqlite || kind.contains("int");
    let has_time_name = column.ends_with("_at") || DUE_TIME_NAMES.contains(&normalized(column).as_str());
    kind.starts_with("timestamp") || kind.starts_with("date") || can_be_time && has_time_name
}

/// The user's options, completed as far as the table allows.
pub struct Proposal<'a> {
    store: &'a dyn AdoptionStore,
    table: &'a SourceTable,
    options: MappingOptions,
    /// The options that the user must supply, each with what it must say.
    questions: Vec<String>,
    /// The choices that the user should know about.
    notes: Vec<String>,
}

impl<'a> Proposal<'a> {
    pub async fn derive(
        store: &'a dyn AdoptionStore,
        table: &'a SourceTable,
        given: &MappingOptions,
    ) -> Result<Self, StoreError> {
        let options = MappingOptions { preset: Preset::matching(table), ..given.clone() };
        let mut proposal = Self { store, table, options, questions: Vec::new(), notes: Vec::new() };
        proposal.map_columns().await?;
        if proposal.options.preset != Some(Preset::Debezium) {
            proposal.select_rows().await?;
        }
        Ok(proposal)
    }

    /// Returns the column that has the first of the [`normalized`] names.
    fn find(&self, names: &[&str]) -> Option<&'a str> {
        let named = |name: &&str| self.table.columns.keys().find(|column| normalized(column) == *name);
        names.iter().find_map(named).map(String::as_str)
    }

    fn kind(&self, column: &str) -> &'a str {
        &self.table.columns[column]
    }

    /// Returns some of a column's values that are not NULL. SQLite's BLOBs are returned in hexadecimal.
    async fn values(&self, column: &str) -> Result<Vec<String>, StoreError> {
        let column = identifier(column);
        let value = match self.table.is_sqlite {
            true => format!("case typeof({column}) when 'blob' then hex({column}) else {column} end"),
            false => column.clone(),
        };
        let clauses = format!("where {column} is not null limit {SAMPLE_SIZE}");
        Ok(self
            .store
            .select(&self.table.name, &[&value], &clauses)
            .await?
            .into_iter()
            .flatten()
            .flatten()
            .collect())
    }
}

impl fmt::Display for Proposal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let command = self.options.command().operand(&self.table.name);
        if self.questions.is_empty() {
            write!(
                f,
                "This command fits the table's columns and rows; add --dry-run to preview it: `{command}`."
            )?;
        } else {
            let questions = self.questions.join("; and ");
            write!(f, "To get a complete command, run this one again with {questions}.")?;
        }
        self.notes.iter().try_for_each(|note| write!(f, " {note}."))
    }
}
