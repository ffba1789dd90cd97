//! Finds the event types that most endpoints reject, which points to the application that writes them.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use outbox_store::{AdminStore, EventFilter, EventState, StoreError, StoredEvent};
use time::OffsetDateTime;

const MIN_REJECTING_ENDPOINTS: usize = 3;
const MAX_REJECTION_AGE: Duration = Duration::from_hours(24);
const MAX_SCANNED_DELIVERIES: u32 = 5000;
const MAX_READ_DELIVERIES: u32 = 1000;

/// An event type, with the number of endpoints that reject it and the latest error.
#[derive(Debug)]
pub(crate) struct RejectedType {
    pub(crate) name: String,
    pub(crate) endpoints: u64,
    pub(crate) error: String,
}

/// The result of one delivery.
#[derive(Clone, Copy)]
struct Response<'a> {
    seq: i64,
    event_type: &'a str,
    endpoint: &'a str,
    error: Option<&'a str>,
}

impl<'a> Response<'a> {
    fn of(event: &'a StoredEvent) -> Option<Self> {
        let error = event.last_error.as_deref().filter(|_| event.state != EventState::Delivered);
        Some(Self {
            seq: event.seq,
            event_type: event.event_type.as_deref()?,
            endpoint: event.endpoint()?,
            error,
        })
    }
}

/// Compares the latest deliveries of a queue that has `enabled` endpoints.
pub(super) async fn read(
    admin: &dyn AdminStore,
    queue: &str,
    enabled: u64,
    now: OffsetDateTime,
) -> Result<Vec<RejectedType>, StoreError> {
    let mut filter = EventFilter {
        queue: Some(queue.to_owned()),
        error: Some("HTTP ".to_owned()),
        states: vec![EventState::Waiting, EventState::InFlight, EventState::Failed],
        ..EventFilter::default()
    };
    let mut events = admin.find(&filter, MAX_SCANNED_DELIVERIES, MAX_READ_DELIVERIES).await?.events;
    events.retain(|event| !event.is_snoozed && now - event.created_at < MAX_REJECTION_AGE);
    if events.len() >= MIN_REJECTING_ENDPOINTS {
        (filter.states, filter.error) = (vec![EventState::Delivered], None);
        events.extend(admin.find(&filter, MAX_READ_DELIVERIES, MAX_READ_DELIVERIES).await?.events);
    }
    Ok(compare(events.iter().filter_map(Response::of).collect(), enabled))
}

fn compare(mut responses: Vec<Response<'_>>, enabled: u64) -> Vec<RejectedType> {
    responses.sort_by_key(|response| response.seq);
    let mut latest = BTreeMap::<&str, BTreeMap<&str, Response<'_>>>::new();
    let mut working = HashSet::new();
    for response in responses {
        latest.entry(response.event_type).or_default().insert(response.endpoint, response);
        working.extend(response.error.is_none().then_some(response.endpoint));
    }
    let rejected = latest.into_iter().filter_map(|(name, by_endpoint)| {
        let (mut rejected, accepted): (Vec<_>, Vec<_>) =
            by_endpoint.into_values().partition(|response| response.error.is_some());
        // A few dead endpoints reject every type.
        if rejected.len() as u64 * 2 <= enabled {
            rejected.retain(|response| working.contains(response.endpoint));
        }
        rejected.sort_by_key(|response| response.seq);
        let (first_seq, error) = (rejected.first()?.seq, rejected.last()?.error?);
        // Endpoints that last got the type before a deployment do not show that it still works.
        let accepted_since = accepted.iter().filter(|response| response.seq > first_seq).count();
        (rejected.len() >= MIN_REJECTING_ENDPOINTS && rejected.len() > accepted_since).then(|| RejectedType {
            name: name.to_owned(),
            endpoints: rejected.len() as u64,
            error: error.to_owned(),
        })
    });
    rejected.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_is_named_only_while_most_of_its_working_endpoints_reject_it() {
        // Each word has an endpoint, a type, and whether the delivery was accepted.
        for (history, enabled, expected) in [
            ("aX- bX- cX-", 3, "X"),
            ("aX- bX- cX-", 100, ""),
            ("aX- aX- bX-", 2, ""),
            ("dX+ eX+ fX+ aX- bX- cX- gX+ aY+ bY+ cY+", 100, "X"),
            ("aX- bX- cX- dX+ eX+ fX+ aY+ bY+ cY+", 100, ""),
            ("aX- bX- cX- aX+", 3, ""),
        ] {
            let responses = history.split(' ').zip(0..).map(|(word, seq)| Response {
                seq,
                endpoint: &word[..1],
                event_type: &word[1..2],
                error: word.ends_with('-').then_some("HTTP 400"),
            });
            let names: String =
                compare(responses.collect(), enabled).into_iter().map(|one| one.name).collect();
            assert_eq!(names, expected, "{history}");
        }
    }
}
