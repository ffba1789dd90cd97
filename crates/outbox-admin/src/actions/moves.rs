//! Prepares a move to another queue, so that it keeps the order of each key.
//!
//! A move is checked twice. The first check is for the operator. Claims continue meanwhile, so the move then holds its queues, waits for
//! the claims that share a key with its events, and selects and checks those events again.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail, ensure};
use outbox_store::{ActionLease, ActionUpdate, AdminStore, Change, EventFilter, EventState};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::matching::{self, Criteria};
use super::order::Transfer;
use super::record::{self, Groups};
use super::{PAGE_SIZE, reversal};
use crate::format::{counted_are, number};
use crate::status::view::View;

/// The option that lets a move break the order of keys.
pub const ALLOW_REORDERING: &str = "allow-reordering";

/// How long a move waits for events in flight.
const IN_FLIGHT_TIMEOUT: Duration = Duration::from_secs(30);
const IN_FLIGHT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of events that an error names.
const MAX_NAMED_EVENTS: usize = 5;

/// The events of a move.
pub(super) enum Subject {
    Matching {
        criteria: Box<Criteria>,
        to: String,
    },
    /// Those that the action with this number has moved.
    Undo(i64),
    /// Those that the action with this number has yet to move, and later ones with its keys.
    Remaining(i64),
}

/// A move that has passed its first check.
pub struct Move {
    subject: Subject,
    /// The queues that keep no order.
    unordered: BTreeSet<String>,
    /// The queues to hold first.
    queues: BTreeSet<String>,
    /// Describes the keys that the first check has found to lose their order.
    pub(super) reordering: Option<String>,
    pub(super) allows_reordering: bool,
}

impl Move {
    /// Makes the first check of the events in `groups`. Also returns warnings about their targets.
    pub(super) async fn check(
        admin: &dyn AdminStore,
        view: &View,
        subject: Subject,
        groups: &[(Change, Vec<Uuid>)],
    ) -> anyhow::Result<(Self, Vec<String>)> {
        view.require_unlocked()?;
        let unordered = unordered_queues(admin, view).await?;
        let mut checked =
            Self { subject, unordered, queues: BTreeSet::new(), reordering: None, allows_reordering: false };
        let transfers = checked.read(admin, groups).await?;
        (checked.queues, checked.reordering) = (queues_to_hold(&transfers), reordering(&transfers));
        let warnings =
            transfers.iter().flat_map(|transfer| checked.target_warnings(view, transfer)).collect();
        Ok((checked, warnings))
    }

    /// Checks which keys an abort of the unfinished move `no` would leave in two queues.
    pub(super) async fn check_abort(admin: &dyn AdminStore, view: &View, no: i64) -> anyhow::Result<Self> {
        let (mut checked, _) = Self::check(admin, view, Subject::Remaining(no), &[]).await?;
        let moved: Vec<Uuid> = admin.events_of(no).await?.into_iter().map(|(id, _)| id).collect();
        for (change, ids) in remaining(admin, no).await? {
            let to = change.to().unwrap_or_default();
            let transfer = Transfer::read(admin, &checked.unordered, &ids, &HashMap::new(), to).await?;
            checked.reordering = checked.reordering.or(transfer.split_from(admin, &moved).await?);
        }
        Ok(checked)
    }

    async fn read(
        &self,
        admin: &dyn AdminStore,
        groups: &[(Change, Vec<Uuid>)],
    ) -> anyhow::Result<Vec<Transfer>> {
        let (mut transfers, mut moved) = (Vec::new(), HashMap::new());
        if let Subject::Remaining(no) = self.subject {
            moved.extend(admin.events_of(no).await?);
        }
        for (change, ids) in groups {
            let to = change.to().unwrap_or_default();
            let mut transfer = Transfer::read(admin, &self.unordered, ids, &moved, to).await?;
            // Matching events that have arrived since the selection must stay with their keys.
            if let Subject::Matching { criteria, .. } = &self.subject
                && transfer.splits_keys()
            {
                let mut filter = criteria.filter.clone();
                filter.until.take_if(|_| criteria.is_until_implied);
                let matching =
                    matching::matching_ids(admin, change, &filter, criteria.group.as_deref()).await?;
                transfer.take_along(&matching.into_iter().collect());
            }
            if matches!(self.subject, Subject::Remaining(_)) && !self.allows_reordering {
                transfer.take_later_events();
            }
            transfers.push(transfer);
        }
        Ok(transfers)
    }

