//! Answers each kind of form with a question or with its action, and has the actions on queues, schedules and earlier actions.

use outbox_admin::action_kind::ScheduleAction;
use outbox_admin::actions::bulk::{self, Checks};
use outbox_admin::actions::outcome::undone_action;
use outbox_admin::actions::record;
use outbox_admin::actions::undo::Undo;
use outbox_admin::actions::{limits, queues, schedules};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{sentence, timestamp};
use outbox_admin::status::view::View;
use outbox_store::Action;
use outbox_store::limits::QueueLimits;

use super::background::run_in_background;
use super::question::{Outcome, Params, Question, is_accepted, with_checks};
use super::{change, endpoint_repair};
use crate::pages::audit::{self, Entry};
use crate::pages::fields::url;
use crate::pages::queue;
use crate::request::ConsoleRequest;
use crate::views::render::{InvalidValue, PageError, bad_request, context};

/// Changes nothing unless the form `is_sent`. Even then, it asks again if the operator has yet to see something.
pub(crate) async fn answer(
    console: &ConsoleRequest,
    params: &Params,
    is_sent: bool,
) -> Result<Outcome, PageError> {
    match params.get("what") {
        "pause" | "resume" => set_paused(console, params, is_sent).await,
        "limit" | "reset-limit" => set_limits(console, params, is_sent).await,
        "undo" => undo(console, params, is_sent).await,
        "resume-action" => resume(console, params, is_sent).await,
        "abort" => abort(console, params, is_sent).await,
        "retry-all" => endpoint_repair::retry(console, params, is_sent).await,
        "backfill" => endpoint_repair::backfill(console, params, is_sent).await,
        what => match ScheduleAction::named(what) {
            Some(action) => change_schedule(console, action, params, is_sent).await,
            None => change::answer(console, params, is_sent).await,
        },
    }
}

/// Returns the hidden inputs that repeat a form whose field `subject` names what it changes.
fn repeat(params: &Params, subject: &'static str) -> Vec<(&'static str, String)> {
    ["what", subject].map(|name| (name, params.get(name).to_owned())).into()
}

async fn set_paused(console: &ConsoleRequest, params: &Params, is_sent: bool) -> Result<Outcome, PageError> {
    let (what, name) = (params.get("what"), params.get("queue"));
    let (paused, page) = (what == "pause", queue::path(name));
    if is_sent {
        queues::set_paused(&*console.store, &console.configured(), name, paused, &console.operator()).await?;
        return Ok(Outcome::Done(page));
    }
    let (verb, text) = match paused {
        true => ("Pause", "Its work will wait until you resume the queue."),
        false => ("Resume", "Relays and workers will claim its work again."),
    };
    let question = Question::new(format!("{verb} {name}"), text, CommandLine::new(what).operand(name), page);
    Ok(Question { hidden: repeat(params, "queue"), ..question }.into())
}

/// Parses the form that overrides limits. An empty field leaves its limit unchanged.
fn requested_limits(params: &Params) -> Result<QueueLimits, InvalidValue> {
    let field = |name: &str| Some(params.get(name).trim()).filter(|text| !text.is_empty());
    let rate = field("rate")
        .map(|text| limits::parse_rate(text).map_err(|why| InvalidValue::new("Rate", text, why)));
    let max = field("max_in_flight").map(|text| {
        limits::parse_max_in_flight(text).map_err(|why| InvalidValue::new("Concurrency", text, why))
    });
    match (max.transpose()?, rate.transpose()?) {
        (None, None) => Err(InvalidValue::new("Rate", "", "enter a rate or a concurrency")),
        (max, rate) => Ok(QueueLimits::new(max, rate)),
    }
}

async fn set_limits(console: &ConsoleRequest, params: &Params, is_sent: bool) -> Result<Outcome, PageError> {
    let (name, is_reset) = (params.get("queue"), params.get("what") == "reset-limit");
    let (requested, page) =
        (if is_reset { Ok(QueueLimits::default()) } else { requested_limits(params) }, queue::path(name));
    if is_sent && let Ok(requested) = requested {
        limits::set_override(&*console.store, &console.configured(), name, requested, &console.operator())
            .await?;
        return Ok(Outcome::Done(page));
    }
    let (command, hidden) = (CommandLine::new("limit").operand(name), repeat(params, "queue"));
    if is_reset {
        let (button, text) =
            (format!("Reset the limits of {name}"), "The configured limits will apply again.");
        return Ok(
            Question { hidden, ..Question::new(button, text, command.flag("reset", true), page) }.into()
        );
    }
    let (button, text) =
        (format!("Override the limits of {name}"), "An empty field leaves its limit unchanged.");
    let inputs = context! { limits => context! { rate => params.get("rate"), max_in_flight => params.get("max_in_flight") } };
    let question = Question::new(button, text, command.option("rate", "RATE"), page);
    Ok(Question { hidden, inputs, invalid: requested.err(), ..question }.into())
}

