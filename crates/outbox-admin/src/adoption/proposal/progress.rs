//! Works out how the old poller records its progress: in a status, a flag or a time of delivery.

use outbox_store::StoreError;
use outbox_store::adoption::{MIN_UNIX_MILLIS, identifier};

use super::Proposal;
use super::columns::CREATION_TIME_NAMES;
use crate::adoption::sql::{column_sql, first_literal, is_in, literal, mentions};
use crate::adoption::statuses::{MAX_STATUSES, Meaning};
use crate::command_line::shell::quote;

const STATUS_NAMES: &[&str] = &["status", "statusname", "state"];
const FLAG_NAMES: &[&str] = &[
    "published",
    "ispublished",
    "processed",
    "isprocessed",
    "sent",
    "issent",
    "delivered",
    "dispatched",
    "done",
];
const DELIVERY_TIME_NAMES: &[&str] = &[
    "publishedat",
    "processedat",
    "processedon",
    "processeddate",
    "sentat",
    "deliveredat",
    "dispatchedat",
    "completedat",
    "completiondate",
];

impl Proposal<'_> {
    /// Adds the options that select and mark rows, unless the user has given them.
    pub(super) async fn select_rows(&mut self) -> Result<(), StoreError> {
        let status = self.find(STATUS_NAMES);
        let is_complete = self.options.pending.is_some() && self.options.mark.is_some();
        if is_complete || self.options.backlog.is_some() || self.options.delete && status.is_none() {
            return Ok(());
        }
        let flag = self
            .find(FLAG_NAMES)
            .filter(|column| self.kind(column).starts_with("bool") || self.table.is_sqlite);
        let time = self.find(DELIVERY_TIME_NAMES).filter(|column| !self.table.not_null.contains(*column));
        let (pending, mark) = match (status, flag.map(column_sql), time) {
            (Some(status), ..) => match self.by_status(status, time).await? {
                Some(found) => found,
                None => return Ok(()),
            },
            (None, Some(flag), _) => (format!("{flag} is not true"), Some(format!("{flag} = true"))),
            (None, None, Some(time)) => (format!("{} is null", column_sql(time)), None),
            (None, None, None) => {
                self.questions.push(
                    "--delete if your poller deletes the rows that it has sent, --backlog 'id > OFFSET' if it keeps an \
                     offset, or --pending SQL and --mark SQL if it marks them"
                        .to_owned(),
                );
                return Ok(());
            }
        };
        let set_time = match time {
            Some(time) => Some(format!("{} = {}", column_sql(time), self.now_for(time).await?)),
            None => None,
        };
        let mark = mark.into_iter().chain(set_time).collect::<Vec<_>>().join(", ");
        let preset = self.options.mapping(self.table);
        self.options.pending = self.options.pending.take().or(Some(pending));
        if self.options.mark.is_none() && !self.options.delete && preset.mark.as_ref() != Some(&mark) {
            self.options.mark = Some(mark);
        }
        Ok(())
    }

    /// Sets `--failed`, and returns the `--pending` and `--mark` for a status column. Returns `None` after adding a question.
    async fn by_status(
        &mut self,
        column: &str,
        time: Option<&str>,
    ) -> Result<Option<(String, Option<String>)>, StoreError> {
        let (statuses, sql) = (self.statuses(column, time).await?, column_sql(column));
        let with = |is_wanted: fn(Meaning) -> bool| -> Vec<&str> {
            statuses
                .iter()
                .filter(|(_, meaning)| is_wanted(*meaning))
                .map(|(status, _)| status.as_str())
                .collect()
        };
        let all = with(|_| true).into_iter().map(literal).collect::<Vec<_>>().join(", ");
        let seen =
            if all.is_empty() { "has no values yet".to_owned() } else { format!("has the values {all}") };
        let done =
            with(|meaning| meaning == Meaning::Done).first().map(|done| format!("{sql} = {}", literal(done)));
        let needs_pending =
            self.options.pending.is_none() && with(|meaning| meaning == Meaning::Waiting).is_empty();
        let needs_mark = self.options.mark.is_none() && !self.options.delete && done.is_none();
        if needs_pending || needs_mark {
            let example = quote(&format!("{sql} = 'VALUE'"));
            self.questions.push(format!(
                "--pending {example} for the status of a new row, and --mark {example} for that of a delivered one \
                 ({column} {seen})"
            ));
            return Ok(None);
        }
        let unknown = with(|meaning| meaning == Meaning::Unknown);
        if !unknown.is_empty() && self.options.pending.is_none() {
            self.notes.push(format!(
                "It does not deliver rows with {}; if it should, add them to --pending, and map any due time to available_at",
                is_in(&sql, unknown)
            ));
        }
        if self.options.pending.is_none() && !self.table.defaults.contains_key(column) {
            self.notes.push(format!(
                "{column} {seen}; make sure that --pending includes every status of a new row"
            ));
        }
        let failed = with(|meaning| meaning == Meaning::Failed);
        if self.options.failed.is_none() && !failed.is_empty() {
            self.options.failed = Some(is_in(&sql, failed));
        }
        Ok(Some((is_in(&sql, with(Meaning::is_undelivered)), done)))
    }

    /// Returns the statuses of the rows, most frequent first, followed by those that only the table's definition names.
    async fn statuses(&self, column: &str, time: Option<&str>) -> Result<Vec<(String, Meaning)>, StoreError> {
        let times = format!("count({})", time.map_or_else(|| "null".to_owned(), identifier));
        let clauses = format!("group by 1 order by count(*) desc, 1 limit {MAX_STATUSES}");
        let rows = self.store.select(&self.table.name, &[&identifier(column), &times], &clauses).await?;
        let seen: Vec<(String, bool)> = rows
            .into_iter()
            .filter_map(|row| Some((row[0].clone()?, row[1].as_deref() != Some("0"))))
            .collect();
        let default = self.table.defaults.get(column).map(|sql| first_literal(sql).unwrap_or(sql));
        let default = default.filter(|default| !default.to_lowercase().starts_with("null"));
        let has_waiting = seen.iter().any(|(status, _)| Meaning::of(status) == Meaning::Waiting);
        // The words can mislead: Spring Modulith's PUBLISHED means that a row is waiting.
        let has_times = seen.iter().any(|(_, has_time)| *has_time);
        let has_done =
            seen.iter().any(|(status, has_time)| *has_time && Meaning::of(status) == Meaning::Done);
        let meaning = |status: &str, has_time: Option<bool>| match (
            Meaning::of(status),
            has_time.filter(|_| has_times),
        ) {
            _ if Some(status) == default && !has_waiting => Meaning::Waiting,
            (Meaning::Done, Some(false)) if has_done => Meaning::Waiting,
            (Meaning::Unknown, Some(true)) if !has_done => Meaning::Done,
            (meaning, _) => meaning,
        };
        let mut statuses: Vec<_> = seen
            .iter()
            .map(|(status, has_time)| (status.clone(), meaning(status, Some(*has_time))))
            .collect();
        let labels = self.table.enum_labels.get(column).into_iter().flatten().map(String::as_str);
        for status in default.into_iter().chain(labels).chain(checked_values(&self.table.checks, column)) {
            if statuses.iter().all(|(known, _)| known != status) {
                statuses.push((status.to_owned(), meaning(status, None)));
            }
        }
        Ok(statuses)
    }

    /// Returns the SQL for the current time, in the format of the table's other times.
    async fn now_for(&self, column: &str) -> Result<&'static str, StoreError> {
        let mut examples = self.values(column).await?;
        if let Some(created) = self.find(CREATION_TIME_NAMES).filter(|_| examples.is_empty()) {
            examples = self.values(created).await?;
        }
        let is_millis =
            examples.first().and_then(|time| time.parse::<i64>().ok()).map(|time| time >= MIN_UNIX_MILLIS);
        Ok(match (self.table.is_sqlite, is_millis) {
            (true, Some(true)) => "strftime('%s', 'now') * 1000",
            (true, Some(false)) => "strftime('%s', 'now') + 0",
            (false, Some(true)) => "extract(epoch from now()) * 1000",
            (false, _) if self.kind(column).contains("int") => "extract(epoch from now())",
            (false, _) if self.kind(column) == "timestamp without time zone" => "now() at time zone 'UTC'",
            _ => "current_timestamp",
        })
    }
}

/// Returns the string literals of the `CHECK` constraints that mention a column.
fn checked_values<'a>(checks: &'a str, column: &'a str) -> impl Iterator<Item = &'a str> {
    // On SQLite, the rest of the table's definition follows the list of values.
    let lists = checks.split("CHECK").filter_map(|constraint| constraint.split("))").next());
    let lists = lists.filter(move |list| mentions(list, column));
    lists.flat_map(|list| list.split('\'').skip(1).step_by(2))
}
