//! Implements the commands that change events: retry, discard, restore, cancel, move and replay.

use std::io::{self, BufRead, IsTerminal};

use anyhow::anyhow;
use outbox_admin::access::unless_locked;
use outbox_admin::actions::bulk::{self, BulkOptions, Selection};
use outbox_admin::actions::matching;
use outbox_admin::actions::matching::Criteria;
use outbox_admin::actions::outcome::{missing_ids, proposed_change, summary};
use outbox_admin::actions::record;
use outbox_admin::actions::runner::Runner;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{counted, counted_are, number, timestamp};
use outbox_admin::input::status::Status;
use outbox_admin::queue_kinds::QueueKinds;
use outbox_admin::status::view::View;
use outbox_admin::vocabulary::Vocabulary;
use outbox_store::{Action, ActionState, AdminStore, Change, EventFilter, EventState, Phase, Store};
use serde_json::json;
use uuid::Uuid;

use super::action_run::{Report, run_until};
use super::change_args::{ChangeArgs, MoveArgs, UnfinishedArgs};
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::selection::FilterArgs;
use crate::cli::shared::{announce, database, signals};
use crate::config::ResolvedConfig;

/// On a terminal, changing more events than this requires confirmation.
const CONFIRMATION_THRESHOLD: u64 = 100;

/// Runs a command that applies one change.
pub(crate) async fn change(
    settings: &ResolvedConfig,
    kind: Change,
    args: &ChangeArgs,
    rate: Option<f64>,
) -> Result<(), Failure> {
    apply(settings, &[kind], args, Options { rate, ..Options::default() }).await
}

/// Runs a command that applies one change to unfinished events.
pub(crate) async fn change_unfinished(
    settings: &ResolvedConfig,
    kind: Change,
    args: &UnfinishedArgs,
) -> Result<(), Failure> {
    apply(settings, &[kind], &args.change, Options { phase: args.phase(), ..Options::default() }).await
}

/// Runs `outbox move`.
pub(crate) async fn move_events(settings: &ResolvedConfig, args: &MoveArgs) -> Result<(), Failure> {
    let MoveArgs { unfinished, to, order } = args;
    let options = Options {
        phase: unfinished.phase(),
        allows_reordering: order.allow_reordering,
        ..Options::default()
    };
    apply(settings, &[Change::Move { to: to.clone() }], &unfinished.change, options).await
}

/// Runs `outbox retry`.
pub(crate) async fn retry(settings: &ResolvedConfig, args: &UnfinishedArgs) -> Result<(), Failure> {
    let kinds: &[Change] = match args.status {
        // Dead letters go first. Otherwise a later event with the same key could leave its backoff and overtake them.
        None => &[Change::Retry, Change::RetryNow],
        Some(Status::Phase(_)) => &[Change::RetryNow],
        Some(Status::State(_) | Status::Cancelled) => &[Change::Retry],
    };
    let options = Options { phase: args.phase(), lists_actions: true, ..Options::default() };
    apply(settings, kinds, &args.change, options).await
}

/// The options that only some of the commands have.
#[derive(Clone, Copy, Default)]
struct Options {
    phase: Option<Phase>,
    rate: Option<f64>,
    allows_reordering: bool,
    /// See [`Report::lists_actions`].
    lists_actions: bool,
}

