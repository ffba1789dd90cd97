//! Finds the copies that fan-out has made of an event, and the origin of a copy.
//!
//! No index leads from an event to its copies. Their ids are derived from the event's, so the id of each possible copy is looked up.

use std::collections::BTreeSet;

use outbox_runtime::routing::Original;
use outbox_store::routing::{EndpointFilter, ORIGIN_HEADER};
use outbox_store::sources::ROW_SEQ_HEADER;
use outbox_store::{EventFilter, EventHistory, EventState, Store, StoreError, StoredEvent};
use serde::Serialize;
use serde_json::{Map, Value};
use uuid::Uuid;

use crate::format::number;
use crate::input::filter::state_label;
use crate::status::tenants;
use crate::status::view::{View, with_timeout};
use crate::why::job_details::hide_result;
use outbox_runtime::hints::quoted;

pub const HEADINGS: [&str; 4] = ["COPIES IN QUEUE", "ENDPOINT", "STATE", "ID"];

/// Maximum number of copies that are shown.
const MAX_COPIES: usize = 100;

/// Maximum number of endpoints whose copies are looked up.
const MAX_ENDPOINTS: u32 = 2000;

/// Maximum number of header values that are tried as the event's tenant.
const MAX_TENANTS: usize = 32;

/// An event's place in a fan-out. The keys are part of `outbox show --format json`, and are stable across releases.
#[derive(Debug, Serialize)]
pub struct Copies {
    /// If the event is a copy, the id of its source, which may have been deleted.
    pub origin: Option<Uuid>,
    /// If the event is a delivery to a customer endpoint, the id of that endpoint.
    pub endpoint: Option<String>,
    /// Dead letters come first, and delivered copies last.
    #[serde(rename = "copies")]
    pub listed: Vec<ListedCopy>,
    #[serde(rename = "copies_are_complete")]
    is_complete: bool,
    /// Explains why `listed` is incomplete.
    #[serde(skip)]
    pub notes: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct ListedCopy {
    pub endpoint: Option<String>,
    #[serde(flatten)]
    pub event: StoredEvent,
}

impl Copies {
    pub async fn of(store: &dyn Store, view: &View, history: &EventHistory) -> Result<Self, StoreError> {
        let source = &history.event;
        let headers: Map<String, Value> =
            history.headers.as_deref().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let queues: BTreeSet<&str> =
            view.queues.iter().map(|queue| &*queue.queue).chain(view.known_queues()).collect();
        let (endpoints, has_all_endpoints) = with_timeout(possible_endpoints(store, &headers)).await?;
        let targets = queues.iter().map(|queue| (*queue, None));
        let targets = targets.chain(endpoints.iter().map(|(queue, id)| (&**queue, Some(&**id))));
        let original = Original::new(source.id, source.seq, headers.get(ROW_SEQ_HEADER).map(text).as_deref());
        let ids = targets.flat_map(|(queue, endpoint)| original.copy_ids(queue, endpoint).iter());
        // An empty list would match every event, so include the source.
        let ids = EventFilter::ids(ids.chain([source.id]).collect());
        let mut copies = with_timeout(store.admin().find(&ids, u32::MAX, u32::MAX)).await?.events;
        copies.retain(|copy| copy.id != source.id);
        tenants::label(store.admin(), &mut copies).await?;
        // A copy's own page has its result.
        copies
            .iter_mut()
            .filter(|copy| view.jobs.contains_key(&copy.queue))
            .for_each(|job| _ = hide_result(job));
        copies.sort_by_key(|copy| {
            (copy.state != EventState::Failed, copy.state == EventState::Delivered, copy.seq)
        });

        let mut notes = Vec::new();
        // The receipt of a fan-out lists the queues that got copies. That of a job is its result.
        let receipt = source.receipt.as_deref().filter(|_| !view.jobs.contains_key(&source.queue));
        let is_missing =
            |queue: &&str| queues.contains(queue) && copies.iter().all(|copy| copy.queue != *queue);
        let missing: Vec<&str> =
            receipt.iter().flat_map(|text| text.split(", ")).filter(is_missing).collect();
        if !missing.is_empty() {
            notes.push(format!(
                "Found no copy in {}. It was deleted or moved, or its endpoint was deleted or cannot be read.",
                quoted(&missing)
            ));
        }
        if copies.len() > MAX_COPIES {
            notes.push(format!(
                "Showing {MAX_COPIES} of {} copies, undelivered ones first.",
                number(copies.len() as u64)
            ));
        }
        if !has_all_endpoints {
            notes.push(
                "Not all endpoints were checked for copies. The view outbox_deliveries has every delivery."
                    .to_owned(),
            );
        }
        let listed = |event: StoredEvent| ListedCopy { endpoint: event.endpoint().map(str::to_owned), event };
        Ok(Self {
            origin: headers.get(ORIGIN_HEADER).and_then(|id| id.as_str()?.parse().ok()),
            endpoint: source.endpoint().map(str::to_owned),
            listed: copies.into_iter().take(MAX_COPIES).map(listed).collect(),
            is_complete: notes.is_empty(),
            notes,
        })
    }

    /// Returns the fields that `outbox show` adds for a copy.
    pub fn facts(&self) -> impl Iterator<Item = [String; 2]> {
        let facts = [("origin", self.origin.map(|id| id.to_string())), ("endpoint", self.endpoint.clone())];
        facts.into_iter().filter_map(|(name, value)| Some([name.to_owned(), value?]))
    }

    /// Returns the cells for [`HEADINGS`].
    pub fn rows(&self) -> Vec<[String; 4]> {
        let row = |ListedCopy { endpoint, event }: &ListedCopy| {
            let endpoint = endpoint.as_deref().unwrap_or("-");
            [&event.queue, endpoint, state_label(event), &event.id.to_string()].map(str::to_owned)
        };
        self.listed.iter().map(row).collect()
    }
}

/// Returns a header's value as a message has it.
fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns the queue and id of the endpoints that may have a copy of an event with these headers, and whether that is all of them.
async fn possible_endpoints(
    store: &dyn Store,
    headers: &Map<String, Value>,
) -> Result<(Vec<(String, String)>, bool), StoreError> {
    // An event without headers has no tenant.
    if headers.is_empty() {
        return Ok((Vec::new(), true));
    }
    let store = store.routing();
    // Only the sink's configuration says which header names the tenant, and this process may not have it.
    let tenants: BTreeSet<String> =
        headers.values().map(text).filter(|tenant| !tenant.contains('\0')).collect();
    let (mut found, has_all_tenants) = (Vec::new(), tenants.len() <= MAX_TENANTS);
    if store.endpoint_health(&EndpointFilter::default(), 1).await?.is_empty() {
        return Ok((found, true));
    }
    for tenant in tenants.into_iter().take(MAX_TENANTS) {
        let filter = EndpointFilter { tenant: Some(tenant), ..EndpointFilter::default() };
        let endpoints = store.endpoint_health(&filter, MAX_ENDPOINTS + 1).await?;
        found.extend(endpoints.into_iter().map(|endpoint| (endpoint.queue, endpoint.id)));
        if found.len() > MAX_ENDPOINTS as usize {
            found.truncate(MAX_ENDPOINTS as usize);
            return Ok((found, false));
        }
    }
    Ok((found, has_all_tenants))
}
