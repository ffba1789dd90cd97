//! Prepares a diagnosis for a page: the headline and its colour, the problems with their fixes, and the notes.

use minijinja::Value;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::counted;
use outbox_admin::status::view::View;
use outbox_admin::why::code::ReasonCode;
use outbox_admin::why::reason::{Reason, Remedy, Severity, merge_repeated};
use outbox_admin::why::verdict::{NOT_STALLED, Verdict};

use super::render::{Banner, context};
use outbox_admin::vocabulary::Vocabulary;

/// The verdict on some queues, and the reasons that concern them.
pub(crate) struct Diagnosis {
    pub(crate) verdict: Verdict,
    problems: Vec<Reason>,
    notes: Vec<Reason>,
}

impl Diagnosis {
    /// Returns the diagnosis of one queue, or of all queues if `only` is `None`.
    pub(crate) fn of(view: &View, reasons: &[Reason], only: Option<&str>) -> Self {
        let relevant = reasons.iter().filter(|reason| only.is_none_or(|queue| view.affects(reason, queue)));
        let (problems, notes): (Vec<_>, Vec<_>) = relevant.partition(|reason| reason.is_problem());
        let verdict = Verdict::of(view, reasons, only);
        Self { verdict, problems: merge_repeated(problems), notes: merge_repeated(notes) }
    }

    /// Returns whether the diagnosis, and not the page's own summary, must be the headline.
    pub(crate) fn is_headline(&self) -> bool {
        self.verdict != Verdict::Healthy
    }

    /// Returns the verdict as a banner. `summary` follows the headline if there is nothing to fix.
    pub(crate) fn banner(&self, words: Vocabulary, summary: String) -> Banner {
        let headline = self.verdict.headline();
        match self.verdict {
            Verdict::Healthy => Banner::new("ok", words.reword(&headline), summary),
            Verdict::Noted(_) => Banner::new("wait", headline, format!("{NOT_STALLED} {summary}")),
            Verdict::NoRelay(_) => {
                Banner::new("warn", headline, format!("Start a relay with: {}", CommandLine::new("run")))
            }
            Verdict::Problems { severity, .. } => {
                Banner::new(icon(severity), headline, "See below for causes and fixes.")
            }
        }
    }

    /// Returns the values for `diagnosis.html`. The first problem has no title if the headline already contains it.
    pub(crate) fn values(&self, view: &View) -> Value {
        let headline = self.verdict.headline();
        let problem = |(index, reason): (usize, &Reason)| {
            context! {
                icon => icon(reason.severity),
                has_title => index > 0 || !headline.contains(&reason.title),
                ..values(view, reason)
            }
        };
        context! {
            problems => self.problems.iter().enumerate().map(problem).collect::<Vec<_>>(),
            notes => self.notes.iter().map(|reason| values(view, reason)).collect::<Vec<_>>(),
        }
    }
}

/// Returns the name of a problem's icon, which is also the CSS class of its colour.
fn icon(severity: Severity) -> &'static str {
    match severity {
        Severity::Stopped => "bad",
        Severity::NeedsAttention | Severity::Notice => "warn",
    }
}

fn values(view: &View, reason: &Reason) -> Value {
    context! {
        title => reason.title,
        text => reason.text,
        queue => reason.queue,
        command => reason.command,
        has_dead_letters => matches!(reason.code, ReasonCode::Failed | ReasonCode::EndpointDeadLetters),
        has_endpoints => matches!(reason.code, ReasonCode::EndpointFailing | ReasonCode::EndpointDisabled | ReasonCode::EndpointOutage),
        has_backlog => reason.waiting > 0,
        button => reason.remedy.as_ref().map(|remedy| button(view, remedy)),
    }
}

fn button(view: &View, remedy: &Remedy) -> Value {
    match remedy {
        Remedy::Resume { queue } => context! {
            label => format!("Resume {queue}"),
            fields => [("what", "resume"), ("queue", queue.as_str())],
        },
        Remedy::Move { queue, to, events } => context! {
            label => format!("Move {} to {to}", counted(*events, view.noun(to))),
            fields => [("what", "move"), ("queue", queue.as_str()), ("to", to.as_str())],
        },
        Remedy::ResetLimit { queue } => context! {
            label => format!("Reset the limits of {queue}"),
            fields => [("what", "reset-limit"), ("queue", queue.as_str())],
        },
        Remedy::ResumeAction { action } => context! {
            label => format!("Resume action {action}"),
            fields => [("what", "resume-action".to_owned()), ("action", action.to_string())],
        },
        Remedy::Retry { id } => context! {
            label => "Retry",
            fields => [("what", "retry".to_owned()), ("id", id.to_string())],
        },
    }
}
