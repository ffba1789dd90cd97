//! Finds mistakes in a mapping that the database would accept, or report only when a producer inserts a row.

use anyhow::{Result, bail};
use outbox_store::StoreError;
use outbox_store::adoption::{AdoptionStore, Mapping, SourceTable, identifier};

use super::options::MappingOptions;
use super::presets::Preset;
use super::proposal::{DUE_TIME_NAMES, is_time};
use super::sql::{as_column, column_sql, first_literal, mentions, normalized};
use super::statuses::{Census, Meaning};
use crate::command_line::shell::quote;
use crate::format::counted;

const KEY_COLUMNS: [&str; 2] = ["aggregate_type", "aggregate_id"];

/// A mapping, with the table and options that it came from.
pub struct Review<'a> {
    pub store: &'a dyn AdoptionStore,
    pub options: &'a MappingOptions,
    pub table: &'a SourceTable,
    pub mapping: &'a Mapping,
}

impl Review<'_> {
    /// Returns why the table's definition rules out the mapping, if it does.
    pub fn definition_misfit(&self) -> Option<String> {
        let Self { options, table, mapping, .. } = self;
        if let Some(column) = KEY_COLUMNS.into_iter().find(|name| !mapping.columns.contains_key(name)) {
            return Some(format!("{column} is not mapped"));
        }
        if self.source_type("id").is_some_and(|kind| kind.contains("int")) {
            return Some(
                "an event's id must be a UUID, but its column is an integer: add `--map id=` to give each event a new id"
                    .to_owned(),
            );
        }
        let statuses = options.preset.and_then(Preset::statuses)?;
        if !table.columns.contains_key("status") {
            let is_complete = options.selects_rows()
                && (options.pending.is_none() || options.mark.is_some() || options.delete);
            return (!is_complete).then(|| "the table has no status column".to_owned());
        }
        let (pending, done) = (statuses.pending[0], statuses.done);
        let labels = table.enum_labels.get("status");
        let allows = |status: &str| match labels {
            Some(labels) => labels.iter().any(|label| label == status),
            None => table.checks.contains(&format!("'{status}'")),
        };
        if self.uses_preset_statuses() {
            if let Some(default) = table.defaults.get("status")
                && !default.to_lowercase().starts_with("null")
                && !default.contains(pending)
            {
                return Some(format!(
                    "new rows have the status {default}, but the preset forwards '{pending}'"
                ));
            }
            if labels.is_some() && !allows(pending) {
                return Some(format!("the status enum does not list the preset's status '{pending}'"));
            }
        }
        let marks_as_done = options.mark.is_none() && mapping.mark.is_some();
        let source = if labels.is_some() { "the status enum" } else { "a CHECK constraint" };
        (marks_as_done && (labels.is_some() || allows(pending)) && !allows(done))
            .then(|| format!("{source} does not list the preset's status '{done}'"))
    }

    /// Returns why the table's rows rule out the preset, if they do.
    pub fn status_misfit(&self, census: &Census) -> Option<String> {
        let pending =
            self.options.preset.and_then(Preset::statuses).filter(|_| self.uses_preset_statuses())?.pending
                [0];
        let has_default =
            self.table.defaults.get("status").is_some_and(|sql| first_literal(sql) == Some(pending));
        let ignored = census.describe_ignored().filter(|_| !census.recognizes_rows() && !has_default)?;
        Some(format!("the preset forwards '{pending}', but the table has {ignored}"))
    }

    fn uses_preset_statuses(&self) -> bool {
        self.options.pending.is_none() && self.options.backlog.is_none()
    }

    /// Rejects existing rows that have no ordering key. `condition` selects the rows to import.
    pub async fn check_keys(&self, condition: &str) -> Result<()> {
        let is_null = KEY_COLUMNS.map(|column| format!("({}) is null", self.mapping.columns[column]));
        match self.count(&format!("({condition}) and ({})", is_null.join(" or "))).await? {
            0 => Ok(()),
            rows => bail!(
                "the aggregate type or id is NULL in {} to import: correct them, or use coalesce in --map",
                counted(rows, "row")
            ),
        }
    }

    /// Returns a warning for each part of the mapping that may not do what the user expects. `has_rows` tells whether
    /// the mapping could be tried on a row.
    pub async fn warnings(&self, census: &Census, has_rows: bool) -> Result<Vec<String>, StoreError> {
        let warnings = [
            (!has_rows).then(|| self.untried()),
            Self::ignored_statuses(census),
            self.ignored_backlog(has_rows),
            self.missing_payload(),
            self.repeatable_id(),
            self.unknown_order(),
            self.time_without_zone(),
            self.partial_unique_indexes(),
            self.uncommitted_rows(),
        ];
        Ok(warnings.into_iter().flatten().chain(self.unmapped_due_times().await?).collect())
    }

    fn untried(&self) -> String {
        let mut warning =
            "the table has no row to try the mapping on. A row that cannot be mapped fails its transaction, \
                           so test your producer after the adoption"
                .to_owned();
        if self.source_type("id").is_some_and(|kind| kind != "uuid") {
            warning += ". In particular, each id must be a UUID. If yours are not, add `--map id=` to give each event a new id";
        }
        if let Some(pending) = self.mapping.pending.as_ref().filter(|_| !self.options.selects_rows()) {
            warning += &format!(". Only rows with {pending} are delivered");
        }
        warning
    }

    fn ignored_statuses(census: &Census) -> Option<String> {
        let is_intended =
            census.ignored().all(|count| matches!(count.meaning(), Meaning::Done | Meaning::Cancelled));
        let ignored = census.describe_ignored().filter(|_| !is_intended)?;
        Some(format!(
            "these rows are neither pending, marked nor failed, so they are not delivered: {ignored}. If they should be, \
             change --pending or --failed"
        ))
    }

    fn ignored_backlog(&self, has_rows: bool) -> Option<String> {
        (has_rows && !self.mapping.replaces_poller() && self.options.preset != Some(Preset::Debezium)).then(|| {
            "existing rows are not delivered, and new rows are copied even if their transaction deletes them, as Debezium \
             does. To replace a poller, add --pending and --mark if it marks rows, --delete if it deletes them, or \
             --backlog if it keeps an offset"
                .to_owned()
        })
    }

    fn missing_payload(&self) -> Option<String> {
        (!self.mapping.columns.keys().any(|column| column.starts_with("payload"))).then(|| {
            "no payload is mapped, so every event is a tombstone. To set one, add --map payload=SQL"
                .to_owned()
        })
    }

    fn repeatable_id(&self) -> Option<String> {
        let column = self.source_column("id").filter(|column| !self.table.unique.contains(*column))?;
        Some(format!(
            "no unique index covers only {column}, so several rows can have one id. Such rows become one event if their \
             mapped content is equal, and otherwise all but the first get a new id. To give every row its own event, add \
             `--map id=`"
        ))
    }

    fn unknown_order(&self) -> Option<String> {
        let is_known = self.options.order_by.is_some() || self.table.insertion_order.is_some();
        (self.mapping.replaces_poller() && !is_known).then(|| {
            format!(
                "no column records the order of insertion, so existing rows are ordered by {}. To be sure of each \
                 key's order, add --order-by, or let the old poller empty the backlog first",
                self.mapping.order_by.as_deref().unwrap_or("the primary key")
            )
        })
    }

    fn time_without_zone(&self) -> Option<String> {
        (self.source_type("available_at") == Some("timestamp without time zone")).then(|| {
            let map = quote(&format!(
                "available_at={} at time zone 'YOUR_ZONE'",
                self.mapping.columns["available_at"]
            ));
            format!(
                "available_at has no time zone and is read as UTC. If it holds local times, add --map {map}"
            )
        })
    }

    fn partial_unique_indexes(&self) -> Option<String> {
        let indexes = &self.table.partial_unique_indexes;
        (self.mapping.pending.is_some() && !indexes.is_empty()).then(|| {
            format!(
                "a partial unique index ({}) no longer prevents duplicates if it covers only pending rows, because no row \
                 stays pending. Make the index cover all rows, or enqueue with an idempotency key",
                indexes.join(", ")
            )
        })
    }

    fn uncommitted_rows(&self) -> Option<String> {
        let updates = if self.options.delete { ", and later updates of the row are lost" } else { "" };
        (self.table.is_sqlite && self.mapping.replaces_poller()).then(|| {
            format!(
                "SQLite cannot run a trigger at the commit, so a row is delivered even if its own transaction deletes, \
                 replaces or cancels it{updates}"
            )
        })
    }

    /// Warns about each column that seems to delay rows, unless the mapping has a due time.
    async fn unmapped_due_times(&self) -> Result<Vec<String>, StoreError> {
        let mut warnings = Vec::new();
        let Some(to_import) = self.mapping.import_condition("true") else { return Ok(warnings) };
        let is_mapped = |column: &str| self.mapping.columns.values().any(|sql| mentions(sql, column));
        let times = self
            .table
            .columns
            .iter()
            .filter(|(column, kind)| is_time(self.table, column, kind) && !is_mapped(column));
        for (column, kind) in times.filter(|_| !self.mapping.columns.contains_key("available_at")) {
            let is_due_time = DUE_TIME_NAMES.contains(&normalized(column).as_str());
            let finding =
                match self.count(&format!("{to_import} and {}", self.store.is_future(column, kind))).await {
                    Ok(rows @ 1..) => format!("lies in the future in {}", counted(rows, "pending row")),
                    Ok(_) | Err(StoreError::Unfit(_)) if is_due_time => "looks like a due time".to_owned(),
                    // The column may hold values that are not times.
                    Ok(_) | Err(StoreError::Unfit(_)) => continue,
                    Err(error) => return Err(error),
                };
            let map = quote(&format!(
                "available_at={}",
                if is_due_time { column_sql(column) } else { identifier(column) }
            ));
            warnings.push(format!(
                "{column} {finding}, but it is not mapped, so rows are delivered at once. Ignore this if it is an expiry \
                 time. If rows must wait until that time, add --map {map}"
            ));
        }
        Ok(warnings)
    }

    async fn count(&self, condition: &str) -> Result<u64, StoreError> {
        self.store.count_rows(&self.table.name, condition).await
    }

    /// Returns the table's column that `target` is mapped to, if its SQL is just a column.
    fn source_column(&self, target: &str) -> Option<&str> {
        as_column(self.table, self.mapping.columns.get(target)?)
    }

    fn source_type(&self, target: &str) -> Option<&str> {
        self.table.columns.get(self.source_column(target)?).map(String::as_str)
    }
}
