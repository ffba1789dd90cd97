//! Asks for the confirmation of a form, and carries it out at most once.
//!
//! Each form has a random id, which the store records with the path of the form's result. A form that arrives again, at any console
//! process, leads to that result. The id is also in the address of the confirmation page, so that the Back button does too.

pub(super) mod actions;
pub(super) mod background;
pub(super) mod change;
pub(super) mod done;
pub(super) mod endpoint_repair;
pub(super) mod login;
pub(super) mod question;
pub(super) mod scope;

use std::time::Duration;

use axum::extract::Form;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use self::question::{Outcome, Params, Question};
use crate::request::ConsoleRequest;
use crate::views::render::{Banner, PageError, PageResult, context};

/// How long a repeated form waits for the result of the first.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(15);
const REPEAT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Shows a form's confirmation page, or its result if it has been carried out. Selected rows arrive in a POST request.
pub(crate) async fn ask(
    console: ConsoleRequest,
    method: Method,
    Form(pairs): Form<Vec<(String, String)>>,
) -> PageResult {
    let params = Params::new(pairs);
    let is_at_its_address = method != Method::POST && params.form_id().is_some();
    let mut params = params.identified();
    if let Some(address) = params.short_address().filter(|_| !is_at_its_address) {
        return Ok(console.redirect(&address));
    }
    params.0.remove("expect");
    console.unlocked_view().await?;
    let answer = preview(&console, &params).await;
    Ok(respond(&console, &params, answer).await)
}

/// Carries out a form. One without an id or a valid CSRF token is shown again.
pub(crate) async fn submit(console: ConsoleRequest, Form(pairs): Form<Vec<(String, String)>>) -> PageResult {
    let params = Params::new(pairs);
    let id = params.form_id().filter(|_| console.auth.is_csrf_token(params.get("page_token")));
    let params = params.identified();
    if !console.settings.actions {
        let banner =
            Banner::new("hand", "This console is read-only.", "Set console.actions = true to allow changes.");
        let refusal = PageError::Request(StatusCode::FORBIDDEN, banner);
        return Err(console.error_page_with(refusal, &[("Show the command", params.address())]));
    }
    console.unlocked_view().await?;
    let Some(id) = id else {
        let mut answer = preview(&console, &params).await;
        let Ok(Outcome::Asked(question)) = &mut answer else {
            return Ok(respond(&console, &params, answer).await);
        };
        question.banner.lines.insert(0, "This form has expired. Nothing was changed.".to_owned());
        return Err((StatusCode::BAD_REQUEST, respond(&console, &params, answer).await).into_response());
    };
    // The form has its own task, so that its result is recorded even if the client disconnects, as a browser does after a
    // second click.
    let (own, own_params) = (console.clone(), params.clone());
    let answer = tokio::spawn(async move { carry_out_once(&own, id, &own_params).await }).await;
    console.invalidate_view().await;
    Ok(respond(&console, &params, answer.unwrap_or_else(|error| Err(anyhow::Error::from(error).into())))
        .await)
}

async fn preview(console: &ConsoleRequest, params: &Params) -> Result<Outcome, PageError> {
    if let Some(id) = params.form_id().filter(|_| console.settings.actions)
        && let Some(result) = console.store.admin().action_store().form_result(id).await?
    {
        return Ok(Outcome::Done(result));
    }
    actions::answer(console, params, false).await
}

async fn carry_out_once(console: &ConsoleRequest, id: Uuid, params: &Params) -> Result<Outcome, PageError> {
    let (forms, deadline) = (console.store.admin().action_store(), Instant::now() + REPEAT_TIMEOUT);
    while !forms.claim_form(id).await? {
        if let Some(result) = forms.form_result(id).await? {
            return Ok(Outcome::Done(result));
        }
        if Instant::now() >= deadline {
            let text = "It is still being carried out, or its console process has stopped. The audit log shows whether it took effect.";
            return Err(PageError::Request(
                StatusCode::SERVICE_UNAVAILABLE,
                Banner::new("wait", "This form has already been sent.", text),
            ));
        }
        sleep(REPEAT_POLL_INTERVAL).await;
    }
    let answer = actions::answer(console, params, true).await;
    let result = match &answer {
        Ok(Outcome::Done(result)) => Some(result.as_str()),
        // The id stays in use, because the form may have taken effect.
        Err(error) if error.is_uncertain() => return answer,
        _ => None,
    };
    if let Err(error) = forms.finish_form(id, result).await {
        tracing::warn!(%error, "cannot record the result of a web console form");
    }
    answer
}

async fn respond(console: &ConsoleRequest, params: &Params, answer: Result<Outcome, PageError>) -> Response {
    let error = match (answer, console.view().await) {
        (Ok(Outcome::Done(result)), _) => return console.redirect(&result),
        (Err(error), _) => error,
        (_, Err(error)) => error.into(),
        (Ok(Outcome::Asked(question)), Ok(view)) => {
            let Question { banner, command, has_dry_run, button, mut hidden, inputs, invalid, back } =
                *question;
            hidden.extend([("asked", params.get("asked").to_owned()), ("back", back.clone())]);
            let status = if invalid.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK };
            let (form_id, address) = (params.get("form_id"), params.address());
            let values =
                context! { button, fields => hidden, command, invalid, back, form_id, address, ..inputs };
            let equivalent = command.flag("dry-run", has_dry_run);
            return (status, console.page("confirm.html", "", &equivalent, &banner, &view, values))
                .into_response();
        }
    };
    let mut links = match error.is_uncertain() {
        true => vec![("Audit log", "/audit".to_owned()), ("Start again", params.new_address())],
        false => vec![("Check again", params.address())],
    };
    links.extend(params.back().map(|back| ("Back", back)));
    console.error_page_with(error, &links)
}
