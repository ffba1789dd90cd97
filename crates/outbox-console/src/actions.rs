//! Handles the buttons that change events and queues.

use std::time::Duration;

use axum::extract::Form;
use axum::http::StatusCode;
use axum::response::Response;
use outbox_admin::action_kind::ScheduleAction;
use outbox_admin::actions::bulk::{self, BulkOptions};
use outbox_admin::actions::runner::{Plan, Runner};
use outbox_admin::actions::{limits, queues, undo};
use outbox_admin::command_line::CommandLine;
use outbox_admin::status::view::View;
use outbox_store::limits::QueueLimits;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::confirm::{ChangeRequest, Params, bad_request, has_shown, params, question};
use super::fields::{invalid_value, url};
use super::render::{Banner, PageError, PageResult, context};
use super::request::ConsoleRequest;
use super::vocabulary::Vocabulary;
use super::{done, schedule};

/// How long a request waits for its action to be recorded. After that, the audit log is shown instead.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request waits for its action to finish. The page of a slower action shows its progress.
const RESULT_TIMEOUT: Duration = Duration::from_secs(1);

/// Verifies the CSRF token and performs the submitted action.
pub(super) async fn act(console: ConsoleRequest, Form(pairs): Form<Vec<(String, String)>>) -> PageResult {
    let params = params(pairs);
    if !console.settings.actions {
        let text = "Set console.actions = true to allow changes.";
        let banner = Banner::new("hand", "This console is read-only.", text);
        return Ok(console.message(StatusCode::FORBIDDEN, &CommandLine::new("why"), &banner));
    }
    if !params.get("page_token").is_some_and(|token| console.auth.is_csrf_token(token)) {
        let text = "Nothing was changed. Go back, reload the page and try again.";
        return Err(console.error_page(bad_request("This form has expired.", text)));
    }
    console.unlocked_view().await?;
    // The action has its own task, so it starts even if the client disconnects. An undo must not end after it has
    // aborted the original action.
    let own = console.clone();
    let done = tokio::spawn(async move { perform(&own, &params).await }).await;
    let done = done.unwrap_or_else(|error| Err(anyhow::Error::from(error).into()));
    console.invalidate_view().await;
    done.map_err(|error| console.error_page(error))
}

async fn perform(console: &ConsoleRequest, params: &Params) -> Result<Response, PageError> {
    match params.get("what").map(String::as_str) {
        Some(what @ ("pause" | "resume")) => set_paused(console, params, what == "pause").await,
        Some("limit") => set_limits(console, params, requested_limits(params)?).await,
        Some("reset-limit") => set_limits(console, params, QueueLimits::default()).await,
        Some(what @ ("undo" | "resume-action")) => undo_or_resume(console, params, what).await,
        Some("abort") => abort(console, action_number(params)?).await,
        what => match what.and_then(ScheduleAction::named) {
            Some(action) => schedule::act(console, action, params).await,
            None => change(console, params).await,
        },
    }
}

async fn set_paused(console: &ConsoleRequest, params: &Params, paused: bool) -> Result<Response, PageError> {
    let queue = params.get("queue").map(String::as_str).unwrap_or_default();
    queues::set_paused(&*console.store, &console.configured(), queue, paused, &console.operator()).await?;
    Ok(console.redirect(&url("/queue", &[("name", queue.to_owned())])))
}

/// Parses the form that overrides limits. An empty field leaves its limit unchanged.
fn requested_limits(params: &Params) -> Result<QueueLimits, PageError> {
    let field = |name: &str| params.get(name).map(|text| text.trim()).filter(|text| !text.is_empty());
    let rate =
        field("rate").map(|text| limits::parse_rate(text).map_err(|why| invalid_value("Rate", text, why)));
    let max = field("max_in_flight")
        .map(|text| limits::parse_max_in_flight(text).map_err(|why| invalid_value("Concurrency", text, why)));
    match (max.transpose()?, rate.transpose()?) {
        (None, None) => Err(bad_request("Enter a rate or a concurrency.", "Nothing was changed.")),
        (max, rate) => Ok(QueueLimits::new(max, rate)),
    }
}

async fn set_limits(
    console: &ConsoleRequest,
    params: &Params,
    requested: QueueLimits,
) -> Result<Response, PageError> {
    let queue = params.get("queue").map(String::as_str).unwrap_or_default();
    limits::set_override(&*console.store, &console.configured(), queue, requested, &console.operator())
        .await?;
    Ok(console.redirect(&url("/queue", &[("name", queue.to_owned())])))
}

