//! Groups the dead letters of each queue separately, so that a flood in one cannot hide the others.
//!
//! A queue's newest matches are read in full, and so include the newest error. Older ones are estimated from a random sample.

use std::cmp::Reverse;
use std::time::Duration;

use outbox_store::{
    AdminStore, EventFilter, EventState, OutstandingWork, QueueStats, StoreError, StoredEvent,
};

use super::groups::{self, Group, group_id_of};
use super::tenants;
use crate::format::number;
use crate::input::filter::resolve_key;

/// The number of each queue's newest matches that a list of groups reads, and the size of its sample of the others.
const LISTED_DEAD_LETTERS: u32 = 10_000;

const SAMPLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The dead letters that match a filter.
#[derive(Debug)]
pub struct DeadLetters {
    /// The largest group comes first.
    pub groups: Vec<Group>,
    pub count: u64,
    /// Whether `count` is an estimate. That of a whole queue is exact, even if its groups are estimates.
    pub is_estimate: bool,
    /// Whether every dead letter was either read or had the chance to be in the sample.
    pub is_complete: bool,
}

impl DeadLetters {
    /// Groups the matches in all queues. `only` is the id of a group.
    pub async fn list(
        admin: &dyn AdminStore,
        queues: &[QueueStats],
        filter: &EventFilter,
        only: Option<&str>,
    ) -> Result<Self, StoreError> {
        let mut filter = resolve_key(admin, filter, LISTED_DEAD_LETTERS).await?;
        let is_small = queues.iter().map(|stats| stats.failed).sum::<u64>() < LISTED_DEAD_LETTERS.into();
        if filter.queue.is_some() || is_small {
            return Self::read(admin, &filter, only, LISTED_DEAD_LETTERS, SAMPLE_TIMEOUT).await;
        }
        let mut all = Self { groups: Vec::new(), count: 0, is_estimate: false, is_complete: true };
        for stats in queues.iter().filter(|stats| stats.failed > 0) {
            filter.queue = Some(stats.queue.clone());
            let found = Self::read(admin, &filter, only, LISTED_DEAD_LETTERS, SAMPLE_TIMEOUT).await?;
            all.groups.extend(found.groups);
            all.count += found.count;
            all.is_estimate |= found.is_estimate;
            all.is_complete &= found.is_complete;
        }
        all.groups.sort_by_key(|group| Reverse((group.count, group.last)));
        Ok(all)
    }

    /// Groups the newest `size` matches, and a sample of the others if the filter names a queue.
    pub(super) async fn read(
        admin: &dyn AdminStore,
        filter: &EventFilter,
        only: Option<&str>,
        size: u32,
        time_limit: Duration,
    ) -> Result<Self, StoreError> {
        let whole_queue = EventFilter {
            queue: filter.queue.clone(),
            states: vec![EventState::Failed],
            ..EventFilter::default()
        };
        let mut filter = filter.clone();
        (filter.states, filter.phase) = (vec![EventState::Failed], None);
        let is_whole_queue = filter == whole_queue && only.is_none();
        let newest = groups::find(admin, &filter, only, size).await?;
        let count = newest.events.len() as u64;
        let sample = match &filter.queue {
            Some(queue) if !newest.is_complete => admin.dead_letter_sample(queue, size, time_limit).await?,
            _ => None,
        };
        let Some(mut sample) = sample.filter(|sample| !sample.events.is_empty()) else {
            let mut groups = groups::group(newest.events, Vec::new(), 0.0);
            groups.iter_mut().for_each(|group| group.is_estimate = !newest.is_complete);
            return Ok(Self { groups, count, is_estimate: false, is_complete: newest.is_complete });
        };

        let picked = sample.events.len();
        tenants::label(admin, &mut sample.events).await?;
        filter.before = newest.events.last().map(|last| (last.at(), last.seq));
        let is_match =
            |event: &StoredEvent| filter.fits(event) && only.is_none_or(|id| group_id_of(event) == id);
        let mut older: Vec<_> = sample.events.into_iter().filter(is_match).collect();
        older.sort_by_key(|event| Reverse((event.at(), event.seq)));
        let older_count = match is_whole_queue {
            true => sample.total.saturating_sub(count),
            false => (older.len() as f64 * sample.total as f64 / picked as f64).round() as u64,
        };
        let weight = older_count as f64 / older.len().max(1) as f64;
        Ok(Self {
            groups: groups::group(newest.events, older, weight).into_iter().map(Group::estimated).collect(),
            count: count + older_count,
            is_estimate: !is_whole_queue,
            is_complete: sample.total < OutstandingWork::MAX_BACKLOG_SIZE.cast_unsigned(),
        })
    }

    /// Returns the group of the latest dead letter.
    pub fn newest(&self) -> Option<&Group> {
        self.groups.iter().max_by_key(|group| group.last)
    }

    /// Returns the sentences about how to read the figures.
    pub fn caveats(&self) -> Vec<String> {
        let newest = number(LISTED_DEAD_LETTERS.into());
        let estimates = self.groups.iter().any(|group| group.is_estimate).then(|| {
            format!(
                "Figures with ~ are estimates from the newest {newest} dead letters of a queue and a random sample of the others. A rare error among the older ones may be missing, but a filter finds it."
            )
        });
        let omission = (!self.is_complete)
            .then(|| "There are too many dead letters to count them all, so there may be more.".to_owned());
        estimates.into_iter().chain(omission).collect()
    }
}
