//! Finds the rows and tables that are not forwarded to the outbox, for `outbox check` and for the detection of stalls.

use std::pin::Pin;

use outbox_store::StoreError;
use outbox_store::adoption::{Adoption, AdoptionStore, identifier};
use tokio::time::{Instant, timeout_at};

use super::options::MappingOptions;
use super::presets::Preset;
use super::sql::is_in;
use super::statuses::{Census, Meaning};
use crate::command_line::CommandLine;
use crate::format::counted;
use crate::query_timeout::{QUERY_TIMEOUT, with_timeout};

/// Without `--pending`, nothing in a table shows which of its rows were forwarded.
pub const MISSED_ROWS: &str = "Rows that were written without the trigger are imported only if you adopt the table \
                                      with a new --backlog that selects them.";

/// The state of one of the application's tables.
pub(crate) enum TableState {
    Forwarded(String),
    /// Something that may be intended.
    Notice(String),
    /// The rows could not be counted.
    Unknown(String),
    /// Events are not being delivered.
    Broken(String),
}

/// Returns the state of each table that is adopted or fits a preset, with the command that fixes it.
pub(crate) async fn diagnose(
    store: &dyn AdoptionStore,
) -> Result<Vec<(String, TableState, Option<CommandLine>)>, StoreError> {
    let adoptions = with_timeout(store.adoptions()).await?;
    let mut found = Vec::new();
    for adoption in &adoptions {
        let (state, command) = inspect(store, adoption).await;
        found.push((adoption.table.clone(), state, command));
    }
    // These are only suggestions, so a slow catalog must not fail the check.
    for table in with_timeout(store.candidate_tables()).await.unwrap_or_default() {
        let is_adopted = adoptions.iter().any(|adoption| adoption.table == table.name);
        if let Some(preset) = Preset::matching(&table).filter(|_| !is_adopted) {
            let command = CommandLine::new("adopt").operand(&table.name).option("preset", preset.name());
            let notice = "This table looks like an outbox or a job queue, but it is not adopted, so the relay ignores its rows.";
            found.push((
                table.name,
                TableState::Notice(notice.to_owned()),
                Some(command.flag("dry-run", true)),
            ));
        }
    }
    Ok(found)
}

/// Returns whether `outbox check` fails for the table. Running processes use this to find stalls.
pub fn is_broken<'a>(
    store: &'a dyn AdoptionStore,
    adoption: &'a Adoption,
) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>> {
    Box::pin(async { matches!(inspect(store, adoption).await, (TableState::Broken(_), _)) })
}

/// Returns the name, the problem and the fix of each table that a survey has found, unless it has been repaired since.
pub(crate) async fn confirm_broken(
    store: &dyn AdoptionStore,
    tables: &[Adoption],
) -> Vec<(String, String, CommandLine)> {
    let (mut broken, deadline) = (Vec::new(), Instant::now() + QUERY_TIMEOUT / 2);
    for adoption in tables {
        let (problem, command) = match timeout_at(deadline, inspect(store, adoption)).await {
            Ok((TableState::Broken(problem), command)) => (problem, command),
            Ok((TableState::Forwarded(_) | TableState::Notice(_), _)) => continue,
            Ok((TableState::Unknown(_), _)) | Err(_) => {
                ("A running process has found rows that are not forwarded.".to_owned(), None)
            }
        };
        broken.push((adoption.table.clone(), problem, command.unwrap_or_else(|| CommandLine::new("check"))));
    }
    broken
}

/// Describes why rows do not reach the outbox, with the command that fixes it. Returns `None` if the table has its
/// trigger and no pending rows.
fn interruption(adoption: &Adoption, pending_rows: u64) -> Option<(String, CommandLine)> {
    let command = CommandLine::new("adopt").operand(&adoption.table);
    if !adoption.has_table {
        return Some(("This adopted table was dropped or renamed.".to_owned(), command.flag("undo", true)));
    }
    let no_trigger = "The adoption's trigger is missing or disabled, so new rows are not delivered.";
    let problem = match (adoption.has_trigger, &adoption.pending) {
        (false, Some(_)) => no_trigger.to_owned(),
        (false, None) => format!("{no_trigger} {MISSED_ROWS}"),
        (true, _) if pending_rows == 0 => return None,
        (true, _) => format!(
            "This adopted table has {}. Only new rows are forwarded, so check whether something makes committed rows pending again.",
            counted(pending_rows, "pending row")
        ),
    };
    Some((problem, command.with_recorded(&adoption.options)))
}

