//! Finds the keys whose order a move would break.

use std::collections::{BTreeSet, HashMap, HashSet};

use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{AdminStore, EventFilter, EventState, Phase, StoreError, StoredEvent};
use time::OffsetDateTime;
use uuid::Uuid;

use super::PAGE_SIZE;
use crate::format::counted;
use crate::status::view::SEARCH_WINDOW;

const UNFINISHED: [EventState; 3] = [EventState::Waiting, EventState::InFlight, EventState::Failed];

type Key = (String, String);

/// Selected events, and what their move to one queue means for the order of their keys.
#[derive(Default)]
pub(super) struct Transfer {
    pub(super) to: String,
    /// The `seq` and id of each event.
    events: Vec<(i64, Uuid)>,
    /// The selected events that no longer exist.
    missing: Vec<Uuid>,
    /// The queues that the events are in.
    pub(super) sources: BTreeSet<String>,
    /// The lowest `seq` of each key that a source keeps in order, by source.
    keys: HashMap<String, HashMap<Key, i64>>,
    /// When the oldest event with such a key was written.
    oldest: Option<OffsetDateTime>,
    /// The highest `seq` of the events.
    newest: i64,
    /// The other waiting and failed events of those keys.
    left_behind: Vec<StoredEvent>,
    /// The events of those keys that are in flight.
    pub(super) in_flight: Vec<Uuid>,
    /// The keys of which the target has already sent a later event.
    overtaken: HashSet<Key>,
}

impl Transfer {
    /// Reads the events `ids` and the others with their keys. The queues in `unordered` keep no order. `moved` has the earlier queue
    /// of each event that an unfinished move has already changed.
    pub(super) async fn read(
        admin: &dyn AdminStore,
        unordered: &BTreeSet<String>,
        ids: &[Uuid],
        moved: &HashMap<Uuid, String>,
        to: &str,
    ) -> Result<Self, StoreError> {
        let mut transfer = Self { to: to.to_owned(), ..Self::default() };
        let mut unread: HashSet<Uuid> = ids.iter().copied().collect();
        let selected = unread.clone();
        for_each_event(admin, ids, |event| {
            unread.remove(&event.id);
            transfer.add(event, unordered);
        })
        .await?;
        transfer.missing.extend(unread);
        for_each_event(admin, &Vec::from_iter(moved.keys().copied()), |event| {
            if event.queue == to {
                transfer.add_key(&event, &moved[&event.id], unordered);
            }
        })
        .await?;
        for queue in Vec::from_iter(transfer.keys.keys().cloned()) {
            let filter =
                EventFilter { queue: Some(queue), states: UNFINISHED.to_vec(), ..EventFilter::default() };
            let mut others = admin.ids(&filter).await?;
            others.retain(|id| !selected.contains(id));
            for_each_event(admin, &others, |event| transfer.add_other(event)).await?;
        }
        transfer.find_overtaken(admin).await?;
        Ok(transfer)
    }

    fn add(&mut self, event: StoredEvent, unordered: &BTreeSet<String>) {
        self.events.push((event.seq, event.id));
        if event.queue == self.to || !UNFINISHED.contains(&event.state) {
            return;
        }
        self.sources.insert(event.queue.clone());
        self.add_key(&event, &event.queue, unordered);
    }

    fn add_key(&mut self, event: &StoredEvent, source: &str, unordered: &BTreeSet<String>) {
        self.newest = self.newest.max(event.seq);
        if !unordered.contains(source) && has_place_in_order(event) {
            self.in_flight.extend((event.state == EventState::InFlight).then_some(event.id));
            self.oldest = Some(self.oldest.map_or(event.created_at, |oldest| oldest.min(event.created_at)));
            let keys = self.keys.entry(source.to_owned()).or_default();
            let first = keys.entry(key_of(event)).or_insert(event.seq);
            *first = event.seq.min(*first);
        }
    }

    fn add_other(&mut self, event: StoredEvent) {
        let shares_key = self.keys.get(&event.queue).is_some_and(|keys| keys.contains_key(&key_of(&event)));
        match event.state {
            _ if !shares_key || !has_place_in_order(&event) => {}
            EventState::InFlight => self.in_flight.push(event.id),
            EventState::Waiting | EventState::Failed => self.left_behind.push(event),
            _ => {}
        }
    }

