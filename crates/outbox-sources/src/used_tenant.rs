//! Lets a new store find out whether it takes the place of another, whose endpoints it lacks.

use std::time::Duration;

use futures_util::StreamExt;
use outbox_store::StoreError;
use outbox_store::sources::SourceStore;
use tokio::time::{Instant, timeout};

use crate::database::{Catalog, for_each_source};
use crate::protocol::lease::register;
use crate::source::INITIAL_TOKEN;

/// A search takes this long only if very many tenants have never been read, as in a new installation.
const MAX_SEARCH_DURATION: Duration = Duration::from_secs(5);

/// Returns whether a store has read one of the sources, as far as a short search can tell.
pub async fn has_been_read(catalog: &dyn Catalog) -> bool {
    let search = async {
        let names = catalog.names().await.unwrap_or_default();
        let extents = for_each_source(catalog, names, |_, mut source| async move { source.extent().await });
        let readers = extents.filter_map(async |(_, extent)| extent.ok()?.reader);
        readers.any(async |reader| reader.token != INITIAL_TOKEN).await
    };
    timeout(MAX_SEARCH_DURATION, search).await.unwrap_or(false)
}

/// Searches for a tenant that has been read, and registers it if the store does not know it. This must precede the first turn,
/// because a tenant that was never read shows no sign of a lost store.
pub(crate) async fn register_used_tenant(
    store: &dyn SourceStore,
    catalog: &dyn Catalog,
    names: Vec<String>,
) -> Result<(), StoreError> {
    let deadline = Instant::now() + MAX_SEARCH_DURATION;
    let searches = for_each_source(catalog, names, |name, mut tenant| async move {
        if store.state(&name).await?.is_some() {
            return Ok(true);
        }
        // The tenant's reader reports its errors.
        match tenant.extent().await.ok().and_then(|extent| extent.reader) {
            Some(reader) if reader.token != INITIAL_TOKEN => {
                register(store, &name, &reader).await.map(|_| true)
            }
            _ => Ok(false),
        }
    });
    let mut searches = std::pin::pin!(searches);
    while let Some((_, is_used)) = searches.next().await {
        if is_used? || Instant::now() >= deadline {
            break;
        }
    }
    Ok(())
}
