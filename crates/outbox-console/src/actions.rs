//! Handles the buttons that change events and queues.

use std::time::Duration;

use axum::extract::Form;
use axum::http::StatusCode;
use axum::response::Response;
use outbox_admin::action_kind::ScheduleAction;
use outbox_admin::actions::bulk::{self, BulkOptions};
use outbox_admin::actions::runner::Runner;
use outbox_admin::actions::{queues, undo};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{capitalized, sentence};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::confirm::{ChangeRequest, Params, bad_request, params, question};
use super::render::{Banner, PageError, PageResult};
use super::request::ConsoleRequest;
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
    let done = perform(&console, &params).await;
    console.invalidate_view().await;
    done.map_err(|error| console.error_page(error))
}

async fn perform(console: &ConsoleRequest, params: &Params) -> Result<Response, PageError> {
    match params.get("what").map(String::as_str) {
        Some(what @ ("pause" | "resume")) => set_paused(console, params, what == "pause").await,
        Some("undo") => undo(console, action_number(params)?).await,
        Some("resume-action") => resume(console, action_number(params)?).await,
        Some("abort") => abort(console, action_number(params)?).await,
        what => match what.and_then(ScheduleAction::named) {
            Some(action) => schedule::act(console, action, params).await,
            None => change(console, params).await,
        },
    }
}

async fn set_paused(console: &ConsoleRequest, params: &Params, paused: bool) -> Result<Response, PageError> {
    let queue = params.get("queue").map(String::as_str).unwrap_or_default();
    if console.view().await?.queue(queue).is_none() {
        return Err(bad_request("Queue not found.", "Nothing was changed."));
    }
    queues::set_paused(&*console.store, queue, paused, &console.operator()).await?;
    Ok(console.redirect("/audit"))
}

fn action_number(params: &Params) -> Result<i64, PageError> {
    let no = params.get("action").and_then(|no| no.parse().ok());
    no.ok_or_else(|| bad_request("Action not found.", "Nothing was changed."))
}

fn log_warning(action: i64) -> impl Fn(String) {
    move |warning| tracing::warn!(action, warning, "an action can change the delivery order or repeat a job")
}

async fn undo(console: &ConsoleRequest, no: i64) -> Result<Response, PageError> {
    let own = console.clone();
    let start = async move {
        let view = own.fresh_view().await?;
        undo::start(own.admin()?, &view, no, &own.operator(), log_warning(no)).await
    };
    run_in_background(console, start).await
}

async fn resume(console: &ConsoleRequest, no: i64) -> Result<Response, PageError> {
    let own = console.clone();
    let start = async move {
        let (admin, view) = (own.admin()?, own.fresh_view().await?);
        let runner = bulk::resume(admin, &view, &bulk::find(admin, no).await?, log_warning(no)).await?;
        tracing::info!(action = no, user = own.operator(), "action resumed in the web console");
        Ok(runner)
    };
    run_in_background(console, start).await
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
    let Some(skipped) = request.confirmed_shortfall(selection.ids.len()) else {
        return question(console, &request, &selection).await;
    };
    let own = console.clone();
    let start = async move {
        let options =
            BulkOptions { who: &own.operator(), filter: &flags, command: &command, rate: request.rate };
        bulk::start(own.admin()?, &request.change, selection.ids, skipped, &options).await
    };
    run_in_background(console, start).await
}

/// Starts an action and redirects to its page. The action has its own task, so it continues after the response
/// is sent or the client disconnects.
async fn run_in_background(
    console: &ConsoleRequest,
    start: impl Future<Output = anyhow::Result<Runner>> + Send + 'static,
) -> Result<Response, PageError> {
    let (own, (send_number, number)) = (console.clone(), oneshot::channel());
    let work = async move {
        let runner = start.await?;
        // The request may have stopped waiting.
        let _ = send_number.send(runner.action().no);
        runner.run(own.admin()?, &CancellationToken::new(), &|_, _| {}).await
    };
    let task = tokio::spawn(async move {
        work.await
            .inspect_err(|error| tracing::warn!(error = %format!("{error:#}"), "web console action failed"))
    });
    match timeout(START_TIMEOUT, number).await {
        Ok(Ok(no)) => {
            // The action's page reports the result, including an error.
            let _ = timeout(RESULT_TIMEOUT, task).await;
            Ok(console.redirect(&done::path(no)))
        }
        Ok(Err(_)) => {
            let error = task.await.map_err(anyhow::Error::from).flatten().err();
            let text = error.map(|error| sentence(&capitalized(&format!("{error:#}")))).unwrap_or_default();
            Err(bad_request("The action did not start.", &text))
        }
        Err(_) => Ok(console.redirect("/audit")),
    }
}
