//! Decides which copies an event gets, and what they contain.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use outbox_runtime::routing::Original;
use outbox_runtime::trace_context::{TRACEPARENT, TRACESTATE};
use outbox_sinks::Message;
use outbox_store::routing::{EndpointHealth, NewCopy, ORIGIN_HEADER, TENANT_HEADER};
use outbox_store::sources::{ROW_SEQ_HEADER, SOURCE_HEADER};
use outbox_store::{Event, REPLAY_HEADER};
use serde::Serializer;

use crate::filter::{FanOutSettings, FanOutTarget};

const CONTENT_TYPE: &str = "content-type";

/// PostgreSQL's indexes may not have room for a longer queue name and key together.
const MAX_KEY_BYTES: usize = 2600;

/// The most that an endpoint adds to a key: the prefix, the endpoint's id and a slash.
const MAX_ENDPOINT_KEY_BYTES: usize = 74;

/// An event that its filters have accepted.
pub(crate) struct Routed<'m> {
    /// The event's position in the batch.
    pub(crate) index: usize,
    pub(crate) event: &'m Event,
    headers: Vec<(&'m str, &'m str)>,
    pub(crate) targets: Vec<usize>,
}

/// The endpoints of one tenant, each with its event types unless it wants all.
pub(crate) type Subscribers = Vec<(String, Option<HashSet<String>>)>;

impl<'m> Routed<'m> {
    /// Evaluates the filters. The error says why the event must become a dead letter.
    pub(crate) fn new(
        index: usize,
        message: &'m Message<'m>,
        settings: &FanOutSettings,
    ) -> Result<Self, String> {
        let event = message.event;
        let headers = own_headers(message);
        let targets = settings.select(message.queue, event, &headers)?;
        let routed = Self { index, event, headers, targets };
        for target in routed.targets.iter().map(|target| &settings.targets[*target]) {
            check_key_length(event, target)?;
            if let (Some(header), None) = (&target.tenant_header, routed.tenant(target)) {
                return Err(format!(
                    "the event matches the filter of queue {:?}, but has no valid header {header:?}, so it cannot reach a \
                     customer; the name is case-sensitive. If such events are not for customers, exclude their type in \
                     that filter",
                    target.queue
                ));
            }
        }
        Ok(routed)
    }

    /// No database can store a NUL character in a tenant's name.
    pub(crate) fn tenant(&self, target: &FanOutTarget) -> Option<&str> {
        self.header(target.tenant_header.as_deref()?).filter(|tenant| !tenant.contains('\0'))
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().rfind(|(header, _)| *header == name).map(|(_, value)| *value)
    }

    pub(crate) fn copies(
        &self,
        target: &FanOutTarget,
        subscribers: &HashMap<String, Subscribers>,
    ) -> Vec<NewCopy> {
        let (event, origin) = (self.event, self.event.id.to_string());
        let original = Original::new(event.id, event.seq, self.header(ROW_SEQ_HEADER));
        let own_headers = self.headers.iter().copied();
        let copy = |headers: &Arc<str>, endpoint: Option<&String>| NewCopy {
            ids: original.copy_ids(&target.queue, endpoint.map(String::as_str)),
            source_id: event.id,
            source_seq: event.seq,
            queue: Arc::clone(&target.queue),
            headers: Arc::clone(headers),
            keeps_destination: target.keeps_destination,
            endpoint: endpoint.cloned(),
        };
        if target.tenant_header.is_none() {
            let is_replaced =
                |name: &str| [ORIGIN_HEADER, REPLAY_HEADER].iter().any(|own| own.eq_ignore_ascii_case(name));
            let kept = own_headers.filter(|(name, _)| !is_replaced(name));
            return vec![copy(&to_json(kept.chain([(ORIGIN_HEADER, &*origin)])), None)];
        }
        let Some((tenant, endpoints)) =
            self.tenant(target).and_then(|tenant| subscribers.get_key_value(tenant))
        else {
            return Vec::new();
        };
        // The relay's spans need the trace context, and searches need the source's tenant. The sink sends neither to the endpoint.
        let is_kept = |name: &str| {
            [CONTENT_TYPE, SOURCE_HEADER].contains(&name)
                || [TRACEPARENT, TRACESTATE].iter().any(|own| own.eq_ignore_ascii_case(name))
        };
        // PostgreSQL could not read the delivery log if a header had a NUL character.
        let kept = own_headers.filter(|(name, value)| is_kept(name) && !value.contains('\0'));
        let headers = to_json(kept.chain([(ORIGIN_HEADER, &*origin), (TENANT_HEADER, tenant)]));
        let wants =
            |types: &HashSet<String>| event.event_type.as_ref().is_some_and(|own| types.contains(own));
        let matching = endpoints.iter().filter(|(_, types)| types.as_ref().is_none_or(wants));
        matching.map(|(endpoint, _)| copy(&headers, Some(endpoint))).collect()
    }
}

/// The part of a fan-out that leads to one endpoint.
pub struct EndpointRoute<'t> {
    target: &'t FanOutTarget,
    subscribers: HashMap<String, Subscribers>,
}

impl<'t> EndpointRoute<'t> {
    /// `target` must be the endpoint's queue, and must deliver to endpoints.
    #[must_use]
    pub fn new(target: &'t FanOutTarget, endpoint: &EndpointHealth) -> Self {
        let types = endpoint.event_types.as_ref().map(|json| serde_json::from_str(json).unwrap_or_default());
        Self {
            target,
            subscribers: HashMap::from([(endpoint.tenant.clone(), vec![(endpoint.id.clone(), types)])]),
        }
    }

    /// Returns the delivery that the fan-out makes of an event for this endpoint, if it makes one.
    pub fn delivery(&self, message: &Message<'_>) -> Result<Option<NewCopy>, String> {
        let routed =
            Routed { index: 0, event: message.event, headers: own_headers(message), targets: Vec::new() };
        // The filter comes last, so that it cannot fail on another tenant's event.
        match routed.copies(self.target, &self.subscribers).pop() {
            Some(copy) if self.target.matches(message.queue, routed.event, &routed.headers)? => {
                check_key_length(routed.event, self.target).map(|()| Some(copy))
            }
            _ => Ok(None),
        }
    }
}

fn check_key_length(event: &Event, target: &FanOutTarget) -> Result<(), String> {
    let FanOutTarget { queue, tenant_header, .. } = target;
    let added = queue.len() + tenant_header.as_ref().map_or(0, |_| MAX_ENDPOINT_KEY_BYTES);
    if added + event.aggregate_type.len() + event.aggregate_id.len() > MAX_KEY_BYTES {
        return Err(format!("the key is too long for a copy in queue {queue:?}; use a shorter aggregate_id"));
    }
    Ok(())
}

/// Keeps the order of the headers, and any that are repeated.
fn to_json<'h>(headers: impl Iterator<Item = (&'h str, &'h str)>) -> Arc<str> {
    let mut json = Vec::new();
    serde_json::Serializer::new(&mut json).collect_map(headers).expect("strings can be written to memory");
    String::from_utf8_lossy(&json).into()
}

/// Returns the application's headers, without those that the relay derives from the event's columns.
fn own_headers<'m>(message: &'m Message<'m>) -> Vec<(&'m str, &'m str)> {
    let content_type = message.event.content_type.as_deref().or(message.event.payload.default_content_type());
    let is_derived = |name: &str, value| {
        name.starts_with("outbox-") || (name == CONTENT_TYPE && Some(value) == content_type)
    };
    let headers = message.headers.iter().map(|(name, value)| (&**name, &**value));
    headers.filter(|(name, value)| !is_derived(name, *value)).collect()
}
