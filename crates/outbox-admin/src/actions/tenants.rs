//! Removes a tenant of a source from the store, so that a new tenant with its name inherits nothing.

use std::time::Instant;

use anyhow::{Context, bail, ensure};
use outbox_store::routing::EndpointFilter;
use outbox_store::{EventFilter, EventState, Store, turn_of_claims};

use super::queues::PURGE_BATCH_SIZE;
use crate::action_kind::ActionKind;
use crate::command_line::CommandLine;
use crate::format::events;
use crate::input::names::require_known_tenant;

/// Deletes the finished events of a tenant that has no others, and the records of its rows, on behalf of `who`. Returns the number of
/// deleted events. `databases` has the names that match the source's pattern.
pub async fn forget(store: &dyn Store, name: &str, databases: &[String], who: &str) -> anyhow::Result<u64> {
    let admin = store.admin();
    require_known_tenant(admin, Some(name)).await?;
    // Without its records, the relay would copy the rows of that database again.
    ensure!(
        !databases.iter().any(|database| database == name),
        "cannot remove tenant {name:?}: its database still matches source.url. Drop the database first"
    );
    let of_tenant = EndpointFilter { tenant: Some(name.to_owned()), ..EndpointFilter::default() };
    let routing = store.routing();
    let endpoints = async {
        routing.require_readable_endpoints().await?;
        routing.endpoint_health(&of_tenant, 1).await
    };
    let endpoints = endpoints.await;
    ensure!(
        endpoints.with_context(|| format!("cannot check whether tenant {name:?} has endpoints"))?.is_empty(),
        "cannot remove tenant {name:?}: its endpoints would get the events of a new tenant with this name. First delete them (see `{}`)",
        CommandLine::new("endpoints").option("tenant", name)
    );
    // The token shows whether a reader commits another batch after the searches below.
    let state = store
        .sources()
        .state(name)
        .await?
        .with_context(|| format!("tenant {name:?} has just been removed"))?;
    let mut filter = EventFilter {
        tenant: Some(name.to_owned()),
        states: vec![EventState::Waiting, EventState::InFlight, EventState::Failed],
        ..EventFilter::default()
    };
    let unfinished = admin.ids(&filter).await?.len() as u64;
    if unfinished > 0 {
        let [cancel, discard] =
            ["cancel", "failed discard"].map(|command| CommandLine::new(command).option("tenant", name));
        bail!(
            "cannot remove tenant {name:?}: it has {} waiting, in flight or failed. First cancel the waiting events (`{cancel}`) and discard the failed events (`{discard}`)",
            events(unfinished)
        );
    }

    filter.states = vec![EventState::Delivered, EventState::Discarded];
    let mut deleted = 0;
    for batch in admin.ids(&filter).await?.chunks(PURGE_BATCH_SIZE as usize) {
        let started = Instant::now();
        deleted += admin.delete_finished(batch).await?;
        tokio::time::sleep(turn_of_claims(started.elapsed(), rand::random())).await;
    }
    filter.states.clear();
    ensure!(
        admin.ids(&filter).await?.is_empty() && admin.forget_tenant(name, state.token).await?,
        "cannot remove tenant {name:?}: its events have changed meanwhile, and only {deleted} finished ones were deleted. Repeat the command"
    );
    admin.begin_action(who, ActionKind::ForgetTenant.name(), name).await?;
    Ok(deleted)
}
