//! Handles the buttons that change events and queues.

use std::time::Duration;

use axum::extract::Form;
use axum::http::StatusCode;
use axum::response::Response;
use tokio::time::timeout;

use super::confirm::{ChangeRequest, Params, bad_request, params, question};
use super::done;
use super::render::{Banner, PageError, PageResult};
use super::request::ConsoleRequest;
use crate::command::CommandLine;
use crate::operate::bulk::{self, BulkOptions};
use crate::operate::undo;

/// How long an HTTP request waits for its action to finish. A slower action continues in the background.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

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
    let done = match params.get("what").map(String::as_str) {
        Some(what @ ("pause" | "resume")) => set_paused(&console, &params, what == "pause").await,
        Some("undo") => undo(&console, &params).await,
        _ => change(&console, &params).await,
    };
    console.invalidate_view().await;
    done.map_err(|error| console.error_page(error))
}

async fn set_paused(console: &ConsoleRequest, params: &Params, paused: bool) -> Result<Response, PageError> {
    let queue = params.get("queue").map(String::as_str).unwrap_or_default();
    if console.view().await?.queue(queue).is_none() {
        return Err(bad_request("Queue not found.", "Nothing was changed."));
    }
    console.store.set_paused(queue, paused).await?;
    let what = if paused { "pause" } else { "resume" };
    console.admin()?.begin_action(&console.operator(), what, queue).await?;
    Ok(console.redirect("/audit"))
}

async fn undo(console: &ConsoleRequest, params: &Params) -> Result<Response, PageError> {
    let Some(action) = params.get("action").and_then(|action| action.parse().ok()) else {
        return Err(bad_request("Action not found.", "Nothing was changed."));
    };
    let own = console.clone();
    in_background(console, async move {
        let warn = |warning| tracing::warn!(action, warning, "undoing a move changes the delivery order");
        let view = own.fresh_view().await?;
        let (outcome, summary) = undo::undo(own.admin()?, &view, action, &own.operator(), warn).await?;
        Ok(done::undo_result(&own, action, &outcome, &summary))
    })
    .await
}

async fn change(console: &ConsoleRequest, params: &Params) -> Result<Response, PageError> {
    let request = ChangeRequest::of(params)?;
    let selection = request.select(console).await?;
    if !request.is_confirmed(selection.ids.len()) {
        return question(console, &request, &selection).await;
    }
    let own = console.clone();
    in_background(console, async move {
        let flags = request.command().recorded();
        let options =
            BulkOptions { who: &own.operator(), filter: &flags, rate: request.rate, progress: &|_| {} };
        let outcome = bulk::change(own.admin()?, &request.change, &selection.ids, &options).await?;
        Ok(own.redirect(&done::path(outcome.action)))
    })
    .await
}

/// Runs an action in its own task, so that the action finishes even if the request times out or the client
/// disconnects.
async fn in_background(
    console: &ConsoleRequest,
    work: impl Future<Output = anyhow::Result<Response>> + Send + 'static,
) -> Result<Response, PageError> {
    let task = tokio::spawn(async move {
        let done = work.await;
        if let Err(error) = &done {
            tracing::warn!(error = %format!("{error:#}"), "web console action failed");
        }
        done
    });
    match timeout(RESPONSE_TIMEOUT, task).await {
        Ok(Ok(Ok(response))) => Ok(response),
        Err(_) => Ok(console.redirect("/audit")),
        Ok(Ok(Err(error))) => Err(bad_request("The action did not complete.", &format!("{error:#}"))),
        Ok(Err(died)) => Err(bad_request("The action did not complete.", &died.to_string())),
    }
}
