//! Groups dead letters, or retries, by queue, event type and error.

use std::collections::HashMap;

use outbox_store::{AdminStore, EventFilter, EventState, FoundEvents, StoreError, StoredEvent};
use serde::Serialize;
use sha2::{Digest, Sha256};
use time::OffsetDateTime;
use uuid::Uuid;

use super::error_text::{common, without_numbers};
use super::tenants;
use crate::command_line::is_copyable;
use crate::format::figure;
use crate::input::filter::resolve_key;

/// Maximum number of events scanned per queue when a search cannot use an index.
pub const SEARCH_WINDOW: u32 = 100_000;

/// The number of events to read per query when searching for the members of a group.
const PAGE_SIZE: u32 = 1000;

/// Filter values longer than this are omitted from the command suggested for a group.
const MAX_HINT_BYTES: usize = 80;

/// The length in bytes of a group id, which is a truncated hash.
const GROUP_ID_BYTES: usize = 6;

/// Dead letters or retries with the same queue, event type and error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Group {
    /// Identifies the group: the value for `--group`.
    #[serde(rename = "group")]
    pub group_id: String,
    pub queue: String,
    pub event_type: Option<String>,
    /// The error of the most recent event. Other errors in the group may contain different numbers or ids.
    pub error: String,
    /// The longest text that all errors in the group share, usable with `--error`.
    pub(crate) common: String,
    pub count: u64,
    /// Whether `count`, `first` and `last` come from a sample.
    pub is_estimate: bool,
    #[serde(with = "time::serde::rfc3339")]
    pub first: OffsetDateTime,
    #[serde(with = "time::serde::rfc3339")]
    pub last: OffsetDateTime,
    /// The id of the most recent event.
    pub example: Uuid,
    /// The events that were read, newest first.
    #[serde(skip)]
    pub events: Vec<StoredEvent>,
    /// How many of `events` are known to be the group's latest.
    #[serde(skip)]
    pub latest: usize,
}

impl Group {
    pub(super) fn estimated(self) -> Self {
        Self { is_estimate: true, ..self }
    }

    /// Formats the count as `12`, or as `~12,000` if it is an estimate.
    pub fn figure(&self) -> String {
        figure(self.count, self.is_estimate)
    }

    /// Returns a filter on this group's queue, event type and error text. The filter makes the suggested
    /// command readable and fast. It can also match other groups, so combine it with the group id.
    pub fn filter(&self, within: &EventFilter) -> EventFilter {
        let hint = |text: &str| {
            let is_readable =
                (1..=MAX_HINT_BYTES).contains(&text.len()) && text.trim() == text && is_copyable(text);
            is_readable.then(|| text.to_owned())
        };
        let mut filter = within.clone();
        filter.states = vec![EventState::Failed];
        filter.queue = filter.queue.or_else(|| hint(&self.queue));
        filter.event_type = filter.event_type.or_else(|| hint(self.event_type.as_deref()?));
        // Do not filter on an error that contains a backslash. The store displays undecodable bytes as
        // backslash escapes, and searching for the escaped text would find nothing.
        filter.error = filter.error.or_else(|| hint(&self.common).filter(|_| !self.error.contains('\\')));
        filter
    }
}

/// Returns whether an unfinished event has failed or lost a lease. One that waits for its destination is not a retry.
pub(crate) fn is_retry(event: &StoredEvent) -> bool {
    matches!(event.state, EventState::Waiting | EventState::InFlight)
        && event.last_error.is_some()
        && (event.retry_count > 0 || event.lost_count > 0)
        && !event.is_snoozed
}

/// Retries have other ids than dead letters with the same error, so that an id selects only the kind that was listed.
pub(crate) fn group_id_of(event: &StoredEvent) -> String {
    let error = without_numbers(event.last_error.as_deref().unwrap_or_default());
    let kind = if is_retry(event) { "retry" } else { "" };
    let name = format!("{kind}{:?}", (&event.queue, &event.event_type, error));
    hex::encode(&Sha256::digest(name)[..GROUP_ID_BYTES])
}

/// Parses the value of `--group`.
pub fn parse_id(text: &str) -> Result<String, &'static str> {
    let is_valid = text.len() == 2 * GROUP_ID_BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid
        .then(|| text.to_ascii_lowercase())
        .ok_or("copy the group's id from `outbox failed groups` or `outbox backlog`")
}

/// Returns the ids of the events that belong to the group and match the filter, in `seq` order.
/// Discarded events are included only if `filter.states` contains `Discarded`.
pub async fn members(
    admin: &dyn AdminStore,
    filter: &EventFilter,
    group_id: &str,
) -> Result<Vec<Uuid>, StoreError> {
    use EventState::{Discarded, Failed, InFlight, Waiting};
    let filter = resolve_key(admin, filter, u32::MAX).await?;
    let is_wanted = |state: &EventState| {
        if filter.states.is_empty() { *state != Discarded } else { filter.states.contains(state) }
    };
    let (mut dead_letters, mut retries) = (filter.clone(), filter.clone());
    dead_letters.states = [Failed, Discarded].into_iter().filter(is_wanted).collect();
    retries.states = [Waiting, InFlight].into_iter().filter(is_wanted).collect();
    // The empty text matches every event that has an error.
    retries.error.get_or_insert_default();
    let mut members = Vec::new();
    for filter in [dead_letters, retries] {
        if members.is_empty() && !filter.states.is_empty() {
            let is_member = |event: &StoredEvent| {
                (matches!(event.state, Failed | Discarded) || is_retry(event))
                    && group_id_of(event) == group_id
            };
            members = retain(admin, &admin.ids(&filter).await?, is_member).await?;
        }
    }
    Ok(members)
}

