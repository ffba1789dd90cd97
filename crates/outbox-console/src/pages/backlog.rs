//! The page that breaks a queue's waiting work down by type, tenant, key and error, with actions on each group.

use std::collections::BTreeMap;

use axum::extract::Query;
use axum::response::Response;
use minijinja::Value;
use outbox_admin::command_line::CommandLine;
use outbox_admin::status::backlog::{Backlog, Share};
use outbox_admin::status::backlog_text::{ShareRow, describe_history};
use outbox_admin::status::view::View;
use outbox_store::{EventFilter, EventState};

use super::fields::{Fields, url};
use super::queue;
use crate::request::ConsoleRequest;
use crate::views::render::{Banner, PageError, PageResult, context};

/// The changes that apply to any waiting work, each with its label.
const CHANGES: [(&str, &str); 2] = [("cancel", "Cancel"), ("move", "Move")];

pub(crate) async fn page(
    console: ConsoleRequest,
    Query(params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let view = console.unlocked_view().await?;
    let name = params.get("queue").map_or("", String::as_str);
    show(&console, &view, name).await.map_err(|error| console.error_page(error))
}

async fn show(console: &ConsoleRequest, view: &View, name: &str) -> Result<Response, PageError> {
    if !queue::exists(view, name) {
        return Err(queue::not_found(view, name));
    }
    let backlog = Backlog::of(console.store.admin(), view, name).await?;
    let shares = |shares: &[Share]| -> Vec<Value> {
        let row = |ShareRow { name, waiting, due, filter }| {
            context! { name, waiting, due, links => filter.map(|filter| links(filter, None)) }
        };
        backlog.rows(shares).into_iter().map(row).collect()
    };
    let whole_queue = EventFilter { queue: Some(name.to_owned()), ..EventFilter::default() };
    let errors = backlog.error_rows().map(|group| {
        let links = links(whole_queue.clone(), Some(&group.group_id));
        context! { count => group.figure(), event_type => group.event_type, error => group.error, links }
    });
    let values = context! {
        name,
        noun => view.noun(name),
        types => shares(&backlog.types),
        tenants => shares(&backlog.tenants),
        keys => shares(&backlog.keys),
        errors => errors.collect::<Vec<_>>(),
    };
    let mut banner = Banner::new("look", backlog.headline(view), "Reload this page to update it.");
    banner.lines.splice(..0, backlog.caveats().into_iter().chain(describe_history(view, name)));
    let command = CommandLine::new("backlog").operand(name);
    let section = if view.jobs.contains_key(name) { "jobs" } else { "now" };
    Ok(console.page("backlog.html", section, &command, &banner, view, values))
}

/// Returns the links to the list of a group's rows, and to the confirmation page of each change.
fn links(mut filter: EventFilter, group: Option<&str>) -> Value {
    let back = url("/backlog", &[("queue", filter.queue.clone().unwrap_or_default())]);
    filter.states = vec![EventState::Waiting];
    let fields = Fields::from_filter(&filter, group);
    let ask = |(what, label): (&str, &str)| {
        context! { label, href => fields.url("/ask", &[("what", what.to_owned()), ("back", back.clone())]) }
    };
    let retry_now = group.map(|_| ("retry-now", "Retry now"));
    context! {
        list => fields.url("/events", &[]),
        changes => retry_now.into_iter().chain(CHANGES).map(ask).collect::<Vec<_>>(),
    }
}
