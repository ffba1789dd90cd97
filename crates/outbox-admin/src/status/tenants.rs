//! Finds the source's tenant that an event came from.

use outbox_store::{AdminStore, StoreError, StoredEvent};
use uuid::Uuid;

/// Sets the tenant of each event that has one.
pub async fn label(admin: &dyn AdminStore, events: &mut [StoredEvent]) -> Result<(), StoreError> {
    if events.is_empty() {
        return Ok(());
    }
    let names = admin.tenants().await?;
    let deliveries: Vec<Uuid> =
        events.iter().filter(|event| event.endpoint().is_some()).map(|event| event.id).collect();
    if !names.is_empty() && !deliveries.is_empty() {
        let mut tenants = admin.delivery_tenants(&deliveries).await?;
        events.iter_mut().for_each(|event| event.tenant = tenants.remove(&event.id));
    }
    for event in events {
        let known =
            event.possible_tenant().filter(|name| names.binary_search_by_key(name, String::as_str).is_ok());
        event.tenant = known.map(str::to_owned);
    }
    Ok(())
}
