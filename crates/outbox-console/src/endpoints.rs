//! The Endpoints page: customers' webhook endpoints and their health, with links to their deliveries.

use std::collections::BTreeMap;

use axum::extract::Query;
use axum::response::Response;
use minijinja::Value;
use outbox_admin::actions::endpoints::Repair;
use outbox_admin::endpoint_list::{
    EndpointList, EndpointSearch, event_types_summary, parse_state, state_since, waiting_summary,
};
use outbox_admin::format::{capitalized, counted, duration, number, since};
use outbox_admin::input::filter;
use outbox_admin::status::view::{View, with_timeout};
use outbox_store::routing::{EndpointCounts, EndpointHealth, EndpointState};
use time::OffsetDateTime;

use super::fields::invalid_value;
use super::render::{Banner, PageError, PageResult, context};
use super::request::ConsoleRequest;

/// Maximum number of endpoints on the page.
const MAX_ENDPOINTS: u32 = 200;

pub(super) async fn page(
    console: ConsoleRequest,
    Query(params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let view = console.unlocked_view().await?;
    list(&console, &view, &params).await.map_err(|error| console.error_page(error))
}

async fn list(
    console: &ConsoleRequest,
    view: &View,
    params: &BTreeMap<String, String>,
) -> Result<Response, PageError> {
    let search = parse_search(params)?;
    let list = with_timeout(search.run(&*console.store, MAX_ENDPOINTS)).await?;
    let counts = with_timeout(console.store.routing()?.endpoint_counts()).await?;
    let values = context! {
        endpoints => list.with_waiting().map(|(endpoint, waiting)| row(endpoint, waiting, &list.table)).collect::<Vec<_>>(),
        fields => context! {
            id => search.id,
            queue => search.queue,
            tenant => search.tenant,
            status => search.state.map(EndpointState::name),
        },
        names => counts.iter().map(|counts| &counts.queue).collect::<Vec<_>>(),
        states => EndpointState::ALL.map(EndpointState::name),
    };
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    Ok(console.page(
        "endpoints.html",
        "endpoints",
        &search.command(),
        &banner(&list, &counts),
        failed,
        values,
    ))
}

fn parse_search(params: &BTreeMap<String, String>) -> Result<EndpointSearch, PageError> {
    let get = |name: &str| params.get(name).filter(|value| !value.is_empty());
    let id = get("id").map(|id| filter::endpoint(id).map_err(|why| invalid_value("ID", id, why)));
    let state =
        get("status").map(|state| parse_state(state).map_err(|why| invalid_value("State", state, why)));
    Ok(EndpointSearch {
        id: id.transpose()?,
        queue: get("queue").cloned(),
        tenant: get("tenant").cloned(),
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
    let mut banner = match (list.is_filtered, list.endpoints.len() as u64) {
        (false, _) => Banner::new(
            if failing > 0 { "warn" } else { "ok" },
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

fn row(endpoint: &EndpointHealth, waiting: u64, table: &str) -> Value {
    let (icon, cls) = match endpoint.state() {
        EndpointState::Healthy => ("ok", "ok"),
        EndpointState::Failing => ("warn", "warn"),
        EndpointState::Disabled => ("bad", "bad"),
    };
    context! {
        icon,
        cls,
        id => endpoint.id,
        queue => endpoint.queue,
        tenant => endpoint.tenant,
        types => event_types_summary(endpoint),
        state => capitalized(endpoint.state().name()),
        since => state_since(endpoint).map(OffsetDateTime::unix_timestamp),
        waiting => waiting_summary(waiting),
        next_request => endpoint.paused_until.map(|end| duration(since(end, OffsetDateTime::now_utc()))),
        error => endpoint.last_error,
        repair => Repair::of(endpoint, table).map(|repair| context! { sql => repair.sql, command => repair.command }),
    }
}
