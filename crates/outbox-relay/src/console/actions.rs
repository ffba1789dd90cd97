//! Handles the buttons that change events and queues.
//!
//! Bulk changes need confirmation. If the number of matching events changes after the confirmation page is
//! shown, the operator has to confirm again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Form, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use minijinja::context;
use outbox_store::{Change, EventFilter};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::done;
use super::fields::Fields;
use super::home::failed_count;
use super::render::{Banner, PageError, PageResult};
use super::state::Console;
use crate::command::CommandLine;
use crate::operate::bulk::{self, BulkOptions};
use crate::operate::format::{events, number, proposed_action};
use crate::operate::{moves, undo};

/// How long an HTTP request waits for its action to finish. A slower action continues in the background.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

type Params = BTreeMap<String, String>;

fn bad_request(title: &str, text: &str) -> PageError {
    PageError::Request(StatusCode::BAD_REQUEST, Banner::new("warn", title, text))
}

/// A requested change and the events that it applies to.
struct ActionRequest {
    change: Change,
    fields: Fields,
    filter: EventFilter,
    /// The number of events that the operator confirmed.
    expected: Option<usize>,
}

impl ActionRequest {
    fn of(params: &Params) -> Result<Self, PageError> {
        let change = match params.get("what").map(String::as_str).unwrap_or_default() {
            "retry" => Change::Retry,
            "discard" => Change::Discard,
            "cancel" => Change::Cancel,
            "restore" => Change::Restore,
            "replay" => Change::Replay,
            "copy" => Change::Copy,
            "move" => Change::Move { to: params.get("to").cloned().unwrap_or_default() },
            _ => return Err(bad_request("Unknown action.", "Nothing was changed.")),
        };
        let fields = Fields::from_hidden_inputs(params.clone());
        if fields.non_empty().is_empty() {
            return Err(bad_request("Set at least one filter.", "Nothing was changed."));
        }
        let mut filter = fields.filter()?;
        // Exclude events that arrive while the operator is reading the confirmation page.
        if filter.until.is_none() && filter.ids.is_empty() {
            let now = time::OffsetDateTime::now_utc();
            filter.until = Some(now.replace_nanosecond(0).unwrap_or(now) + time::Duration::SECOND);
        }
        let expected = params.get("expect").and_then(|expected| expected.parse().ok());
        Ok(Self { change, fields, filter, expected })
    }

    /// Returns the selected events in `seq` order, and a warning if they would arrive out of order.
    async fn events(&self, console: &Console) -> Result<(Vec<Uuid>, Option<String>), PageError> {
        let admin = console.admin()?;
        let ids = bulk::select(admin, &self.change, &self.filter, self.fields.group()).await?;
        let Some(to) = self.change.to() else { return Ok((ids, None)) };
        let view = console.fresh_view().await?;
        let rejected = |error| bad_request("Cannot move these events.", &format!("{error:#}"));
        moves::require_known_target(&view, to).map_err(rejected)?;
        let warning = moves::check_order(admin, &view, &ids, to).await.map_err(rejected)?;
        Ok((ids, warning))
    }

    /// Returns whether `count` events may be changed without further confirmation.
    fn is_confirmed(&self, count: usize) -> bool {
        match self.expected {
            Some(expected) => count == expected,
            None => count == 1 && !matches!(self.change, Change::Move { .. }),
        }
    }

    fn command(&self) -> CommandLine {
        CommandLine::for_action(self.change.name())
            .filter(&self.filter, self.fields.group())
            .options("to", self.change.to())
    }
}

/// Shows the confirmation page with the number of matching events.
pub(super) async fn ask(State(console): State<Arc<Console>>, Query(params): Query<Params>) -> PageResult {
    console.unlocked_view().await?;
    let error_page = |error| console.error_page(error);
    let request = ActionRequest::of(&params).map_err(error_page)?;
    let (ids, warning) = request.events(&console).await.map_err(error_page)?;
    question(&console, &ActionRequest { expected: None, ..request }, ids.len(), warning.as_deref()).await
}

async fn question(
    console: &Console,
    request: &ActionRequest,
    count: usize,
    warning: Option<&str>,
) -> PageResult {
    let proposal = proposed_action(request.change.name(), count as u64);
    let banner = match request.expected {
        _ if count == 0 => Banner::new("look", "No matching events.", "Nothing was changed."),
        Some(expected) => {
            let title = format!(
                "The filter now matches {} instead of {}.",
                events(count as u64),
                number(expected as u64)
            );
            Banner::new("warn", title, "Nothing was changed. Confirm again to continue.")
        }
        None => Banner::new(
            "warn",
            format!("{proposal}?"),
            warning.unwrap_or(effect(&request.change, count as u64)),
        ),
    };
    let mut hidden = Fields::from_filter(&request.filter, request.fields.group()).non_empty();
    hidden.retain(|(name, _)| *name != "status");
    hidden.extend([("what", request.change.name().to_owned()), ("expect", count.to_string())]);
    hidden.extend(request.change.to().map(|to| ("to", to.to_owned())));
    let back = request.fields.url("/events", &[]);
    let question = (count > 0 && console.settings.actions)
        .then(|| context! { fields => hidden, button => proposal, back });
    let (command, failed) = (request.command(), failed_count(console).await?);
    let equivalent = command.clone().flag("dry-run", true);
    Ok(console.page("message.html", "", &equivalent, &banner, failed, context! { question, command }))
}