/// Returns those of the ids whose events meet a condition. They must be in `seq` order, and stay so.
pub(crate) async fn retain(
    admin: &dyn AdminStore,
    ids: &[Uuid],
    condition: impl Fn(&StoredEvent) -> bool,
) -> Result<Vec<Uuid>, StoreError> {
    let mut found = Vec::new();
    for page in ids.chunks(PAGE_SIZE as usize) {
        let mut events = admin.find(&EventFilter::ids(page.to_vec()), PAGE_SIZE, PAGE_SIZE).await?.events;
        events.sort_by_key(|event| event.seq);
        found.extend(events.iter().filter(|event| condition(event)).map(|event| event.id));
    }
    Ok(found)
}

/// Returns the latest events that match the filter, with their tenants. If `group` is given, only that error group is searched.
pub async fn find(
    admin: &dyn AdminStore,
    filter: &EventFilter,
    group: Option<&str>,
    limit: u32,
) -> Result<FoundEvents, StoreError> {
    let mut found = match group {
        None => admin.find(&resolve_key(admin, filter, SEARCH_WINDOW).await?, SEARCH_WINDOW, limit).await?,
        Some(group_id) if filter.states == [EventState::Failed] => {
            find_dead_letters(admin, filter, group_id, limit).await?
        }
        Some(group_id) => {
            let mut found = FoundEvents::of(Vec::new(), limit, true);
            for ids in members(admin, filter, group_id).await?.chunks(PAGE_SIZE as usize) {
                let page = admin.find(&EventFilter::ids(ids.to_vec()), PAGE_SIZE, PAGE_SIZE).await?;
                found.events.extend(page.events);
                found = FoundEvents::of(found.events, limit, found.is_complete);
            }
            found
        }
    };
    tenants::label(admin, &mut found.events).await?;
    Ok(found)
}

/// Reads dead letters, newest first, until it has `limit` members of the group.
async fn find_dead_letters(
    admin: &dyn AdminStore,
    filter: &EventFilter,
    group_id: &str,
    limit: u32,
) -> Result<FoundEvents, StoreError> {
    let (mut filter, mut members) = (resolve_key(admin, filter, u32::MAX).await?, Vec::new());
    loop {
        let page = admin.find(&filter, u32::MAX, PAGE_SIZE.max(limit)).await?;
        filter.before = page.events.last().map(|last| (last.at(), last.seq));
        members.extend(page.events.into_iter().filter(|event| group_id_of(event) == group_id));
        if page.is_complete || filter.before.is_none() || members.len() > limit as usize {
            return Ok(FoundEvents::of(members, limit, page.is_complete));
        }
    }
}

/// Groups the `latest` events, and a sample of older ones, each of which stands for `weight` events. Both must be sorted newest
/// first. The largest group comes first.
pub(super) fn group(latest: Vec<StoredEvent>, sampled: Vec<StoredEvent>, weight: f64) -> Vec<Group> {
    let (mut indexes, latest_count) = (HashMap::new(), latest.len());
    let mut groups: Vec<Group> = Vec::new();
    for (position, event) in latest.into_iter().chain(sampled).enumerate() {
        let error = event.last_error.clone().unwrap_or_default();
        let key = (event.queue.clone(), event.event_type.clone(), without_numbers(&error));
        let index = *indexes.entry(key).or_insert_with(|| {
            groups.push(Group {
                group_id: group_id_of(&event),
                queue: event.queue.clone(),
                event_type: event.event_type.clone(),
                common: common(&error),
                error,
                count: 0,
                is_estimate: false,
                first: event.at(),
                last: event.at(),
                example: event.id,
                events: Vec::new(),
                latest: 0,
            });
            groups.len() - 1
        });
        let group = &mut groups[index];
        group.latest += usize::from(position < latest_count);
        group.first = group.first.min(event.at());
        group.events.push(event);
    }
    for group in &mut groups {
        group.count =
            group.latest as u64 + ((group.events.len() - group.latest) as f64 * weight).round() as u64;
    }
    groups.sort_by_key(|group| std::cmp::Reverse((group.count, group.last)));
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(seq: i64, event_type: &str, error: &str) -> StoredEvent {
        let at = OffsetDateTime::UNIX_EPOCH + time::Duration::seconds(seq);
        let mut event = StoredEvent::new(Uuid::now_v7(), seq, at);
        (event.event_type, event.last_error) = (Some(event_type.to_owned()), Some(error.to_owned()));
        event.state = EventState::Failed;
        event
    }

    #[test]
    fn errors_that_differ_in_numbers_are_one_group() {
        let events = vec![
            failed(9, "A", "message of 1204311 bytes: the server takes 1048576"),
            failed(8, "A", "message of 7 bytes: the server takes 1048576"),
            failed(7, "A", "422 Unprocessable Entity"),
            failed(6, "A", "500 Internal Server Error"),
            failed(5, "B", "422 Unprocessable Entity"),
            failed(4, "A", "422 Unprocessable Entity"),
            failed(3, "A", "no order 0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90"),
        ];
        let groups = group(events.clone(), Vec::new(), 0.0);
        let found: Vec<_> = groups.iter().map(|group| (group.count, group.common.as_str())).collect();
        let expected = [
            (2, "bytes: the server takes"),
            (2, "422 Unprocessable Entity"),
            (1, "500 Internal Server Error"),
            (1, "422 Unprocessable Entity"),
            (1, "no order"),
        ];
        assert_eq!(found, expected);
        for group in &groups {
            let matching =
                events.iter().filter(|event| group.filter(&EventFilter::default()).fits(event)).count();
            assert_eq!(matching as u64, group.count, "{group:?}");
        }
    }
}
