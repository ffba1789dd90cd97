//! Chooses the source of each event column.

use outbox_store::StoreError;
use serde_json::Value;
use uuid::Uuid;

use super::{DUE_TIME_NAMES, Proposal, is_time};
use crate::adoption::presets::name_as_aggregate_type;
use crate::adoption::sql::{as_column, column_sql};

/// The usual names of the source of each event column, best first and in their normalized form.
const SOURCES: [(&str, &[&str]); 9] = [
    ("id", &["eventid", "messageid", "uuid", "id"]),
    ("aggregate_type", &["aggregatetype", "entitytype"]),
    (
        "aggregate_id",
        &["aggregateid", "entityid", "orderingkey", "partitionkey", "messagekey", "eventkey", "key"],
    ),
    ("event_type", &["eventtype", "messagetype", "eventname", "type", "name"]),
    ("payload", &["payload", "serializedevent", "eventdata", "body", "content", "data", "message"]),
    ("headers", &["headers"]),
    ("destination", &["destination", "topic"]),
    ("available_at", DUE_TIME_NAMES),
    ("created_at", CREATION_TIME_NAMES),
];

pub(super) const CREATION_TIME_NAMES: &[&str] = &[
    "createdat",
    "created",
    "createdon",
    "insertedat",
    "added",
    "occurredat",
    "occurredon",
    "publicationdate",
];

impl Proposal<'_> {
    /// Adds a `--map` for each event column that neither the user nor the preset has mapped correctly.
    pub(super) async fn map_columns(&mut self) -> Result<(), StoreError> {
        // Drop the options that can never work.
        let is_integer = |sql: &str| {
            as_column(self.table, sql).is_some_and(|column| self.table.columns[column].contains("int"))
        };
        self.options.map.retain(|(target, sql)| match *target {
            "id" => !is_integer(sql),
            "aggregate_type" | "aggregate_id" => !sql.is_empty(),
            _ => true,
        });
        let mapped = self.options.mapping(self.table).columns;
        for (target, names) in SOURCES {
            let is_given =
                self.options.map.iter().any(|(given, _)| given.trim_end_matches("_bytes") == target);
            let sql = match (mapped.get(target), self.find(names)) {
                _ if is_given => None,
                (Some(sql), _) => match as_column(self.table, sql) {
                    Some(column) if target == "id" && !self.has_event_ids(column).await? => {
                        Some(String::new())
                    }
                    _ => None,
                },
                (None, Some(column)) => self.source(target, column).await?,
                (None, None) => self.substitute(target),
            };
            self.options.map.extend(sql.map(|sql| (target, sql)));
        }
        if self.options.order_by.is_none() && self.options.mapping(self.table).order_by.is_none() {
            self.options.order_by = self.find(CREATION_TIME_NAMES).map(column_sql);
            let order = self.options.order_by.iter();
            self.notes.extend(
                order.map(|sql| {
                    format!("Ordering the backlog by {sql} may not match the order of the commits")
                }),
            );
        }
        Ok(())
    }

    /// Returns the SQL that reads `target` from `column`, unless the column's values do not fit.
    async fn source(&self, target: &str, column: &str) -> Result<Option<String>, StoreError> {
        let (sql, kind) = (column_sql(column), self.kind(column));
        let is_text = kind == "text" || kind.starts_with("character");
        Ok(match target {
            "id" => self.has_event_ids(column).await?.then_some(sql),
            "aggregate_type" | "aggregate_id" if !self.table.not_null.contains(column) => {
                Some(format!("coalesce(cast({sql} as text), 'none')"))
            }
            // Without the cast, PostgreSQL's text would be delivered as application/octet-stream.
            "payload" if is_text && !self.table.is_sqlite && self.holds_json(column, |_| true).await? => {
                Some(format!("{sql}::json"))
            }
            "headers" => {
                self.holds_json(column, |json| json.is_object() || json.is_null()).await?.then_some(sql)
            }
            "available_at" | "created_at" => {
                (self.table.is_sqlite || is_time(self.table, column, kind)).then_some(sql)
            }
            _ => Some(sql),
        })
    }

    /// Returns the SQL for an event column that the table lacks, if the event needs a value.
    fn substitute(&mut self, target: &str) -> Option<String> {
        match target {
            "aggregate_type" => return Some(name_as_aggregate_type(self.table)),
            "aggregate_id" => {
                self.notes.push(
                    "No column looks like an ordering key, so all events share one key and are delivered in one sequence, as \
                     by a single poller. To deliver unrelated events in parallel, set --map aggregate_id=SQL"
                        .to_owned(),
                );
                return Some("'all'".to_owned());
            }
            "payload" => {
                self.questions
                    .push("--map payload=SQL, to name the column that holds the message".to_owned());
            }
            _ => {}
        }
        None
    }

    /// Returns whether the column has a different UUID in every row.
    async fn has_event_ids(&self, column: &str) -> Result<bool, StoreError> {
        let values = self.values(column).await?;
        let are_uuids = !values.is_empty() && values.iter().all(|value| Uuid::try_parse(value).is_ok());
        let is_required = self.table.not_null.contains(column) || column == "id";
        Ok((self.kind(column) == "uuid" || are_uuids) && is_required && self.table.unique.contains(column))
    }

    async fn holds_json(&self, column: &str, fits: impl Fn(Value) -> bool) -> Result<bool, StoreError> {
        let values = self.values(column).await?;
        let has_evidence = !values.is_empty() || self.kind(column).starts_with("json");
        Ok(has_evidence && values.iter().all(|value| serde_json::from_str(value).is_ok_and(&fits)))
    }
}