    async fn find_overtaken(&mut self, admin: &dyn AdminStore) -> Result<(), StoreError> {
        let Some(oldest) = self.oldest else { return Ok(()) };
        for (state, since) in [(EventState::InFlight, None), (EventState::Delivered, Some(oldest))] {
            let sent = EventFilter {
                queue: Some(self.to.clone()),
                states: vec![state],
                since,
                ..EventFilter::default()
            };
            for event in admin.find(&sent, SEARCH_WINDOW, SEARCH_WINDOW).await?.events {
                let key = key_of(&event);
                if self.keys.values().any(|keys| keys.get(&key).is_some_and(|first| *first < event.seq)) {
                    self.overtaken.insert(key);
                }
            }
        }
        Ok(())
    }

    /// Returns whether the move would leave events of its keys in their queue.
    pub(super) fn splits_keys(&self) -> bool {
        !self.left_behind.is_empty()
    }

    /// Adds those of the events `ids` that the move would otherwise leave behind.
    pub(super) fn take_along(&mut self, ids: &HashSet<Uuid>) {
        let followers = self.left_behind.extract_if(.., |event| ids.contains(&event.id));
        self.events.extend(followers.map(|event| (event.seq, event.id)));
    }

    /// Adds the events of its keys that were written after all of its own.
    pub(super) fn take_later_events(&mut self) {
        let later = self.left_behind.iter().filter(|event| event.seq > self.newest);
        self.take_along(&later.map(|event| event.id).collect());
    }

    /// Returns the queues that keep an order for some of the events.
    pub(super) fn ordered_sources(&self) -> BTreeSet<&String> {
        self.keys.keys().collect()
    }

    /// Returns whether any of the events has a key that its queue keeps in order.
    pub(super) fn has_order(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Returns the ids of the events in `seq` order.
    pub(super) fn ids(&self) -> Vec<Uuid> {
        let mut events = self.events.clone();
        events.sort_unstable();
        events.into_iter().map(|(_, id)| id).chain(self.missing.iter().copied()).collect()
    }

    /// Describes the keys that these events share with the events `moved`, which are already in the target.
    pub(super) async fn split_from(
        &self,
        admin: &dyn AdminStore,
        moved: &[Uuid],
    ) -> Result<Option<String>, StoreError> {
        let mut split = BTreeSet::new();
        for_each_event(admin, moved, |event| {
            let key = key_of(&event);
            if self.keys.values().any(|keys| keys.contains_key(&key)) {
                split.insert(key);
            }
        })
        .await?;
        Ok(split.first().map(|(kind, id)| {
            let keys = counted(split.len() as u64, "key");
            format!("{keys}, such as {kind}/{id}, would stay split between two queues, unless you resume or undo the move instead")
        }))
    }

    /// Says how many keys the move would deliver out of order, and why.
    pub(super) fn reordering(&self) -> Option<String> {
        let split: HashSet<Key> = self.left_behind.iter().map(key_of).collect();
        let keys = |count: usize| counted(count as u64, "key");
        let example = split.iter().chain(&self.overtaken).min()?;
        let causes = [
            (!split.is_empty()).then(|| {
                format!("other waiting or failed events of {} would stay behind", keys(split.len()))
            }),
            (!self.overtaken.is_empty()).then(|| {
                format!("queue {:?} has already sent later events of {}", self.to, keys(self.overtaken.len()))
            }),
        ];
        Some(format!(
            "{}, such as {}/{}, would be delivered out of order: {}",
            keys(split.union(&self.overtaken).count()),
            example.0,
            example.1,
            causes.into_iter().flatten().collect::<Vec<_>>().join(", and ")
        ))
    }
}

fn key_of(event: &StoredEvent) -> Key {
    (event.aggregate_type.clone(), event.aggregate_id.clone())
}

/// A job without a key has no order, and later events may pass a delayed one.
fn has_place_in_order(event: &StoredEvent) -> bool {
    let is_delayed =
        event.last_error.is_none() && event.phase(OffsetDateTime::now_utc()) == Some(Phase::Delayed);
    event.aggregate_type != KEYLESS_JOB_TYPE && !is_delayed
}

async fn for_each_event(
    admin: &dyn AdminStore,
    ids: &[Uuid],
    mut visit: impl FnMut(StoredEvent),
) -> Result<(), StoreError> {
    for page in ids.chunks(PAGE_SIZE as usize) {
        let found = admin.find(&EventFilter::ids(page.to_vec()), PAGE_SIZE, PAGE_SIZE).await?;
        found.events.into_iter().for_each(&mut visit);
    }
    Ok(())
}
