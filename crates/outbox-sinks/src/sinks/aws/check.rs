//! Health, connectivity and destination checks. A missing permission to inspect is never a failure.

use tokio::time::Instant;

use super::connection::Connection;
use super::errors::Failure;
use super::message::is_fifo;
use super::region::SinkRegion;
use super::service::Service;
use crate::interface::{ErrorKind, SendError};
use crate::shared::check_summary::with_warnings;

/// Checks that the service is reachable and accepts the credentials.
pub(super) async fn health<S: Service>(
    connection: &Connection<S>,
    region: &SinkRegion,
    deadline: Instant,
) -> Result<String, SendError> {
    let response = connection
        .call(deadline, |client| async move {
            region.record(client.region());
            client.ping().await
        })
        .await;
    let address = connection.address();
    match response {
        Ok(()) => Ok(format!("{address} responds")),
        // The action that the check uses may be denied or throttled while sending works.
        Err(failure) if failure.is_denied() || failure.kind() == ErrorKind::Throttled => {
            Ok(format!("{address} responds"))
        }
        Err(failure) => Err(SendError::new(failure.kind(), failure.describe(&address))),
    }
}

pub(super) async fn look_up<S: Service>(
    connection: &Connection<S>,
    region: &SinkRegion,
    destination: &str,
    deadline: Instant,
) -> Result<String, String> {
    S::validate(destination)?;
    let response = connection
        .call(deadline, |client| async move {
            region.record(client.region());
            region.validate::<S>(destination).map_err(Failure::OtherRegion)?;
            client.look_up(destination).await
        })
        .await;
    let describe = |failure: Failure| failure.describe(&format!("{} {destination}", S::DESTINATION));
    let summary = response.map_err(describe)?;
    let warnings = connection
        .call(deadline, |client| async move { client.durability_warnings(destination).await })
        .await
        .unwrap_or_else(|failure| vec![format!("the settings cannot be read: {}", describe(failure))]);
    Ok(with_warnings(summary, warnings))
}

/// Returns a warning if `destination`, which may be a template, is certainly a standard queue or topic.
pub(super) fn order_warning<S: Service>(destination: &str) -> Option<String> {
    let noun = S::DESTINATION;
    (!is_fifo(destination) && !destination.ends_with('}')).then(|| {
        format!(
            "{destination} is a standard {noun}, so consumers may receive a key's events out of order: use a FIFO \
             {noun}, whose name ends in .fifo, or set `ordering = \"none\"`"
        )
    })
}