async fn inspect(store: &dyn AdoptionStore, adoption: &Adoption) -> (TableState, Option<CommandLine>) {
    let Adoption { table, pending, .. } = adoption;
    if let Some((problem, command)) = interruption(adoption, 0) {
        return (TableState::Broken(problem), Some(command));
    }
    if let Some(expressions) = &adoption.expressions
        && let Err(StoreError::Unfit(error)) =
            with_timeout(store.count_rows(table, &format!("false and row({expressions}) is null"))).await
    {
        let problem = format!(
            "The mapping no longer fits the table, so inserts fail: {error}. Adopt it with a new mapping."
        );
        return (
            TableState::Broken(problem),
            Some(CommandLine::new("adopt").operand(table).flag("undo", true)),
        );
    }
    let count = match pending {
        Some(pending) => with_timeout(store.count_rows(table, pending)).await,
        None => Ok(0),
    };
    match count.map(|rows| interruption(adoption, rows)) {
        Ok(None) => {}
        Ok(Some((problem, command))) => return (TableState::Broken(problem), Some(command)),
        Err(error) => {
            let notice = format!("The trigger is in place, but pending rows could not be counted: {error}.");
            return outdated(adoption).unwrap_or((TableState::Unknown(notice), None));
        }
    }
    let statuses = with_timeout(inspect_statuses(store, adoption)).await.unwrap_or_else(|error| {
        (
            TableState::Unknown(format!(
                "The trigger is in place, but the rows could not be counted by status: {error}."
            )),
            None,
        )
    });
    match statuses {
        (TableState::Broken(_), _) => statuses,
        _ => outdated(adoption).unwrap_or(statuses),
    }
}

/// Reports a trigger without the current version marker, which `outbox adopt` of 0.1.1 may have left in the database.
fn outdated(adoption: &Adoption) -> Option<(TableState, Option<CommandLine>)> {
    let notice = "An earlier release created this table's trigger, which can miss a row that reuses an id or is changed \
                  before its commit. Adopt the table again to replace the trigger.";
    let command = CommandLine::new("adopt").operand(&adoption.table).with_recorded(&adoption.options);
    adoption.is_outdated.then(|| (TableState::Notice(notice.to_owned()), Some(command)))
}

/// Looks for rows that are neither pending, marked nor failed.
async fn inspect_statuses(
    store: &dyn AdoptionStore,
    adoption: &Adoption,
) -> Result<(TableState, Option<CommandLine>), StoreError> {
    let forwarding = format!("adopted; forwarding {}", forwarded_rows(adoption.pending.as_deref()));
    let (Some(mut options), Some(pending)) =
        (MappingOptions::from_recorded(&adoption.options), &adoption.pending)
    else {
        return Ok((TableState::Forwarded(forwarding), None));
    };
    let table = store.source_table(&adoption.table).await?;
    let census = Census::take(store, &table, &options.mapping(&table)).await?;
    let Some(ignored) = census.describe_ignored() else {
        return Ok((TableState::Forwarded(forwarding), None));
    };
    let problem = format!(
        "This adopted table has {ignored}, which the relay ignores. It forwards only rows with {pending}."
    );
    let waiting = census.ignored().filter(|count| count.meaning().is_undelivered());
    let waiting: Vec<&str> = waiting.filter_map(|count| count.status.as_deref()).collect();
    if !waiting.is_empty() {
        options.pending = Some(format!("({pending}) or {}", is_in(&identifier(&census.column), waiting)));
        return Ok((TableState::Broken(problem), Some(options.command().operand(&adoption.table))));
    }
    let has = |meaning| census.ignored().any(|count| count.meaning() == meaning);
    let state = if has(Meaning::Unknown) && !census.recognizes_rows() {
        TableState::Broken(format!(
            "{problem} To deliver these rows, adopt the table with another --pending."
        ))
    } else if has(Meaning::Unknown) || has(Meaning::Failed) {
        TableState::Notice(problem)
    } else {
        TableState::Forwarded(format!("{forwarding}; ignoring {ignored}"))
    };
    Ok((state, None))
}

/// Describes the rows that the trigger forwards.
pub fn forwarded_rows(pending: Option<&str>) -> String {
    pending
        .filter(|pending| *pending != "true")
        .map_or_else(|| "every new row".to_owned(), |pending| format!("new rows with {pending}"))
}
