//! The Endpoints page: customers' webhook endpoints and their health, with links to their deliveries.

use std::collections::BTreeMap;

use axum::extract::Query;
use axum::response::Response;
use minijinja::Value;
use minijinja::value::merge_maps;
use outbox_admin::command_line::CommandLine;
use outbox_admin::endpoint_list::{
    EndpointList, EndpointSearch, ListedEndpoint, delivery_count, event_types_summary, parse_state,
    state_since,
};
use outbox_admin::format::{capitalized, counted, duration, number, since};
use outbox_admin::input::filter;
use outbox_admin::status::configured::EndpointFeed;
use outbox_admin::status::view::{View, with_timeout};
use outbox_admin::why::rules::reasons;
use outbox_store::EventFilter;
use outbox_store::routing::{EndpointCounts, EndpointState};
use time::OffsetDateTime;

use super::fields::{Fields, require_known_names, url};
use crate::request::ConsoleRequest;
use crate::views::diagnosis::Diagnosis;
use crate::views::render::{Banner, InvalidValue, PageError, PageResult, context};
use outbox_admin::vocabulary::Vocabulary;

/// Maximum number of endpoints on the page.
const MAX_ENDPOINTS: u32 = 200;

pub(crate) async fn page(
    console: ConsoleRequest,
    Query(params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let view = console.unlocked_view().await?;
    let counts = with_timeout(console.store.routing().endpoint_counts());
    let counts = counts.await.map_err(|error| console.error_page(error.into()))?;
    let names: Vec<_> = counts.iter().map(|counts| &counts.queue).collect();
    let form = context! { fields => params, names, states => EndpointState::ALL.map(EndpointState::name) };
    let page = list(&console, &view, &params, &counts, form.clone()).await;
    page.map_err(|error| console.form_error("endpoints.html", "endpoints", &view, error, form))
}

async fn list(
    console: &ConsoleRequest,
    view: &View,
    params: &BTreeMap<String, String>,
    counts: &[EndpointCounts],
    form: Value,
) -> Result<Response, PageError> {
    let search = parse_search(params)?;
    let list = with_timeout(search.run(&*console.store, MAX_ENDPOINTS)).await?;
    if list.endpoints.is_empty() {
        let named = EventFilter {
            queue: search.queue.clone(),
            endpoint: search.id.clone(),
            ..EventFilter::default()
        };
        require_known_names(console, &named).await?;
    }
    let (mut banner, reasons) = (banner(&list, counts), reasons(view));
    // Deliveries also stop if their fan-out does.
    let targets = counts.iter().map(|counts| counts.queue.as_str()).filter(|_| !list.is_filtered);
    let queues = targets.flat_map(|queue| {
        [queue].into_iter().chain(view.configured.feeds_of(queue).map(EndpointFeed::source))
    });
    let diagnosis =
        queues.map(|queue| Diagnosis::of(view, &reasons, Some(queue))).find(Diagnosis::is_headline);
    if let Some(diagnosis) = &diagnosis {
        let own = std::mem::replace(&mut banner, diagnosis.banner(Vocabulary::Event, String::new()));
        banner.lines.extend([own.title].into_iter().chain(own.lines));
    }
    let endpoints: Vec<_> = list.endpoints.iter().map(|listed| row(view, listed)).collect();
    let problems = diagnosis.map_or_else(|| context! {}, |diagnosis| diagnosis.values(view));
    let values = context! { endpoints, ..merge_maps([form, problems]) };
    Ok(console.page("endpoints.html", "endpoints", &search.command(), &banner, view, values))
}

/// Ignores the whitespace around typed text. A link with `exact` keeps that of its tenant.
fn parse_search(params: &BTreeMap<String, String>) -> Result<EndpointSearch, InvalidValue> {
    let exact = |name: &str| params.get(name).map(String::as_str).filter(|value| !value.is_empty());
    let typed = |name: &str| exact(name).map(str::trim).filter(|value| !value.is_empty());
    let id = typed("id").map(|id| filter::endpoint(id).map_err(|why| InvalidValue::new("Endpoint", id, why)));
    let state =
        typed("status").map(|state| parse_state(state).map_err(|why| InvalidValue::new("State", state, why)));
    Ok(EndpointSearch {
        id: id.transpose()?,
        queue: exact("queue").map(str::to_owned),
        tenant: if params.contains_key("exact") { exact("tenant") } else { typed("tenant") }
            .map(str::to_owned),
        state: state.transpose()?,
    })
}

fn banner(list: &EndpointList, counts: &[EndpointCounts]) -> Banner {
    let sum = |count: fn(&EndpointCounts) -> u64| counts.iter().map(count).sum::<u64>();
    let (failing, disabled) = (sum(|counts| counts.failing), sum(|counts| counts.disabled));
    let total = failing + disabled + sum(|counts| counts.healthy);
    if total == 0 {
        return Banner::new(
            "look",
            "No endpoints.",
            format!("To add one, insert a row into {}.", list.table),
        );
    }
    let summary = format!(
        "{}: {} failing, {} disabled.",
        counted(total, "endpoint"),
        number(failing),
        number(disabled)
    );
    let needs_repair = list.endpoints.iter().any(|listed| listed.repair.is_some());
    let mut banner = match (list.is_filtered, list.endpoints.len() as u64) {
        (false, _) => Banner::new(
            if needs_repair || list.warnings().next().is_some() { "warn" } else { "ok" },
            summary,
            "Failing and disabled endpoints are listed first.",
        ),
        (true, count) => {
            let title = match (count, list.is_complete) {
                (0, _) => "No matching endpoints.".to_owned(),
                (_, true) => format!("{} found.", counted(count, "endpoint")),
                (_, false) => format!("More than {} found.", counted(count, "endpoint")),
            };
            Banner::new("look", title, format!("In total, {summary}"))
        }
    };
    banner.lines.extend(list.warnings());
    if !list.is_complete {
        banner.lines.push(format!(
            "Showing the first {MAX_ENDPOINTS}. To see others, filter by id, tenant or state."
        ));
    }
    banner
}

fn row(view: &View, listed: &ListedEndpoint) -> Value {
    let ListedEndpoint { health: endpoint, waiting, history, repair } = listed;
    let icon = match endpoint.state() {
        EndpointState::Healthy if repair.is_none() => "ok",
        EndpointState::Healthy | EndpointState::Failing => "warn",
        EndpointState::Disabled => "bad",
    };
    let address = |filter: &EventFilter| {
        Fields::from_filter(filter, None).url("/ask", &[("what", "backfill".to_owned())])
    };
    let backfill = |filter: EventFilter| {
        context! { href => address(&filter), queue => filter.queue, command => CommandLine::new("replay").filter(&filter, None) }
    };
    // The table does not keep the time of a disabling that has ended.
    let backfills = view.configured.backfills(endpoint, endpoint.disabled_at.or(history.created_at));
    let mut retry = vec![("what", "retry-all".to_owned()), ("endpoint", endpoint.id.clone())];
    retry.extend(endpoint.disabled_at.and(backfills.first()).map(|filter| ("next", address(filter))));
    context! {
        icon,
        id => endpoint.id,
        queue => endpoint.queue,
        tenant => endpoint.tenant,
        types => event_types_summary(endpoint),
        state => capitalized(listed.state_label()),
        since => state_since(endpoint).map(OffsetDateTime::unix_timestamp),
        waiting => delivery_count(*waiting),
        failed => delivery_count(history.dead_letters),
        backfills => backfills.into_iter().map(backfill).collect::<Vec<_>>(),
        next_request => endpoint.paused_until.map(|end| duration(since(end, OffsetDateTime::now_utc()))),
        error => endpoint.last_error,
        repair => repair.as_ref().map(|repair| context! { sql => repair.sql, command => repair.command, href => url("/ask", &retry) }),
    }
}
