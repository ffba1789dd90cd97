//! The findings of `outbox check`, and the checks of queues and adopted tables.

use outbox_runtime::status::ScheduleState;
use outbox_store::{QueueStats, Store};
use serde::Serialize;

use crate::adoption::{self, TableState};
use crate::command_line::{CommandLine, context};
use crate::format::{counted, number};
use crate::status::view::View;
use crate::why::code::ReasonCode;
use crate::why::reason::{Reason, Severity};
use crate::why::schedule;
use crate::why::verdict::QueueState;

/// The result of one check.
#[derive(Debug, Serialize)]
pub struct Finding {
    /// The component that was checked.
    pub what: String,
    /// Whether the check passed.
    pub ok: bool,
    /// The result, including the fix if the check failed.
    pub detail: String,
    /// How serious the problem is, or `None` if there is nothing to report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// A command that fixes the problem or shows more detail.
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<String>,
}

impl Finding {
    pub fn passed(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { what: what.into(), ok: true, detail: detail.into(), severity: None, command: None }
    }

    pub fn note(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { severity: Some(Severity::Notice), ..Self::passed(what, detail) }
    }

    pub fn failed(what: impl Into<String>, detail: impl Into<String>) -> Self {
        let detail = context::add_to_message(&detail.into());
        Self { ok: false, severity: Some(Severity::Stopped), ..Self::passed(what, detail) }
    }

    fn of(reason: &Reason) -> Self {
        let what = match (&reason.queue, &reason.relay) {
            (Some(queue), _) => format!("queue {queue}"),
            (None, Some(relay)) => format!("relay {relay}"),
            (None, None) if reason.code == ReasonCode::UnfinishedAction => "actions".to_owned(),
            (None, None) if reason.code == ReasonCode::Misconfigured => "endpoints".to_owned(),
            (None, None) if reason.code == ReasonCode::SourceStalled => "source".to_owned(),
            (None, None) => "database".to_owned(),
        };
        let command =
            reason.command.clone().filter(|command| *command != CommandLine::new("check").to_string());
        Self {
            ok: !reason.is_problem(),
            severity: Some(reason.severity),
            ..Self::failed(what, reason.paragraph())
        }
        .suggesting(command)
    }

    fn suggesting(mut self, command: Option<String>) -> Self {
        self.detail.extend(command.iter().map(|command| format!(" Suggested command: `{command}`")));
        Self { command, ..self }
    }
}

/// Returns one finding per healthy queue, one per problem, and notes about schedules that cannot run.
pub fn queues(view: &View, reasons: &[Reason]) -> Vec<Finding> {
    let is_healthy =
        |stats: &&QueueStats| reasons.iter().all(|reason| reason.queue.as_ref() != Some(&stats.queue));
    let passed = view.queues.iter().filter(is_healthy).map(|stats| {
        let QueueStats { queue, pending, processing, blocked_keys, .. } = stats;
        let mut detail = format!(
            "{} waiting, {} in flight, {}",
            view.waiting_count(queue, *pending),
            number(*processing),
            counted(*blocked_keys, "blocked key")
        );
        if let Some(jobs) = view.jobs.get(queue) {
            detail += &format!(", {}", counted(jobs.workers.len() as u64, "worker"));
        }
        let what = format!("queue {queue}");
        match QueueState::of(view, reasons, stats) {
            QueueState::NoRelay if view.configured.queues.contains(queue) => {
                Finding::note(what, detail + ", no relay is running")
            }
            QueueState::Locked => Finding::note(what, detail + ", locked"),
            _ => Finding::passed(what, detail),
        }
    });
    // `application_tables` reports these, after a more thorough inspection.
    let problems = reasons.iter().filter(|reason| reason.code != ReasonCode::BrokenAdoption);
    let unpaused = view.survey.schedules.iter().filter(|one| one.state != ScheduleState::Paused);
    let warnings = unpaused.filter_map(|one| {
        schedule::unserved(view, one).map(|warning| Finding::note(format!("schedule {}", one.name), warning))
    });
    passed.chain(problems.map(Finding::of)).chain(warnings).collect()
}

/// Returns one finding for each table that is adopted or looks as if it should be.
pub async fn application_tables(store: &dyn Store) -> Vec<Finding> {
    let tables = match adoption::diagnose(store.adoptions()).await {
        Ok(tables) => tables,
        Err(error) => return vec![Finding::failed("adopted tables", error.to_string())],
    };
    let finding = |(table, state, command): (String, TableState, Option<CommandLine>)| {
        let what = format!("table {table}");
        let finding = match state {
            TableState::Forwarded(detail) => Finding::passed(what, detail),
            TableState::Notice(detail) | TableState::Unknown(detail) => Finding::note(what, detail),
            TableState::Broken(detail) => Finding::failed(what, detail),
        };
        finding.suggesting(command.as_ref().map(ToString::to_string))
    };
    tables.into_iter().map(finding).collect()
}
