//! The list of customer endpoints, for `outbox endpoints` and the console. It never reads their URLs or secrets.

use std::collections::BTreeSet;

use clap::Args;
use outbox_runtime::stalls::MAX_COUNTED_DELIVERIES;
use outbox_runtime::status::{RelayView, SinkReport};
use outbox_store::routing::{EndpointFilter, EndpointHealth, EndpointHistory, EndpointState};
use outbox_store::{Store, StoreError};
use serde_json::{Value, json};
use time::OffsetDateTime;

use crate::actions::endpoints::Repair;
use crate::command_line::CommandLine;
use crate::format::{number, timestamp};
use crate::input::filter;
use crate::status::view::Configured;
use crate::why::endpoint::missed_events_advice;
use crate::wrap::shortened;

pub const HEADINGS: [&str; 10] = [
    "ID",
    "STATE",
    "SINCE",
    "QUEUE",
    "TENANT",
    "EVENT TYPES",
    "WAITING",
    "FAILED",
    "NEXT REQUEST",
    "LAST ERROR",
];

/// Longer tenants and lists of event types are shortened, because one would widen every row.
const MAX_CELL_CHARS: usize = 64;

/// Options that select endpoints. An endpoint must match all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct EndpointSearch {
    /// Match this endpoint
    #[arg(long, alias = "endpoint", value_name = "ID", value_parser = filter::endpoint)]
    pub id: Option<String>,

    /// Match the endpoints of this queue
    #[arg(long, value_name = "NAME")]
    pub queue: Option<String>,

    /// Match the endpoints of this tenant
    #[arg(long, value_name = "TENANT", allow_negative_numbers = true)]
    pub tenant: Option<String>,

    /// Match this state: failing, disabled or healthy
    #[arg(long = "status", visible_alias = "state", value_name = "STATE", value_parser = parse_state)]
    pub state: Option<EndpointState>,
}

pub fn parse_state(text: &str) -> Result<EndpointState, &'static str> {
    let found = EndpointState::ALL.into_iter().find(|state| state.name().eq_ignore_ascii_case(text.trim()));
    found.ok_or("expected failing, disabled or healthy")
}

impl EndpointSearch {
    pub fn command(&self) -> CommandLine {
        CommandLine::new("endpoints")
            .options("id", &self.id)
            .options("queue", &self.queue)
            .options("tenant", &self.tenant)
            .options("status", self.state.map(EndpointState::name))
    }

    /// Returns up to `limit` endpoints: the failing ones, then the disabled ones, and then the rest.
    pub async fn run(&self, store: &dyn Store, limit: u32) -> Result<EndpointList, StoreError> {
        let relays = RelayView::all(store.admin()).await?;
        let store = store.routing();
        let table = store.endpoints_table().await?;
        let Self { id, queue, tenant, state } = self.clone();
        let ids = id.map(|id| vec![id]);
        // PostgreSQL rejects text with a NUL character.
        let mut endpoints = match queue.iter().chain(&tenant).any(|text| text.contains('\0')) {
            true => Vec::new(),
            false => {
                store
                    .endpoint_health(&EndpointFilter { ids, queue, tenant, state }, limit.saturating_add(1))
                    .await?
            }
        };
        let is_complete = endpoints.len() <= limit as usize;
        endpoints.truncate(limit as usize);
        let unserved_queues = (endpoints.iter().map(|endpoint| &endpoint.queue))
            .filter(|queue| RelayView::sink_kind(&relays, queue) != Some(SinkReport::ENDPOINTS))
            .cloned()
            .collect();
        let waiting = store.waiting_deliveries(&endpoints, MAX_COUNTED_DELIVERIES).await?;
        let histories = store.endpoint_history(&endpoints, MAX_COUNTED_DELIVERIES).await?;
        let listed = |((health, waiting), history): ((_, _), EndpointHistory)| ListedEndpoint {
            repair: Repair::of(&health, history.dead_letters, &table),
            health,
            waiting,
            history,
        };
        Ok(EndpointList {
            endpoints: endpoints.into_iter().zip(waiting).zip(histories).map(listed).collect(),
            is_complete,
            is_filtered: *self != Self::default(),
            table,
            unserved_queues,
        })
    }
}

/// An endpoint whose waiting deliveries and dead letters have been counted, each up to [`MAX_COUNTED_DELIVERIES`].
pub struct ListedEndpoint {
    pub health: EndpointHealth,
    pub waiting: u64,
    pub history: EndpointHistory,
    pub repair: Option<Repair>,
}

impl ListedEndpoint {
    /// Returns the state for people to read. An endpoint with dead letters is not healthy, even if its latest request succeeded.
    pub fn state_label(&self) -> &'static str {
        match self.health.state() {
            EndpointState::Healthy if self.history.dead_letters > 0 => "has dead letters",
            state => state.name(),
        }
    }
}

pub struct EndpointList {
    pub endpoints: Vec<ListedEndpoint>,
    /// Whether `endpoints` has every match.
    pub is_complete: bool,
    pub is_filtered: bool,
    /// The name of the endpoints' table in SQL.
    pub table: String,
    /// The queues in `endpoints` that no relay has recently delivered to endpoints.
    unserved_queues: BTreeSet<String>,
}

