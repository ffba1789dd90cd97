//! Finds the databases to which an application enqueues, but which the source does not include. Nothing would report their rows.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::database::Catalog;
use crate::source::SourceError;

/// An unreachable database must not prevent a start.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(3);
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the sorted labels of the uncovered databases. It skips those that lack `outbox_tasks`, are read-only or cannot be reached.
pub async fn uncovered<'w>(
    source: &dyn Catalog,
    writers: impl IntoIterator<Item = (&'w str, Box<dyn Catalog>)>,
) -> Vec<&'w str> {
    let check = async |(label, writer): (&'w str, Box<dyn Catalog>)| {
        let result = timeout(DATABASE_TIMEOUT, is_uncovered(source, &*writer)).await;
        writer.close().await;
        let result = result.unwrap_or_else(|_| Err("it does not respond".into())).inspect_err(|error| {
            warn!(database = label, %error, "cannot check that the source includes this database");
        });
        (label, result.unwrap_or(false))
    };
    let checks = stream::iter(writers).map(check).buffer_unordered(source.max_connections());
    let results: BTreeMap<_, _> = checks.take_until(sleep(SEARCH_TIMEOUT)).collect().await;
    results.into_iter().filter_map(|(label, is_uncovered)| is_uncovered.then_some(label)).collect()
}

async fn is_uncovered(source: &dyn Catalog, writer: &dyn Catalog) -> Result<bool, SourceError> {
    match writer.source("").locate().await {
        Ok(location) => Ok(!source.includes(&location).await?),
        Err(SourceError::Absent(_)) => Ok(false),
        Err(error) => Err(error),
    }
}
