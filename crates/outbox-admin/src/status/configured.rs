//! The parts of a process's configuration that the diagnosis and the repairs need.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::schedule::ScheduleSummary;
use outbox_store::routing::{EndpointHealth, NewCopy};
use outbox_store::{Event, EventFilter, QueuePolicy};
use time::OffsetDateTime;

#[derive(Clone, Debug)]
pub struct Configured {
    /// The names of the configured queues.
    pub queues: Vec<String>,
    /// Those of `queues` that have `workers = true`.
    pub job_queues: Vec<String>,
    /// The policies of those that have a sink.
    pub policies: Vec<QueuePolicy>,
    /// The `destination` setting of each queue that has one. It may be a template.
    pub destinations: BTreeMap<String, String>,
    pub endpoint_feeds: Vec<Arc<dyn EndpointFeed>>,
    pub schedules: BTreeMap<String, ScheduleSummary>,
    pub sweep_interval: Duration,
    /// The URL of the source, without its secrets.
    pub source: Option<String>,
}

impl Configured {
    pub fn policy(&self, queue: &str) -> Option<&QueuePolicy> {
        self.policies.iter().find(|policy| policy.name == queue)
    }

    /// Returns the fan-outs that make the deliveries of the endpoints in `queue`.
    pub fn feeds_of(&self, queue: &str) -> impl Iterator<Item = &dyn EndpointFeed> {
        self.endpoint_feeds.iter().map(|feed| &**feed).filter(move |feed| feed.target() == queue)
    }

    /// Returns a filter for each fan-out, with which a replay creates the deliveries that the endpoint has missed since a time.
    pub fn backfills(&self, endpoint: &EndpointHealth, since: Option<OffsetDateTime>) -> Vec<EventFilter> {
        let backfill = |feed: &dyn EndpointFeed| EventFilter {
            queue: Some(feed.source().to_owned()),
            endpoint: Some(endpoint.id.clone()),
            since: since.map(OffsetDateTime::truncate_to_second),
            ..EventFilter::default()
        };
        self.feeds_of(&endpoint.queue).map(backfill).collect()
    }
}

/// The fan-out from one queue to a queue that delivers to endpoints.
pub trait EndpointFeed: Debug + Send + Sync {
    fn source(&self) -> &str;

    fn target(&self) -> &str;

    /// Returns the delivery that the fan-out makes of an event for this endpoint, if it makes one.
    fn delivery(&self, endpoint: &EndpointHealth, event: &Event) -> Result<Option<NewCopy>, String>;
}