impl EndpointList {
    /// Returns the output of `--format json`. Its keys are stable across releases.
    pub fn as_json(&self) -> Vec<Value> {
        let object = |ListedEndpoint { health: endpoint, waiting, history, repair }: &ListedEndpoint| {
            json!({
                "id": endpoint.id,
                "queue": endpoint.queue,
                "tenant": endpoint.tenant,
                "event_types": event_types(endpoint),
                "state": endpoint.state().name(),
                "failing_since": endpoint.failing_since.map(timestamp),
                "disabled_at": endpoint.disabled_at.map(timestamp),
                "last_error": endpoint.last_error,
                "waiting": waiting,
                "failed": history.dead_letters,
                "paused_until": endpoint.paused_until.map(timestamp),
                "sql": repair.as_ref().map(|repair| &repair.sql),
                "command": repair.as_ref().map(|repair| &repair.command),
            })
        };
        self.endpoints.iter().map(object).collect()
    }

    /// Returns the cells for [`HEADINGS`].
    pub fn rows(&self) -> Vec<[String; 10]> {
        let row = |listed: &ListedEndpoint| {
            let endpoint = &listed.health;
            [
                endpoint.id.clone(),
                listed.state_label().to_owned(),
                state_since(endpoint).map_or_else(|| "-".to_owned(), timestamp),
                endpoint.queue.clone(),
                shortened(&endpoint.tenant, MAX_CELL_CHARS),
                event_types_summary(endpoint),
                delivery_count(listed.waiting),
                delivery_count(listed.history.dead_letters),
                endpoint.paused_until.map_or_else(|| "-".to_owned(), timestamp),
                endpoint.last_error.clone().unwrap_or_default(),
            ]
        };
        self.endpoints.iter().map(row).collect()
    }

    /// Explains an empty or truncated list.
    pub fn note(&self) -> Option<String> {
        match (self.is_complete, self.endpoints.len(), self.is_filtered) {
            (false, count, _) => Some(format!(
                "Showing the first {}, but there are more. Raise --limit, or filter with --status or --tenant.",
                number(count as u64)
            )),
            (true, 0, true) => Some("No endpoint matches the filters.".to_owned()),
            (true, 0, false) => {
                Some(format!("There are no endpoints. To add one, insert a row into {}.", self.table))
            }
            _ => None,
        }
    }

    /// Warns about endpoints that look healthy only because they get no events.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.unserved_queues.iter().map(|queue| {
            format!(
                "No relay delivers queue {queue:?} to endpoints, so its endpoints get no events. Correct their `queue` column, or start a relay whose sink for that queue has `endpoints = true`."
            )
        })
    }

    /// Returns the lines that explain how to repair the first endpoint in each state that needs it.
    pub fn repair_notes(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for state in EndpointState::ALL {
            let mut in_state = self.endpoints.iter().filter(|listed| listed.health.state() == state);
            let Some((id, repair)) =
                in_state.find_map(|listed| Some((&listed.health.id, listed.repair.as_ref()?)))
            else {
                continue;
            };
            lines.push(match state {
                EndpointState::Failing => {
                    format!("Once the failing endpoint {id:?} works again, retry its dead letters and waiting deliveries:")
                }
                EndpointState::Disabled => format!(
                    "Once the disabled endpoint {id:?} works again, enable it with SQL, and then retry its dead letters:"
                ),
                EndpointState::Healthy => format!("To send the dead letters of the endpoint {id:?} again:"),
            });
            lines.extend(
                repair
                    .sql
                    .iter()
                    .cloned()
                    .chain([repair.command.to_string()])
                    .map(|step| format!("  {step}")),
            );
        }
        lines
    }

    /// Returns the paragraph that follows [`Self::repair_notes`] if an endpoint is disabled.
    pub fn missed_events_note(&self, configured: &Configured) -> Option<String> {
        let disabled =
            self.endpoints.iter().find(|listed| listed.health.state() == EndpointState::Disabled)?;
        Some(missed_events_advice(configured, Some(&disabled.health)))
    }
}

/// Returns when the endpoint was disabled or began to fail.
pub fn state_since(endpoint: &EndpointHealth) -> Option<OffsetDateTime> {
    endpoint.disabled_at.or(endpoint.failing_since)
}

/// Returns `None` if the endpoint gets all types.
fn event_types(endpoint: &EndpointHealth) -> Option<Vec<String>> {
    endpoint.event_types.as_deref().map(|json| serde_json::from_str(json).unwrap_or_default())
}

pub fn event_types_summary(endpoint: &EndpointHealth) -> String {
    match event_types(endpoint).as_deref() {
        None => "(all)".to_owned(),
        Some([]) => "(none)".to_owned(),
        Some(types) => shortened(&types.join(", "), MAX_CELL_CHARS),
    }
}

/// Formats a number of deliveries, with a plus sign if there may be more.
pub fn delivery_count(count: u64) -> String {
    format!("{}{}", number(count), if count >= MAX_COUNTED_DELIVERIES.into() { "+" } else { "" })
}