fn action_number(params: &Params) -> Result<i64, PageError> {
    let no = params.get("action").and_then(|no| no.parse().ok());
    no.ok_or_else(|| bad_request("Action not found.", "Nothing was changed."))
}

/// Undoes or resumes an action. If that causes warnings, the operator has to confirm them first.
async fn undo_or_resume(
    console: &ConsoleRequest,
    params: &Params,
    what: &str,
) -> Result<Response, PageError> {
    let (admin, no) = (console.admin()?, action_number(params)?);
    // The safety checks must not rely on the cached snapshot.
    let view = View::of(&*console.store, console.configured()).await?;
    let action = bulk::find(admin, no).await?;
    let (verb, planned) = match what {
        "undo" => ("Undo", undo::plan(admin, &view, no, &console.operator()).await),
        _ => ("Resume", bulk::plan_resume(admin, &view, &action).await),
    };
    let (plan, warnings) = planned.inspect_err(log_failure)?;
    if has_shown(params, &warnings) {
        for warning in warnings {
            tracing::warn!(action = no, warning, "an action can change the delivery order or repeat a job");
        }
        return run_in_background(console, plan).await;
    }
    let command = CommandLine::new(&format!("actions {}", verb.to_lowercase())).operand(no);
    let fields =
        [("what", what.to_owned()), ("action", no.to_string()), ("warnings", warnings.len().to_string())];
    let button = format!("{verb} action {no}");
    let mut banner = Banner::new("warn", format!("{button}?"), "Read the warnings before you confirm.");
    let words = Vocabulary::of_all(&view);
    banner.lines.extend(warnings.iter().map(|warning| words.reword_warning(warning)));
    if what == "undo" && action.can_resume {
        banner
            .lines
            .push(format!("Action {no} was unfinished and has been aborted. Going back does not resume it."));
    }
    let values = context! { fields, button, command, back => done::path(no) };
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    Ok(console.page("confirm.html", "", &command, &banner, failed, values))
}

/// Aborts an action. If it has already ended, its page shows how.
async fn abort(console: &ConsoleRequest, no: i64) -> Result<Response, PageError> {
    if bulk::abort(console.admin()?, no).await? {
        tracing::info!(action = no, user = console.operator(), "action aborted in the web console");
    }
    Ok(console.redirect(&done::path(no)))
}

async fn change(console: &ConsoleRequest, params: &Params) -> Result<Response, PageError> {
    let request = ChangeRequest::of(params)?;
    let flags = request.command().recorded();
    let command = format!("{} {flags}", request.change.name());
    // Submitting a form twice must not start a second action, which would replay the events again.
    if let Some(action) = bulk::unfinished(console.admin()?, &command).await? {
        return Ok(console.redirect(&done::path(action.no)));
    }
    let selection = request.select(console).await?;
    let shortfall = request.confirmed_shortfall(selection.ids.len());
    let Some(skipped) = shortfall.filter(|_| has_shown(params, &selection.warnings)) else {
        return question(console, &request, &selection).await;
    };
    let options =
        BulkOptions { who: &console.operator(), filter: &flags, command: &command, rate: request.rate };
    run_in_background(console, bulk::plan(&request.change, selection.ids, skipped, &options)).await
}

/// Starts an action and redirects to its page. The action continues after the response is sent.
async fn run_in_background(console: &ConsoleRequest, plan: Plan) -> Result<Response, PageError> {
    let (own, is_resumed) = (console.clone(), matches!(plan, Plan::Resume(_)));
    let started = tokio::spawn(async move {
        let runner = Runner::start(own.admin()?, plan).await.inspect_err(log_failure)?;
        let no = runner.action().no;
        if is_resumed {
            tracing::info!(action = no, user = own.operator(), "action resumed in the web console");
        }
        let run = async move {
            runner.run(own.admin()?, &CancellationToken::new(), &|_, _| {}).await.inspect_err(log_failure)
        };
        anyhow::Ok((no, tokio::spawn(run)))
    });
    let Ok(started) = timeout(START_TIMEOUT, started).await else { return Ok(console.redirect("/audit")) };
    let (no, run) = started.map_err(anyhow::Error::from)??;
    // The action's page reports the result, including an error.
    let _ = timeout(RESULT_TIMEOUT, run).await;
    Ok(console.redirect(&done::path(no)))
}

fn log_failure(error: &anyhow::Error) {
    tracing::warn!(error = %format!("{error:#}"), "web console action failed");
}