/// Returns the text that explains a change's consequences when the operator is asked to confirm.
pub(super) fn effect(change: &Change, count: u64) -> &'static str {
    match (change, count) {
        (Change::Retry, 1) => "This event will be queued for delivery with the same id.",
        (Change::Retry, _) => "These events will be queued for delivery, oldest first, with the same ids.",
        (Change::Discard | Change::Cancel, 1) => {
            "This event will not be delivered. Later events with the same key will still be delivered. You can undo this on the Relays page until retention deletes the event."
        }
        (Change::Discard | Change::Cancel, _) => {
            "These events will not be delivered. Later events with the same key will still be delivered. You can undo this on the Relays page until retention deletes the events."
        }
        (Change::Restore, _) => {
            "A discarded event returns to the failed list. A cancelled event is queued for delivery."
        }
        (Change::Replay, 1) => {
            "This event will be queued again. It keeps its id, so consumers that deduplicate will ignore it if they have already processed it."
        }
        (Change::Replay, _) => {
            "These events will be queued again, oldest first. They keep their ids, so consumers that deduplicate will ignore any that they have already processed."
        }
        (Change::Copy, 1) => "A copy of this event will be queued with a new id.",
        (Change::Copy, _) => "Copies of these events will be queued with new ids, oldest first.",
        (_, 1) => {
            "This event will move to the target queue. Until it is delivered, you can undo the move on the Relays page."
        }
        _ => {
            "These events will move to the target queue in order. Until they are delivered, you can undo the move on the Relays page."
        }
    }
}

/// Verifies the CSRF token and performs the submitted action.
pub(super) async fn act(State(console): State<Arc<Console>>, Form(params): Form<Params>) -> PageResult {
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

async fn set_paused(console: &Console, params: &Params, paused: bool) -> Result<Response, PageError> {
    let queue = params.get("queue").map(String::as_str).unwrap_or_default();
    if console.view().await?.queue(queue).is_none() {
        return Err(bad_request("Queue not found.", "Nothing was changed."));
    }
    console.store.set_paused(queue, paused).await?;
    let what = if paused { "pause" } else { "resume" };
    console.admin()?.begin_action(&who(), what, queue).await?;
    Ok(done::redirect_to_audit_log())
}

fn who() -> String {
    format!("console of {}", bulk::operator_name())
}

async fn undo(console: &Arc<Console>, params: &Params) -> Result<Response, PageError> {
    let Some(action) = params.get("action").and_then(|action| action.parse().ok()) else {
        return Err(bad_request("Action not found.", "Nothing was changed."));
    };
    let own = Arc::clone(console);
    in_background(async move {
        let warn = |warning| tracing::warn!(action, warning, "undoing a move changes the delivery order");
        let view = own.fresh_view().await?;
        let runner = undo::start(own.admin()?, &view, action, &who(), warn).await?;
        Ok(done::redirect_to_result(
            runner.run(own.admin()?, &CancellationToken::new(), &|_, _| {}).await?.no,
        ))
    })
    .await
}

async fn change(console: &Arc<Console>, params: &Params) -> Result<Response, PageError> {
    let request = ActionRequest::of(params)?;
    let (ids, warning) = request.events(console).await?;
    if ids.is_empty() || !request.is_confirmed(ids.len()) {
        return question(console, &request, ids.len(), warning.as_deref()).await.or_else(Ok);
    }
    let own = Arc::clone(console);
    in_background(async move {
        let flags = request.command().recorded();
        let options = BulkOptions { who: &who(), filter: &flags, command: &flags, rate: None };
        let runner = bulk::start(own.admin()?, &request.change, ids, &options).await?;
        Ok(done::redirect_to_result(
            runner.run(own.admin()?, &CancellationToken::new(), &|_, _| {}).await?.no,
        ))
    })
    .await
}

/// Runs an action in its own task, so that the action finishes even if the request times out or the client
/// disconnects.
async fn in_background(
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
        Err(_) => Ok(done::redirect_to_audit_log()),
        Ok(Ok(Err(error))) => Err(bad_request("The action did not complete.", &format!("{error:#}"))),
        Ok(Err(died)) => Err(bad_request("The action did not complete.", &died.to_string())),
    }
}