/// Selects the events of all changes, asks for confirmation if necessary, runs an action for each change, and prints the
/// result. The first action that does not finish ends the command.
async fn apply(
    settings: &ResolvedConfig,
    kinds: &[Change],
    args: &ChangeArgs,
    options: Options,
) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::database(settings);
    let (admin, events) = (store.admin(), args.filters());
    let mut filter = events.filter(Vec::new());
    filter.phase = options.phase;
    let request = Request { settings, store: &*store, admin, args, events, filter, options };
    let (mut steps, words) = unless_locked(admin, request.select(kinds)).await?;
    let (count, proposal) = (steps.iter().map(Step::count).sum(), proposal(&steps, words));
    if args.dry_run {
        store.close().await;
        return print_dry_run(args.format, &proposal, count);
    }
    let is_new = steps.iter().all(|step| step.unfinished.is_none());
    confirm(args, &proposal, steps.iter().filter(|step| step.unfinished.is_none()).map(Step::count).sum())?;
    // A command without matches is still recorded, but only once.
    match count {
        0 if is_new => steps.truncate(1),
        _ => steps.retain(|step| step.count() > 0 || step.unfinished.is_some()),
    }

    let problem = missing_ids(kinds, &request.filter, count, words).filter(|_| is_new);
    let mut report =
        Report { actions: Vec::new(), lists_actions: options.lists_actions, words, in_flight: 0, problem };
    request.run(steps, &mut report).await?;
    match (kinds, &report.actions[..]) {
        ([kind], _) if is_new => {
            report.in_flight = matching::in_flight(admin, kind, &request.filter, request.group()).await?;
            if report.in_flight > 0 && args.format == Format::Table {
                note_running_jobs(&*store, kind, &request.filter).await?;
            }
        }
        ([kind], [resumed]) if resumed.state == ActionState::Done => {
            request.note_new_matches(kind, words).await?;
        }
        _ => {}
    }
    store.close().await;
    report.print(args.format)
}

/// One of a command's changes, which becomes one action.
struct Step<'a> {
    kind: &'a Change,
    selection: Selection,
    /// The unfinished action of an identical command, which is resumed instead of starting a new one.
    unfinished: Option<Action>,
}

impl Step<'_> {
    fn count(&self) -> u64 {
        match &self.unfinished {
            Some(action) => action.total.unwrap_or_default() - action.events - action.skipped,
            None => self.selection.ids.len() as u64,
        }
    }
}

/// Describes what the command is about to do, such as `Cancel 50 jobs`.
fn proposal(steps: &[Step<'_>], words: Vocabulary) -> String {
    match steps {
        [failed, in_backoff] => {
            format!(
                "Retry {} and {} in backoff",
                counted(failed.count(), "dead letter"),
                words.count(in_backoff.count())
            )
        }
        _ => {
            steps.iter().map(|step| words.reword(&proposed_change(step.kind.kind(), step.count()))).collect()
        }
    }
}

/// A command line that changes events, and the database that it changes.
struct Request<'a> {
    settings: &'a ResolvedConfig,
    store: &'a dyn Store,
    admin: &'a dyn AdminStore,
    args: &'a ChangeArgs,
    events: FilterArgs,
    filter: EventFilter,
    options: Options,
}

