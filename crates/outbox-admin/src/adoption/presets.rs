//! The mappings of common table layouts.

use clap::ValueEnum;
use outbox_store::adoption::{COLUMNS, Mapping, SourceTable};

use super::sql::{is_in, literal};

/// A common table layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Preset {
    /// aggregate_type, aggregate_id, payload, and a status such as PENDING
    Textbook,
    /// The table of Debezium's outbox event router
    Debezium,
    /// id, queue, payload, and a status such as pending
    Jobs,
}

/// The values of a table's `status` column.
pub(super) struct Statuses {
    /// The first one is the status of a new row.
    pub pending: &'static [&'static str],
    pub(super) done: &'static str,
    failed: &'static str,
}

impl Preset {
    /// Returns the preset whose columns the table has.
    pub(super) fn matching(table: &SourceTable) -> Option<Self> {
        let fits =
            |preset: &Self| preset.typical_columns().iter().all(|name| table.columns.contains_key(*name));
        Self::value_variants().iter().copied().find(fits)
    }

    fn typical_columns(self) -> &'static [&'static str] {
        match self {
            Self::Textbook => &["aggregate_type", "aggregate_id", "payload", "status"],
            Self::Debezium => &["id", "aggregatetype", "aggregateid", "type", "payload"],
            Self::Jobs => &["id", "queue", "payload", "status"],
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Textbook => "textbook",
            Self::Debezium => "debezium",
            Self::Jobs => "jobs",
        }
    }

    /// Returns `None` if the preset's table has no status.
    pub(super) fn statuses(self) -> Option<Statuses> {
        match self {
            Self::Textbook => {
                Some(Statuses { pending: &["PENDING", "PROCESSING"], done: "PUBLISHED", failed: "FAILED" })
            }
            Self::Debezium => None,
            Self::Jobs => Some(Statuses {
                pending: &["pending", "running", "processing"],
                done: "done",
                failed: "failed",
            }),
        }
    }

    /// Returns the mapping for `table`. Optional columns are included if the table has them.
    pub fn mapping(self, table: &SourceTable) -> Mapping {
        let has = |name: &str| table.columns.contains_key(name);
        let same_name = |names: &[&'static str]| -> Vec<(&'static str, String)> {
            names.iter().filter(|name| has(name)).map(|name| (*name, (*name).to_owned())).collect()
        };
        let mut mapping = Mapping::default();
        let mut map = |column, sql: &str| mapping.columns.insert(column, sql.to_owned());
        map("payload", "payload");
        match self {
            Self::Textbook => {
                mapping
                    .columns
                    .extend(same_name(&COLUMNS).into_iter().filter(|(name, _)| *name != "payload_bytes"));
                // Rows of one transaction share a time. Those that the old poller has claimed came first.
                let claimed_first = if has("status") { ", cast(status as text) = 'PENDING'" } else { "" };
                mapping.order_by = has("created_at").then(|| format!("created_at{claimed_first}"));
            }
            Self::Debezium => {
                map("id", "id");
                map("aggregate_type", "aggregatetype");
                map("aggregate_id", "coalesce(cast(aggregateid as text), cast(id as text))");
                map("event_type", "type");
            }
            Self::Jobs => {
                map("aggregate_type", &name_as_aggregate_type(table));
                map("aggregate_id", "id");
                if has("max_attempts") {
                    map("max_retries", "case when max_attempts > 0 then max_attempts - 1 end");
                }
                if has("error") {
                    map("last_error", "error");
                }
                mapping.columns.extend(same_name(&[
                    "queue",
                    "priority",
                    "available_at",
                    "created_at",
                    "last_error",
                ]));
            }
        }
        if let Some(Statuses { pending, done, failed }) = self.statuses().filter(|_| has("status")) {
            // Comparing an enum with a value that it lacks is an error, and a cast to text would prevent the use of an index.
            let labels = table.enum_labels.get("status");
            let is_valid =
                |status: &&str| labels.is_none_or(|labels| labels.iter().any(|label| label == status));
            mapping.pending = Some(is_in("status", pending.iter().copied().filter(is_valid)));
            mapping.failed = Some(failed).filter(is_valid).map(|failed| is_in("status", [failed]));
            // On SQLite, the format of the application's times is unknown.
            let touches = self == Self::Textbook && has("updated_at") && !table.is_sqlite;
            mapping.mark =
                Some(format!("status = '{done}'{}", if touches { ", updated_at = now()" } else { "" }));
        }
        mapping
    }
}

/// Returns the SQL for the aggregate type of a table that has no such column.
pub(super) fn name_as_aggregate_type(table: &SourceTable) -> String {
    literal(table.name.strip_prefix("public.").unwrap_or(&table.name))
}
