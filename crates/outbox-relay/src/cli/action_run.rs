//! Runs a bulk action from the command line: shows its progress, stops it on a signal, and prints its result.

use std::io::{self, IsTerminal};

use anyhow::anyhow;
use outbox_admin::actions::outcome::{can_undo, shortfall, summary, undone_action};
use outbox_admin::actions::runner::Runner;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::events_are;
use outbox_store::{Action, ActionState, AdminStore};
use serde::Serialize;

use super::failure::Failure;
use super::out::{self, Format};
use super::signals;

/// On a terminal, an action with more events than this shows its progress.
const PROGRESS_THRESHOLD: u64 = 100;

/// The result of an action, as `--format json` prints it.
#[derive(Serialize)]
struct Summary<'a> {
    events: u64,
    action: i64,
    state: ActionState,
    total: Option<u64>,
    skipped: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_flight: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

/// Runs the action until it ends or a signal arrives.
pub(super) async fn run(admin: &dyn AdminStore, runner: Runner) -> Result<Action, Failure> {
    let Action { total, interval, .. } = *runner.action();
    let is_shown = io::stderr().is_terminal() && (total > Some(PROGRESS_THRESHOLD) || interval.is_some());
    let progress = |done, total| {
        if is_shown {
            out::progress(done, total);
        }
    };
    let action = runner.run(admin, &signals::shutdown()?, &progress).await;
    if is_shown && !action.as_ref().is_ok_and(|action| action.state == ActionState::Done) {
        // End the progress line.
        out::note("");
    }
    Ok(action?)
}

/// Prints the result of an action. Fails if the action is incomplete, or if there is another `problem`. `in_flight` is the
/// number of matching events that are in flight.
pub(super) fn report(
    format: Format,
    action: &Action,
    in_flight: u64,
    problem: Option<String>,
) -> Result<(), Failure> {
    let problems: Vec<String> = shortfall(action).into_iter().chain(problem).collect();
    let error = (!problems.is_empty()).then(|| problems.join("; "));
    if format == Format::Json {
        let Action { events, no, state, total, skipped, .. } = *action;
        let in_flight = (in_flight > 0).then_some(in_flight);
        out::json(&Summary {
            events,
            action: no,
            state,
            total,
            skipped,
            in_flight,
            error: error.as_deref(),
        })?;
        return if error.is_some() { Err(Failure::Reported) } else { Ok(()) };
    }
    out::single_line(summary(action))?;
    if in_flight > 0 {
        out::note(format_args!(
            "{} in flight and could not be changed. If any return to the queue, repeat the command to change them.",
            events_are(in_flight)
        ));
    }
    if can_undo(action)
        && undone_action(action).is_none()
        && action.state == ActionState::Done
        && action.events > 0
    {
        out::note(format_args!(
            "To undo this, run `{}`.",
            CommandLine::new("actions undo").operand(action.no)
        ));
    }
    error.map_or(Ok(()), |error| Err(anyhow!(error).into()))
}