async fn change_schedule(
    console: &ConsoleRequest,
    action: ScheduleAction,
    params: &Params,
    is_sent: bool,
) -> Result<Outcome, PageError> {
    let (store, who, name) = (&*console.store, console.operator(), params.get("schedule"));
    let page = url("/schedule", &[("name", name.to_owned())]);
    let (button, text) = match action {
        ScheduleAction::Run if is_sent => {
            return Ok(Outcome::Done(audit::path(schedules::run_now(store, name, &who).await?.1)));
        }
        _ if is_sent => {
            schedules::set_paused(store, name, action == ScheduleAction::Pause, &who).await?;
            return Ok(Outcome::Done(page));
        }
        ScheduleAction::Run => {
            (format!("Run {name} now"), "One extra run will be enqueued. The schedule's ticks do not change.")
        }
        ScheduleAction::Pause => (format!("Pause {name}"), "The schedule will not fire until you resume it."),
        ScheduleAction::Resume => {
            (format!("Resume {name}"), "The schedule will fire again from its next tick.")
        }
    };
    Ok(Question {
        hidden: repeat(params, "schedule"),
        ..Question::new(button, text, action.command(name), page)
    }
    .into())
}

fn action_number(params: &Params) -> Result<i64, PageError> {
    params.get("action").parse().map_err(|_| bad_request("Action not found.", "Nothing was changed."))
}

async fn undo(console: &ConsoleRequest, params: &Params, is_sent: bool) -> Result<Outcome, PageError> {
    // The safety checks must not rely on the cached snapshot.
    let (admin, view) = (console.store.admin(), View::of(&*console.store, console.configured()).await?);
    let mut undo = Undo::check(admin, &view, action_number(params)?).await?;
    if is_sent && is_accepted(params, &mut undo.checks) {
        return run_in_background(console, undo.plan(admin, &console.operator()).await?).await;
    }
    let mut question = about_action(console, params, "Undo", &undo.action, &undo.checks).await?;
    if undo.action.can_resume {
        question.banner.lines.insert(1, "It is unfinished, and will be aborted.".to_owned());
    }
    Ok(question.into())
}

async fn resume(console: &ConsoleRequest, params: &Params, is_sent: bool) -> Result<Outcome, PageError> {
    let (admin, view) = (console.store.admin(), View::of(&*console.store, console.configured()).await?);
    let action = record::find(admin, action_number(params)?).await?;
    let mut checks = bulk::check_resume(admin, &view, &action).await?;
    if is_sent && is_accepted(params, &mut checks) {
        return run_in_background(console, bulk::plan_resume(action.no, checks)).await;
    }
    Ok(about_action(console, params, "Resume", &action, &checks).await?.into())
}

/// Aborts an action. If it has already ended, its page shows how.
async fn abort(console: &ConsoleRequest, params: &Params, is_sent: bool) -> Result<Outcome, PageError> {
    let (admin, no, view) = (console.store.admin(), action_number(params)?, console.view().await?);
    let action = record::find(admin, no).await?;
    let mut checks = bulk::check_abort(admin, &view, &action).await?;
    if !is_sent || !is_accepted(params, &mut checks) {
        let mut question = about_action(console, params, "Abort", &action, &checks).await?;
        question
            .banner
            .lines
            .push("Its changes so far will stay, and it cannot be resumed afterwards.".to_owned());
        return Ok(question.into());
    }
    if bulk::abort(admin, no).await? {
        tracing::info!(action = no, user = console.operator(), "action aborted in the web console");
    }
    Ok(Outcome::Done(audit::path(no)))
}

/// Returns a question that names an earlier action, because the rows of the audit log can shift under the pointer.
async fn about_action(
    console: &ConsoleRequest,
    params: &Params,
    verb: &str,
    action: &Action,
    checks: &Checks,
) -> Result<Question, PageError> {
    let (no, view) = (action.no, console.view().await?);
    let Entry { title, words, command: past, .. } =
        audit::entries(console, &view, std::slice::from_ref(action)).await?.remove(0);
    let past = past
        .filter(|_| undone_action(action).is_none())
        .map(|command| format!(" Its command was `{command}`."));
    let text = format!("{} Started by {} at {}.", sentence(&title), action.who, timestamp(action.at));
    let command = CommandLine::new(&format!("actions {}", verb.to_lowercase())).operand(no);
    let question = Question::new(
        format!("{verb} action {no}"),
        &(text + &past.unwrap_or_default()),
        command,
        audit::path(no),
    );
    let mut question = Question { hidden: repeat(params, "action"), ..question };
    question.banner.lines.extend(checks.warnings.iter().map(|warning| words.reword_warning(warning)));
    Ok(with_checks(question, params, checks))
}