    fn target_warnings(&self, view: &View, transfer: &Transfer) -> Vec<String> {
        let to = &transfer.to;
        let jobs = view.jobs.get(to).filter(|_| !transfer.sources.is_empty());
        let has_sink =
            |queue: &String| view.sink_kind(queue).is_some() || view.configured.policy(queue).is_some();
        // An undo returns events to the queue that their writers use.
        let is_served = |queue: &&String| {
            matches!(self.subject, Subject::Matching { .. }) && view.serving(queue).next().is_some()
        };
        let overtaking = transfer.ordered_sources().into_iter().filter(is_served).map(|queue| {
            format!("If your application writes more events with these keys to queue {queue:?} after the move, those can overtake the moved ones.")
        });
        let warnings = [
            (
                jobs.is_some()
                    && transfer.sources.iter().any(|queue| has_sink(queue) && !view.jobs.contains_key(queue)),
                "is a job queue, so the events will wait for its workers instead of going to a sink",
            ),
            (jobs.is_some_and(|jobs| jobs.workers.is_empty()), "has no running worker"),
            (transfer.has_order() && self.unordered.contains(to), "does not keep the order of keys"),
        ];
        warnings
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, text)| format!("Queue {to:?} {text}."))
            .chain(overtaking)
            .collect()
    }

    /// Holds the queues, and returns the events to move and the number of those to skip. The caller must keep renewing the lease.
    pub(super) async fn prepare(
        &self,
        admin: &dyn AdminStore,
        lease: ActionLease,
        stop: &CancellationToken,
    ) -> anyhow::Result<(Groups, u64)> {
        let (store, deadline) = (admin.action_store(), Instant::now() + IN_FLIGHT_TIMEOUT);
        let mut held = self.queues.clone();
        loop {
            let queues = Vec::from_iter(held.iter().cloned());
            ensure!(
                store.hold_queues(lease, &queues).await?,
                "it was aborted, or its hold on the queues has expired"
            );
            let (groups, skipped) = self.select(admin, lease).await?;
            let transfers = self.read(admin, &groups).await?;
            let needed = queues_to_hold(&transfers);
            let in_flight: Vec<Uuid> =
                transfers.iter().flat_map(|transfer| transfer.in_flight.clone()).collect();
            if !needed.is_subset(&held) {
                held.extend(needed);
            } else if !self.allows_reordering && !in_flight.is_empty() {
                wait_for(admin, in_flight, deadline, stop).await?;
            } else if let Some(reordering) = reordering(&transfers).filter(|_| !self.allows_reordering) {
                return Err(refusal(&reordering));
            } else {
                let group = |transfer: &Transfer| (Change::Move { to: transfer.to.clone() }, transfer.ids());
                return Ok((transfers.iter().map(group).collect(), skipped));
            }
        }
    }

    async fn select(&self, admin: &dyn AdminStore, lease: ActionLease) -> anyhow::Result<(Groups, u64)> {
        match &self.subject {
            Subject::Matching { criteria, to } => {
                let change = Change::Move { to: to.clone() };
                let ids = matching::matching_ids(admin, &change, &criteria.filter, criteria.group.as_deref())
                    .await?;
                Ok((vec![(change, ids)], 0))
            }
            Subject::Undo(no) => {
                // An unfinished move stops here, but keeps its hold until its undo has finished.
                let (store, original) = (admin.action_store(), ActionLease::new(*no, lease.runner));
                if store.update_action(original, &ActionUpdate::TakeOver).await? {
                    store.update_action(original, &ActionUpdate::Interrupt).await?;
                }
                reversal::changes(admin, &record::find(admin, *no).await?).await
            }
            Subject::Remaining(no) => Ok((remaining(admin, *no).await?, 0)),
        }
    }
}

