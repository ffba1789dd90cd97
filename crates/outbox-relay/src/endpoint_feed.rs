//! Tells the repairs which deliveries a configured fan-out makes.

use std::fmt;
use std::sync::Arc;

use outbox_admin::status::configured::EndpointFeed;
use outbox_routing::{EndpointRoute, FanOutSettings};
use outbox_sinks::Message;
use outbox_store::Event;
use outbox_store::routing::{EndpointHealth, NewCopy};

use crate::encode::encode;
use crate::settings::EnvelopeFormat;

/// One target of a fan-out.
struct Feed {
    fan_out: Arc<FanOutSettings>,
    index: usize,
}

/// Returns a feed for each target of the fan-out that delivers to endpoints.
pub(crate) fn endpoint_feeds(fan_out: &Arc<FanOutSettings>) -> impl Iterator<Item = Arc<dyn EndpointFeed>> {
    let targets = fan_out.targets.iter().enumerate().filter(|(_, target)| target.tenant_header.is_some());
    targets.map(|(index, _)| Arc::new(Feed { fan_out: Arc::clone(fan_out), index }) as _)
}

impl EndpointFeed for Feed {
    fn source(&self) -> &str {
        &self.fan_out.policy.name
    }

    fn target(&self) -> &str {
        &self.fan_out.targets[self.index].queue
    }

    fn delivery(&self, endpoint: &EndpointHealth, event: &Event) -> Result<Option<NewCopy>, String> {
        let (queue, route) = (self.source(), EndpointRoute::new(&self.fan_out.targets[self.index], endpoint));
        // An event with malformed headers has no tenant.
        let Ok(encoded) = encode(EnvelopeFormat::Raw, None, queue, event) else { return Ok(None) };
        let (headers, claimed_at) = (encoded.headers, event.created_at);
        route.delivery(&Message { event, queue, destination: None, headers, body: None, claimed_at })
    }
}

impl fmt::Debug for Feed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.source(), self.target())
    }
}