impl Request<'_> {
    fn group(&self) -> Option<&str> {
        self.events.group.as_deref()
    }

    /// Adds `--all` if there is no filter. That includes `outbox retry --status failed`, whose status selects the change.
    fn with_all(&self, command: CommandLine) -> CommandLine {
        command.flag("all", self.filter == EventFilter::default() && self.group().is_none())
    }

    /// Returns the text by which a repetition of this command finds its unfinished action.
    fn identity(&self, kind: &Change) -> String {
        let options = self.events.as_typed(self.with_all(CommandLine::for_change(kind.kind())));
        let options = options.options("status", self.filter.phase.map(Phase::name)).options("to", kind.to());
        format!("{} {}", kind.name(), options.recorded())
    }

    /// Finds the events of each change, and prints what the operator must know before they are changed. Nothing is changed
    /// in between, so a retried dead letter that fails again at once keeps its new backoff.
    async fn select<'k>(&self, kinds: &'k [Change]) -> anyhow::Result<(Vec<Step<'k>>, Vocabulary)> {
        let mut steps = Vec::new();
        for kind in kinds {
            let unfinished = record::unfinished(self.admin, &self.identity(kind)).await?;
            steps.push(Step { kind, selection: Selection::default(), unfinished });
        }
        if steps.iter().any(|step| step.unfinished.is_none()) {
            announce::change(&self.events)?;
        }
        let configured = self.settings.configured();
        let criteria = Criteria {
            filter: self.filter.clone(),
            group: self.events.group.clone(),
            is_until_implied: false,
        };
        let (mut endpoint_warning, mut warnings) = (None, Vec::new());
        for Step { kind, selection, unfinished } in &mut steps {
            if let Some(action) = unfinished {
                let remaining = self.admin.action_store().remaining_events(action.no).await?;
                selection.ids = remaining.into_iter().map(|(id, _)| id).collect();
                let view = View::of(self.store, configured.clone()).await?;
                selection.checks = bulk::check_resume(self.admin, &view, action).await?;
            } else {
                *selection = bulk::select(self.store, &configured, kind, &criteria).await?;
            }
            selection.checks.decide_order(self.options.allows_reordering)?;
            endpoint_warning = endpoint_warning.or(selection.endpoint_warning.take());
            warnings.append(&mut selection.checks.warnings);
        }
        let ids: Vec<Uuid> = steps.iter().flat_map(|step| &step.selection.ids).copied().collect();
        let words = self.words(if ids.is_empty() { &self.filter.ids } else { &ids }).await?;
        endpoint_warning.into_iter().for_each(out::warning);
        warnings.iter().for_each(|warning| out::note(words.reword_warning(warning)));
        for action in steps.iter().flat_map(|step| &step.unfinished) {
            out::note(format_args!(
                "This command resumes action {}, with the {}s that it selected at {}. To start over instead, first run `{}`.",
                action.no,
                words.noun(),
                timestamp(action.at),
                CommandLine::new("actions abort").operand(action.no)
            ));
        }
        if let [kind] = kinds
            && ids.is_empty()
        {
            self.suggest_retry(kind, words).await?;
        }
        Ok((steps, words))
    }

    /// Returns the words for these rows. JSON calls every row an event.
    async fn words(&self, ids: &[Uuid]) -> anyhow::Result<Vocabulary> {
        if self.args.format == Format::Json {
            return Ok(Vocabulary::Event);
        }
        let kinds = QueueKinds::load(self.store, self.settings.configured()).await?;
        Ok(kinds.words_for_ids(self.admin, ids, self.filter.queue.as_deref()).await?)
    }

    /// Points to `outbox retry` if a retry of only dead letters, or of only backoffs, has missed the other kind.
    async fn suggest_retry(&self, kind: &Change, words: Vocabulary) -> anyhow::Result<()> {
        let (other, state) = match kind {
            _ if self.filter.phase.is_some() || self.args.format == Format::Json => return Ok(()),
            Change::Retry => (Change::RetryNow, "in backoff"),
            Change::RetryNow => (Change::Retry, "on the failed list"),
            _ => return Ok(()),
        };
        let count =
            matching::matching_ids(self.admin, &other, &self.filter, self.group()).await?.len() as u64;
        if count > 0 {
            let command = self.with_all(CommandLine::new("retry")).filter(&self.filter, self.group());
            out::note(format_args!(
                "{} {state} instead. To retry now, run `{command}`.",
                counted_are(count, words.noun())
            ));
        }
        Ok(())
    }

    /// Runs the steps in order, and adds their actions to `report`.
    async fn run(&self, steps: Vec<Step<'_>>, report: &mut Report) -> Result<(), Failure> {
        // One token serves all steps, so that a signal between two of them is not lost.
        let (mut steps, mut token) = (steps.into_iter(), None);
        for step in steps.by_ref() {
            let name_done_step = |error: anyhow::Error| match report.actions.last() {
                Some(done) => error.context(format!(
                    "only the first step is done (action {}: {})",
                    done.no,
                    report.words.reword(&summary(done))
                )),
                None => error,
            };
            let runner = self.start(step).await.map_err(name_done_step)?;
            let stop = token.take().map_or_else(signals::shutdown, Ok)?;
            let action = run_until(self.admin, runner, token.insert(stop)).await.map_err(name_done_step)?;
            let is_done = action.state == ActionState::Done;
            report.actions.push(action);
            if !is_done {
                break;
            }
        }
        if let Some(skipped) = steps.next() {
            let waiting = counted_are(skipped.count(), report.words.noun());
            report.problem =
                Some(format!("{waiting} still in backoff: run this command again to finish both steps"));
        }
        Ok(())
    }

    /// Records the step's action, or takes over its unfinished one.
    async fn start(&self, Step { kind, selection, unfinished }: Step<'_>) -> anyhow::Result<Runner> {
        if let Some(action) = unfinished {
            let runner = Runner::start(self.admin, bulk::plan_resume(action.no, selection.checks)).await?;
            return Ok(runner.with_interval(bulk::interval(self.options.rate)));
        }
        let command = self.with_all(CommandLine::for_change(kind.kind())).filter(&self.filter, self.group());
        let (filter, command) = (&command.options("to", kind.to()).recorded(), &self.identity(kind));
        let options = BulkOptions { who: &bulk::operator_name(), filter, command, rate: self.options.rate };
        Runner::start(self.admin, bulk::plan(kind, selection, 0, &options)).await
    }

    /// Events that a resumed cancel or discard has processed no longer match the filter, so any that do are new.
    async fn note_new_matches(&self, kind: &Change, words: Vocabulary) -> Result<(), Failure> {
        if !kind.is_cancel() && *kind != Change::Discard {
            return Ok(());
        }
        let mut filter = self.filter.clone();
        filter.states = vec![EventState::Waiting, EventState::Failed];
        let new = matching::matching_ids(self.admin, kind, &filter, self.group()).await?.len() as u64;
        if new > 0 {
            let new = words.count(new);
            out::note(format_args!(
                "The filter now also matches {new}. To change those too, run the command again."
            ));
        }
        Ok(())
    }
}

