//! Counts the rows of a table by status, in order to find those that a mapping overlooks.

use outbox_store::StoreError;
use outbox_store::adoption::{AdoptionStore, Mapping, SourceTable, identifier};

use super::sql::{as_column, literal, mentions, normalized};
use crate::format::counted;

/// A column with more values than this is not a status, so only its most frequent values are counted.
pub(super) const MAX_STATUSES: usize = 20;

/// What a status usually means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    Waiting,
    /// The old poller has claimed the row, or will retry it.
    Started,
    Done,
    Failed,
    Cancelled,
    Unknown,
}

impl Meaning {
    pub(super) fn of(status: &str) -> Self {
        match normalized(status).as_str() {
            "pending" | "new" | "created" | "ready" | "scheduled" | "queued" | "enqueued" | "waiting"
            | "available" | "open" | "todo" | "unsent" | "notsent" | "unpublished" | "notpublished"
            | "unprocessed" => Self::Waiting,
            "processing" | "running" | "executing" | "inprogress" | "inflight" | "sending" | "publishing"
            | "claimed" | "locked" | "retry" | "retrying" | "retryable" | "resubmitted" => Self::Started,
            "published" | "sent" | "done" | "processed" | "delivered" | "dispatched" | "completed"
            | "complete" | "succeeded" | "success" | "finished" => Self::Done,
            "failed" | "failure" | "error" | "dead" | "deadletter" | "publishedfailed" => Self::Failed,
            "cancelled" | "canceled" | "discarded" | "skipped" | "ignored" | "expired" => Self::Cancelled,
            _ => Self::Unknown,
        }
    }

    pub(super) fn is_undelivered(self) -> bool {
        matches!(self, Self::Waiting | Self::Started)
    }
}

/// How a mapping treats a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    Pending,
    Failed,
    Marked,
    Ignored,
}

impl Treatment {
    const ALL: [Self; 4] = [Self::Pending, Self::Failed, Self::Marked, Self::Ignored];

    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Failed => "failed",
            Self::Marked => "done",
            Self::Ignored => "ignored",
        }
    }
}

/// The rows that have one status and are treated alike.
#[derive(Clone, Debug)]
pub struct StatusCount {
    pub status: Option<String>,
    pub treatment: Treatment,
    pub rows: u64,
}

impl StatusCount {
    pub(super) fn meaning(&self) -> Meaning {
        self.status.as_deref().map_or(Meaning::Unknown, Meaning::of)
    }

    /// Returns the status as SQL.
    pub fn value(&self) -> String {
        self.status.as_deref().map_or_else(|| "NULL".to_owned(), literal)
    }
}

/// The number of rows with each status. It is empty if the mapping uses no status column.
#[derive(Clone, Debug, Default)]
pub struct Census {
    pub column: String,
    pub counts: Vec<StatusCount>,
}

impl Census {
    pub async fn take(
        store: &dyn AdoptionStore,
        table: &SourceTable,
        mapping: &Mapping,
    ) -> Result<Self, StoreError> {
        let Some(pending) = &mapping.pending else { return Ok(Self::default()) };
        let Some((column, is_marked)) = status_column(table, pending, mapping.mark.as_deref()) else {
            return Ok(Self::default());
        };
        let failed = mapping.failed.as_deref().unwrap_or("false");
        // The numbers are positions in `Treatment::ALL`.
        let treatment =
            format!("case when ({pending}) then 0 when ({failed}) then 1 when {is_marked} then 2 else 3 end");
        let clauses = format!("group by 1, 2 order by count(*) desc, 1 limit {MAX_STATUSES}");
        let rows =
            store.select(&table.name, &[&identifier(column), &treatment, "count(*)"], &clauses).await?;
        let count = |row: Vec<Option<String>>| {
            let [status, treatment, rows] = row.try_into().ok()?;
            let treatment = *Treatment::ALL.get(treatment?.parse::<usize>().ok()?)?;
            Some(StatusCount { status, treatment, rows: rows?.parse().ok()? })
        };
        Ok(Self { column: column.to_owned(), counts: rows.into_iter().filter_map(count).collect() })
    }

    /// Returns whether any row is pending or marked, which shows that the mapping has the table's values.
    pub(super) fn recognizes_rows(&self) -> bool {
        self.counts.iter().any(|count| matches!(count.treatment, Treatment::Pending | Treatment::Marked))
    }

    /// Returns the statuses that are neither pending, marked nor failed.
    pub(super) fn ignored(&self) -> impl Iterator<Item = &StatusCount> {
        self.counts.iter().filter(|count| count.treatment == Treatment::Ignored)
    }

    /// Describes the ignored rows, if there are any.
    pub(super) fn describe_ignored(&self) -> Option<String> {
        let describe = |count: &StatusCount| {
            format!("{} with {} {}", counted(count.rows, "row"), self.column, count.value())
        };
        Some(self.ignored().map(describe).collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
    }
}

/// Returns the column that `pending` tests and `mark` sets to a constant, and the condition for a marked row.
fn status_column<'t>(table: &'t SourceTable, pending: &str, mark: Option<&str>) -> Option<(&'t str, String)> {
    let Some(mark) = mark else {
        return as_column(table, "status")
            .filter(|_| mentions(pending, "status"))
            .map(|name| (name, "false".to_owned()));
    };
    mark.split(',').find_map(|assignment| {
        let (name, value) = assignment.split_once('=')?;
        let (name, value) = (as_column(table, name).filter(|name| mentions(pending, name))?, value.trim());
        let is_text = value.len() > 1
            && value.starts_with('\'')
            && value.ends_with('\'')
            && value.matches('\'').count() == 2;
        (is_text || value.parse::<i64>().is_ok()).then(|| (name, format!("{} = {value}", identifier(name))))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_column_is_the_one_that_the_mark_sets_to_a_constant() {
        let columns = ["State", "sent_at", "tries"].map(|name| (name.to_owned(), String::new(), None));
        let table = SourceTable::new("t".to_owned(), columns);
        let pending = r#""State" = 'new' and sent_at is null"#;
        for (mark, expected) in [
            (r#"tries = 0, sent_at = coalesce(a, b), "State" = 'sent'"#, Some(r#""State" = 'sent'"#)),
            (r#""State"=2"#, Some(r#""State" = 2"#)),
            (r#""State" = 'a,b'"#, None),
            (r#""State" = 'a' || 'b'"#, None),
            ("sent_at = now()", None),
        ] {
            let found = status_column(&table, pending, Some(mark));
            assert_eq!(found.as_ref().map(|(_, is_marked)| is_marked.as_str()), expected, "{mark}");
        }
    }
}
