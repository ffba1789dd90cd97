//! Confirms and starts the two repairs of an endpoint: a retry of its deliveries, and the creation of those that it has missed.

use outbox_admin::actions::backfill::Backfill;
use outbox_admin::actions::bulk::{self, BulkOptions};
use outbox_admin::command_line::CommandLine;
use outbox_admin::endpoint_list::EndpointSearch;
use outbox_admin::format::{capitalized, counted, events, number};
use outbox_admin::vocabulary::Vocabulary;
use outbox_store::Change;

use super::background::run_in_background;
use super::change::parse_rate;
use super::question::{Outcome, Params, Question};
use super::scope::Scope;
use crate::pages::fields::url;
use crate::request::ConsoleRequest;
use crate::views::render::{Banner, PageError, bad_request, context};

/// Returns `path` if it is the confirmation page of a backfill. Enabling an endpoint clears the time at which it was disabled, so the
/// steps of its repair pass on the address that has this time.
pub(crate) fn backfill_page(path: &str) -> Option<&str> {
    Some(path).filter(|path| path.starts_with("/ask?") && path.ends_with("&what=backfill"))
}

/// Works like `outbox retry`.
pub(crate) async fn retry(
    console: &ConsoleRequest,
    params: &Params,
    is_sent: bool,
) -> Result<Outcome, PageError> {
    let (scope, store, configured) = (Scope::of(params)?, &*console.store, console.configured());
    if let Some(question) = enable_first(console, &scope, params).await? {
        return Ok(question.into());
    }
    let failed = bulk::select(store, &configured, &Change::Retry, &scope.criteria).await?;
    let in_backoff = bulk::select(store, &configured, &Change::RetryNow, &scope.criteria).await?;
    let warnings =
        Vec::from_iter(failed.endpoint_warning.or(in_backoff.endpoint_warning).as_deref().map(capitalized));
    let (failed, in_backoff) = (failed.ids, in_backoff.ids);
    let command = CommandLine::new("retry").filter(&scope.criteria.filter, scope.fields.group());
    // Deliveries enter and leave their backoff all the time, so only the dead letters are compared.
    let is_confirmed =
        scope.expected.is_some_and(|expected| failed.len() <= expected) && params.has_shown(&warnings);
    let count = (failed.len() + in_backoff.len()) as u64;
    let next = backfill_page(params.get("next"));
    if is_sent && is_confirmed && count > 0 {
        let filter = &command.recorded();
        let options = BulkOptions {
            who: &console.operator(),
            filter,
            command: &format!("retry-all {filter}"),
            rate: None,
        };
        let mut outcome =
            run_in_background(console, bulk::plan_retry_all(failed, in_backoff, &options)).await?;
        if let (Outcome::Done(result), Some(next)) = (&mut outcome, next) {
            *result = url(result, &[("next", next.to_owned())]);
        }
        return Ok(outcome);
    }
    let text = format!(
        "This queues {} again with the same ids, and ends the backoff of {}.",
        counted(failed.len() as u64, "dead letter"),
        counted(in_backoff.len() as u64, "waiting event")
    );
    let question = Question::new(format!("Retry {}", events(count)), &text, command, endpoint_page(params));
    let question = Question { inputs: context! { next }, ..question };
    let nothing = (count == 0).then(|| {
        Banner::new("look", "Nothing to retry.", "No delivery is a dead letter or waits for its backoff.")
    });
    Ok(complete(question, nothing, &scope, params, failed.len(), warnings))
}

/// Works like `outbox replay --queue SOURCE --endpoint ID`.
pub(crate) async fn backfill(
    console: &ConsoleRequest,
    params: &Params,
    is_sent: bool,
) -> Result<Outcome, PageError> {
    let (scope, rate) = (Scope::of(params)?, parse_rate(params.get("rate")));
    if let Some(question) = enable_first(console, &scope, params).await? {
        return Ok(question.into());
    }
    let (backfill, warnings) =
        Backfill::select(&console.store, &console.configured(), &scope.criteria).await?;
    let (count, command) =
        (backfill.missing(), CommandLine::new("replay").filter(&scope.criteria.filter, scope.fields.group()));
    if is_sent
        && let Ok(rate) = rate
        && scope.confirmed_shortfall(count as usize).is_some()
        && params.has_shown(&warnings)
    {
        let filter = &command.recorded();
        let options = BulkOptions { who: &console.operator(), filter, command: filter, rate };
        return run_in_background(console, bulk::plan_backfill(backfill, &options)).await;
    }
    let others = format!(
        "The other matching events ({}) already have a delivery, and are not sent again.",
        number(backfill.existing)
    );
    let text = format!("Only this endpoint gets them, oldest first. {others}");
    let question = Question {
        inputs: context! { noun => Vocabulary::Event, since => scope.fields.since, replay => context! { rate => params.get("rate") } },
        invalid: rate.err(),
        ..Question::new(
            format!("Send {}", counted(count, "missed event")),
            &text,
            command,
            endpoint_page(params),
        )
    };
    let nothing = (count == 0).then(|| {
        Banner::new("look", "The endpoint has missed no events.", "Every matching event has a delivery.")
    });
    Ok(complete(question, nothing, &scope, params, count as usize, warnings))
}

/// Returns the page with the statement that enables the endpoint, if it is disabled.
async fn enable_first(
    console: &ConsoleRequest,
    scope: &Scope,
    params: &Params,
) -> Result<Option<Question>, PageError> {
    let id = scope
        .criteria
        .filter
        .endpoint
        .clone()
        .ok_or_else(|| bad_request("Choose an endpoint.", "Nothing was changed."))?;
    let search = EndpointSearch { id: Some(id), ..EndpointSearch::default() };
    let sql = search.run(&*console.store, 1).await?.endpoints.pop().and_then(|listed| listed.repair?.sql);
    let text = "It is still disabled. Once it works again, run this statement, and then continue. If the order of its events matters, first pause the queue that fans out to it, and resume that after the last step.";
    let banner = Banner::new("hand", "Enable the endpoint first.", text);
    let question = Question::new(String::new(), text, search.command(), endpoint_page(params));
    Ok(sql.map(|sql| Question { banner, button: None, inputs: context! { sql }, ..question }))
}

fn endpoint_page(params: &Params) -> String {
    url("/endpoints", &[("id", params.get("endpoint").to_owned())])
}

/// Adds the filters and warnings to a question. `nothing` replaces its banner if there is nothing to do.
fn complete(
    mut question: Question,
    nothing: Option<Banner>,
    scope: &Scope,
    params: &Params,
    expect: usize,
    warnings: Vec<String>,
) -> Outcome {
    if let Some(banner) = nothing {
        (question.banner, question.button) = (banner, None);
    }
    let own = [
        ("what", params.get("what").to_owned()),
        ("expect", expect.to_string()),
        ("warnings", warnings.len().to_string()),
    ];
    question.hidden = scope.hidden_fields().into_iter().chain(own).collect();
    question.banner.lines.extend(scope.describe(Vocabulary::Event).into_iter().chain(warnings));
    Question { has_dry_run: true, ..question }.into()
}
