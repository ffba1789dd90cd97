//! Checks the endpoint that a filter names, and suggests how to repair an endpoint.

use anyhow::{Context, bail};
use outbox_store::routing::{EndpointFilter, EndpointHealth, EndpointState};
use outbox_store::{ChangeKind, EventFilter, Store, StoreError};

use crate::command_line::CommandLine;
use crate::input::names::most_similar;
use crate::status::view::SEARCH_WINDOW;

/// Maximum number of endpoints whose ids are compared with an unknown one.
const MAX_COMPARED_ENDPOINTS: u32 = 10_000;

/// The steps that resume deliveries to an endpoint once its receiver works again.
pub struct Repair {
    /// The statement that enables the endpoint. It must run before the command.
    pub sql: Option<String>,
    pub command: CommandLine,
}

impl Repair {
    /// Returns `None` for a healthy endpoint without dead letters. `table` is the name of the endpoints' table in SQL.
    pub fn of(endpoint: &EndpointHealth, dead_letters: u64, table: &str) -> Option<Self> {
        let sql = match endpoint.state() {
            EndpointState::Healthy if dead_letters == 0 => return None,
            EndpointState::Healthy | EndpointState::Failing => None,
            EndpointState::Disabled => Some(enable_sql(&endpoint.id, table)),
        };
        Some(Self { sql, command: CommandLine::new("retry").option("endpoint", &endpoint.id) })
    }
}

fn enable_sql(id: &str, table: &str) -> String {
    format!("UPDATE {table} SET disabled_at = NULL WHERE id = '{}';", id.replace('\'', "''"))
}

async fn find(store: &dyn Store, id: &str) -> Result<Option<EndpointHealth>, StoreError> {
    let filter = EndpointFilter { ids: Some(vec![id.to_owned()]), ..EndpointFilter::default() };
    Ok(store.routing().endpoint_health(&filter, 1).await?.pop())
}

/// Returns the endpoint, or explains why it cannot get new deliveries.
pub(super) async fn require_enabled(store: &dyn Store, id: &str) -> anyhow::Result<EndpointHealth> {
    let table = store.routing().endpoints_table().await?;
    let endpoint = find(store, id).await?;
    let endpoint = endpoint
        .with_context(|| format!("found no endpoint {id:?}: see `{}`", CommandLine::new("endpoints")))?;
    if endpoint.state() == EndpointState::Disabled {
        bail!(
            "the endpoint {id:?} is disabled, so it gets no new deliveries. To enable it, run: {}",
            enable_sql(id, &table)
        );
    }
    Ok(endpoint)
}

/// Explains why a filter has matched nothing, if its endpoint is unknown or belongs to another queue than the filter's. The
/// deliveries of a deleted or moved endpoint remain, so an endpoint that has deliveries is always accepted.
pub async fn require_known(store: &dyn Store, filter: &EventFilter) -> anyhow::Result<()> {
    let Some(id) = &filter.endpoint else { return Ok(()) };
    let endpoint = find(store, id).await?;
    let is_searched =
        |endpoint: &EndpointHealth| filter.queue.as_ref().is_none_or(|queue| *queue == endpoint.queue);
    let deliveries =
        EventFilter { endpoint: Some(id.clone()), queue: filter.queue.clone(), ..EventFilter::default() };
    if endpoint.as_ref().is_some_and(is_searched)
        || !store.admin().find(&deliveries, SEARCH_WINDOW, 1).await?.events.is_empty()
    {
        return Ok(());
    }
    match endpoint {
        Some(endpoint) => bail!(
            "the endpoint {id:?} belongs to queue {:?}: omit --queue. Only `outbox replay` accepts a source queue, and it needs the \
             configuration with that queue's fan_out",
            endpoint.queue
        ),
        None => {
            let all =
                store.routing().endpoint_health(&EndpointFilter::default(), MAX_COMPARED_ENDPOINTS).await?;
            let known: Vec<String> = all.into_iter().map(|endpoint| endpoint.id).collect();
            let similar = (!known.is_empty())
                .then(|| format!(". The most similar ids are: {}", most_similar(id, &known)));
            bail!(
                "found no endpoint {id:?} and no deliveries to it: see `{}`{}",
                CommandLine::new("endpoints"),
                similar.unwrap_or_default()
            )
        }
    }
}

/// Returns a warning if the change sends deliveries to a disabled endpoint.
pub(super) async fn disabled_warning(
    store: &dyn Store,
    change: ChangeKind,
    filter: &EventFilter,
) -> Result<Option<String>, StoreError> {
    let sends =
        matches!(change, ChangeKind::Retry | ChangeKind::RetryNow | ChangeKind::Replay | ChangeKind::Copy);
    let Some(id) = filter.endpoint.as_ref().filter(|_| sends) else { return Ok(None) };
    if find(store, id).await?.is_none_or(|endpoint| endpoint.state() != EndpointState::Disabled) {
        return Ok(None);
    }
    let sql = enable_sql(id, &store.routing().endpoints_table().await?);
    Ok(Some(format!(
        "the endpoint {id:?} is disabled, so its deliveries will become dead letters. To enable it, run: {sql}"
    )))
}
