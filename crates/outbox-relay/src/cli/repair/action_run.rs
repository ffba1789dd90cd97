//! Runs a bulk action from the command line: shows its progress, stops it on a signal, and prints its result.

use std::io::{self, IsTerminal};

use anyhow::anyhow;
use outbox_admin::access::unless_blocked;
use outbox_admin::actions::outcome::{can_undo, shortfall, summary, undone_action};
use outbox_admin::actions::runner::Runner;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::events_are;
use outbox_admin::queue_kinds::QueueKinds;
use outbox_admin::vocabulary::Vocabulary;
use outbox_store::{Action, ActionState, AdminStore, Store};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use crate::cli::shared::failure::{EXIT_RUNTIME, Failure};
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::signals;
use crate::config::ResolvedConfig;

/// On a terminal, an action with more events than this shows its progress.
const PROGRESS_THRESHOLD: u64 = 100;

/// The result of a command, as `--format json` prints it.
#[derive(Serialize)]
struct Summary<'a> {
    events: u64,
    action: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    actions: Option<Vec<i64>>,
    state: ActionState,
    total: Option<u64>,
    skipped: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_flight: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

/// Runs the action until it ends or a signal arrives.
pub(crate) async fn run(admin: &dyn AdminStore, runner: Runner) -> Result<Action, Failure> {
    Ok(run_until(admin, runner, &signals::shutdown()?).await?)
}

/// Runs the action until it ends or `stop` is cancelled.
pub(crate) async fn run_until(
    admin: &dyn AdminStore,
    runner: Runner,
    stop: &CancellationToken,
) -> anyhow::Result<Action> {
    let Action { total, interval, .. } = *runner.action();
    let is_shown = io::stderr().is_terminal() && (total > Some(PROGRESS_THRESHOLD) || interval.is_some());
    let progress = |done, total| {
        if is_shown {
            out::progress(done, total);
        }
    };
    let action = runner.run(admin, stop, &progress).await;
    if is_shown && !action.as_ref().is_ok_and(|action| action.state == ActionState::Done) {
        // End the progress line.
        out::note("");
    }
    action
}

/// The result of a command that has run one or more actions.
pub(crate) struct Report {
    /// The actions in the order in which they ran. There is at least one.
    pub(crate) actions: Vec<Action>,
    /// Whether the command can run several actions, so that its JSON lists them.
    pub(crate) lists_actions: bool,
    pub(crate) words: Vocabulary,
    /// The number of matching events that are in flight.
    pub(crate) in_flight: u64,
    /// Why the command has failed, apart from incomplete actions.
    pub(crate) problem: Option<String>,
}

impl Report {
    pub(crate) fn of(action: Action, words: Vocabulary) -> Self {
        Self { actions: vec![action], lists_actions: false, words, in_flight: 0, problem: None }
    }

    /// Prints the result. Fails if an action is incomplete, or if there is another problem.
    pub(crate) fn print(self, format: Format) -> Result<(), Failure> {
        let Self { actions, lists_actions, words, in_flight, problem } = self;
        let last = actions.last().expect("the command has run an action");
        let shortfalls = actions.iter().filter_map(|action| shortfall(action, words));
        let problems: Vec<String> = shortfalls.chain(problem).collect();
        let error = (!problems.is_empty()).then(|| problems.join("; "));
        if format == Format::Json {
            out::json(&Summary {
                events: actions.iter().map(|action| action.events).sum(),
                action: last.no,
                actions: lists_actions.then(|| actions.iter().map(|action| action.no).collect()),
                state: last.state,
                total: actions.iter().map(|action| action.total).sum(),
                skipped: actions.iter().map(|action| action.skipped).sum(),
                in_flight: (in_flight > 0).then_some(in_flight),
                error: error.as_deref(),
            })?;
            return if error.is_some() { Err(Failure::Reported { exit_code: EXIT_RUNTIME }) } else { Ok(()) };
        }
        actions.iter().try_for_each(|action| out::single_line(words.reword(&summary(action))))?;
        if in_flight > 0 {
            out::note(words.reword(&format!(
                "{} in flight and could not be changed. If any return to the queue, repeat the command to change them.",
                events_are(in_flight)
            )));
        }
        if can_undo(last)
            && undone_action(last).is_none()
            && last.state == ActionState::Done
            && last.events > 0
        {
            let undo = CommandLine::new("actions undo").operand(last.no);
            out::note(format_args!("To undo this, run `{undo}`."));
        }
        error.map_or(Ok(()), |error| Err(anyhow!(error).into()))
    }
}

/// Returns the words for the rows that an action has changed. JSON calls every row an event.
pub(crate) async fn words_for_action(
    settings: &ResolvedConfig,
    store: &dyn Store,
    action: &Action,
    format: Format,
) -> Vocabulary {
    if format == Format::Json {
        return Vocabulary::Event;
    }
    let words = unless_blocked(store, async {
        let (admin, kinds) = (store.admin(), QueueKinds::load(store, settings.configured()).await?);
        let ids: Vec<_> = admin.events_of(action.no).await?.into_iter().map(|(id, _)| id).collect();
        kinds.words_for_ids(admin, &ids, None).await
    });
    // The rows have already been changed, so the result must be printed in any case.
    words.await.unwrap_or(Vocabulary::Event)
}