/// Explains how a cancel treats running jobs, after it has left events in flight.
async fn note_running_jobs(store: &dyn Store, kind: &Change, filter: &EventFilter) -> Result<(), Failure> {
    let queues = store.jobs().job_queues().await?;
    let has_jobs = queues.iter().any(|queue| filter.queue.as_ref().is_none_or(|name| *name == queue.name));
    match kind {
        Change::Cancel if has_jobs => out::note("To cancel running jobs too, add --running."),
        Change::CancelRunning => out::note(
            "--running cannot cancel an event that is being sent to a sink, or a job that an open transaction has locked or acked.",
        ),
        _ => {}
    }
    Ok(())
}

pub(crate) fn print_dry_run(format: Format, proposal: &str, events: u64) -> Result<(), Failure> {
    match format {
        Format::Json => out::json(&json!({ "events": events })),
        Format::Table => out::line(format_args!("Would {}", proposal.to_lowercase())),
    }
}

/// Fails if the change needs a confirmation, and the operator does not give it.
pub(crate) fn confirm(args: &ChangeArgs, proposal: &str, count: u64) -> Result<(), Failure> {
    if args.yes
        || count <= CONFIRMATION_THRESHOLD
        || !io::stdin().is_terminal()
        || !io::stderr().is_terminal()
    {
        return Ok(());
    }
    out::ask(format_args!("{proposal}? [y/N] "));
    let mut result = String::new();
    io::stdin().lock().read_line(&mut result).map_err(anyhow::Error::from)?;
    match result.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(anyhow!("aborted: nothing was changed").into()),
    }
}

/// Prints a note that a list was truncated. `all` is the total, if it is known.
pub(crate) fn note_truncated(shown: usize, all: Option<u64>) {
    match all {
        Some(all) => {
            out::note(format_args!(
                "Showing {} of {}. Raise --limit to see more.",
                number(shown as u64),
                number(all)
            ));
        }
        None => out::note(format_args!(
            "Showing the latest {}, but there may be more. Raise --limit, or filter with --since or --queue.",
            number(shown as u64)
        )),
    }
}