/// Returns the events that a move has yet to change, by target.
pub(super) async fn remaining(admin: &dyn AdminStore, no: i64) -> anyhow::Result<Groups> {
    let events = admin.action_store().remaining_events(no).await?;
    let group = |group: &[(Uuid, Option<String>)]| {
        let to = group[0].1.clone().unwrap_or_default();
        (Change::Move { to }, group.iter().map(|(id, _)| *id).collect())
    };
    Ok(events.chunk_by(|one, other| one.1 == other.1).map(group).collect())
}

/// Rejects a target queue that is neither configured nor in the database, because the name is probably a
/// typo.
pub(super) fn require_known_target(view: &View, to: &str) -> anyhow::Result<()> {
    let known: Vec<&str> = view.queues.iter().map(|queue| queue.queue.as_str()).collect();
    ensure!(
        known.contains(&to) || view.configured.queues.iter().any(|queue| queue == to),
        "cannot move events to unknown queue {to:?}; known queues: {}",
        known.join(", ")
    );
    Ok(())
}

/// Returns the error for a move that would break the order of keys.
pub(super) fn refusal(reordering: &str) -> anyhow::Error {
    anyhow!("cannot keep the order: {reordering}. Add --{ALLOW_REORDERING} if their order does not matter")
}

/// A queue's row shows its ordering only after its first claim.
async fn unordered_queues(admin: &dyn AdminStore, view: &View) -> anyhow::Result<BTreeSet<String>> {
    let policies =
        view.configured.policies.iter().filter(|policy| policy.ordering == outbox_store::Ordering::None);
    let jobs = view.jobs.iter().filter(|(_, jobs)| !jobs.stats.is_ordered()).map(|(name, _)| name);
    let declared = policies.map(|policy| &policy.name).chain(jobs).cloned();
    Ok(admin.unordered_queues().await?.into_iter().chain(declared).collect())
}

/// A target is held too if order matters, because it could send a key's later events between two batches.
fn queues_to_hold(transfers: &[Transfer]) -> BTreeSet<String> {
    let targets = transfers.iter().filter(|transfer| transfer.has_order()).map(|transfer| &transfer.to);
    transfers.iter().flat_map(|transfer| &transfer.sources).chain(targets).cloned().collect()
}

fn reordering(transfers: &[Transfer]) -> Option<String> {
    transfers.iter().filter_map(Transfer::reordering).reduce(|first, second| format!("{first}; {second}"))
}

/// Waits until none of the events is in flight.
async fn wait_for(
    admin: &dyn AdminStore,
    mut ids: Vec<Uuid>,
    deadline: Instant,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    loop {
        ensure!(
            stop.run_until_cancelled(sleep(IN_FLIGHT_POLL_INTERVAL)).await.is_some(),
            "it was interrupted"
        );
        let mut in_flight = Vec::new();
        for page in ids.chunks(PAGE_SIZE as usize) {
            let mut filter = EventFilter::ids(page.to_vec());
            filter.states = vec![EventState::InFlight];
            in_flight.extend(admin.find(&filter, PAGE_SIZE, PAGE_SIZE).await?.events);
        }
        if in_flight.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let named = in_flight
                .iter()
                .take(MAX_NAMED_EVENTS)
                .map(|event| format!("{} (key {})", event.id, event.key()));
            let others = in_flight.len().saturating_sub(MAX_NAMED_EVENTS) as u64;
            let others = (others > 0).then(|| format!("and {} more", number(others)));
            bail!(
                "after {} seconds, {} still in flight, and the moved events could overtake that work: {}. Repeat the move when it has ended, or add --{ALLOW_REORDERING}",
                IN_FLIGHT_TIMEOUT.as_secs(),
                counted_are(in_flight.len() as u64, "event"),
                named.chain(others).collect::<Vec<_>>().join(", ")
            );
        }
        ids = in_flight.into_iter().map(|event| event.id).collect();
    }
}
