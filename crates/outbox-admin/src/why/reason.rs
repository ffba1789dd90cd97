//! The results of a diagnosis: problems with their fixes, and the explanation of a single event.

use outbox_store::QueueStats;
use serde::Serialize;

use super::code::ReasonCode;
use crate::command_line::CommandLine;
use crate::format::{events_waiting, sentence};

/// How serious a problem is, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Delivery has stopped.
    Stopped,
    /// Some events are held up, and an operator may have to act.
    #[serde(rename = "needs-you")]
    NeedsAttention,
    /// The problem does not itself hold up other events.
    #[serde(rename = "can-wait")]
    Notice,
}

/// A fix that the web console can offer as a button.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum Remedy {
    Resume { queue: String },
    Move { queue: String, to: String, events: u64 },
    Retry { id: uuid::Uuid },
    ResetLimit { queue: String },
    ResumeAction { action: i64 },
}

/// A diagnosed problem and its impact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reason {
    pub code: ReasonCode,
    pub severity: Severity,
    pub queue: Option<String>,
    /// A one-line summary.
    pub title: String,
    /// The cause, the impact and the recommended action.
    pub text: String,
    /// The number of events that the problem holds up.
    pub waiting: u64,
    /// A command that fixes the problem or shows more detail.
    pub command: Option<String>,
    /// The fix in structured form, if the web console can apply it.
    pub remedy: Option<Remedy>,
    /// The relay that the problem is about, if it affects that relay's queues rather than one queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay: Option<String>,
    /// The title and text of a cause that other queues can have too. See [`merge_repeated`].
    #[serde(skip)]
    pub(super) shared_cause: Option<(String, String)>,
}

impl Reason {
    pub(crate) fn new(code: ReasonCode, severity: Severity, title: String, text: String) -> Self {
        Self {
            code,
            severity,
            queue: None,
            title,
            text,
            waiting: 0,
            command: None,
            remedy: None,
            relay: None,
            shared_cause: None,
        }
    }

    pub(crate) fn of(self, queue: &QueueStats) -> Self {
        Self { queue: Some(queue.queue.clone()), waiting: queue.pending + queue.processing, ..self }
    }

    /// Sets the queue, and the number of its events that the problem holds up.
    pub(super) fn holding(self, queue: &str, waiting: u64) -> Self {
        Self { queue: Some(queue.to_owned()), waiting, ..self }
    }

    /// Returns whether `outbox check` fails. Dead letters are the only notice that needs an operator.
    pub fn is_problem(&self) -> bool {
        self.severity != Severity::Notice || self.code == ReasonCode::Failed
    }

    /// Returns whether the problem holds up a whole queue.
    pub fn stops_queue(&self) -> bool {
        self.severity == Severity::Stopped || self.code.stops_queue()
    }

    /// Joins the title and the text into one paragraph.
    pub fn paragraph(&self) -> String {
        format!("{} {}", sentence(&self.title), self.text)
    }

    pub(crate) fn command(self, command: &CommandLine) -> Self {
        Self { command: Some(command.to_string()), ..self }
    }

    pub(super) fn remedy(self, remedy: Remedy) -> Self {
        let command = match &remedy {
            Remedy::Resume { queue } => CommandLine::new("resume").operand(queue),
            Remedy::Move { queue, to, .. } => {
                CommandLine::new("move").option("queue", queue).option("to", to)
            }
            Remedy::Retry { id } => CommandLine::new("failed retry").option("id", id),
            Remedy::ResetLimit { queue } => CommandLine::new("limit").operand(queue).flag("reset", true),
            Remedy::ResumeAction { action } => CommandLine::new("actions resume").operand(action),
        };
        Self { remedy: Some(remedy), ..self.command(&command) }
    }
}

/// Combines the problems of several queues that have one cause, such as a dead relay, for people to read.
pub fn merge_repeated<'r>(reasons: impl IntoIterator<Item = &'r Reason>) -> Vec<Reason> {
    let mut groups: Vec<Vec<&Reason>> = Vec::new();
    for reason in reasons {
        let is_repeated =
            |first: &Reason| first.shared_cause.is_some() && first.shared_cause == reason.shared_cause;
        match groups.iter_mut().find(|group| is_repeated(group[0])) {
            Some(group) => group.push(reason),
            None => groups.push(vec![reason]),
        }
    }
    let merge = |group: Vec<&Reason>| {
        let Some((title, text)) = group[0].shared_cause.clone().filter(|_| group.len() > 1) else {
            return group[0].clone();
        };
        let queues: Vec<_> =
            group.iter().flat_map(|reason| &reason.queue).map(|queue| format!("{queue:?}")).collect();
        let waiting = group.iter().map(|reason| reason.waiting).sum();
        let text = format!("{text} {} in queues {}.", events_waiting(waiting), queues.join(", "));
        Reason { queue: None, title, text, waiting, ..group[0].clone() }
    };
    groups.into_iter().map(merge).collect()
}

/// A summary of an event's state, the reason for it, and a suggested command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Explanation {
    pub title: String,
    pub text: String,
    pub command: Option<String>,
}
