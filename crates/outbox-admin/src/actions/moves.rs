//! Checks that moving events to another queue preserves the delivery order within each key.

use std::collections::{BTreeSet, HashMap};

use anyhow::ensure;
use outbox_store::{AdminStore, EventFilter, EventState};
use uuid::Uuid;

use super::PAGE_SIZE;
use crate::command_line::CommandLine;
use crate::format::{counted_are, number};
use crate::status::view::View;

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

/// Returns a warning if moved events would arrive out of order. That happens when the target queue has
/// already sent a later event with the same key. Only recently sent events are checked.
///
/// # Errors
/// Fails if a source queue has events in flight, because the moved events could overtake them. For the same
/// reason, fails if a source queue has a running relay and is not paused.
pub(super) async fn check_order(
    admin: &dyn AdminStore,
    view: &View,
    ids: &[Uuid],
    to: &str,
) -> anyhow::Result<Option<String>> {
    view.require_unlocked()?;
    let mut sent = EventFilter::default();
    (sent.queue, sent.states) = (Some(to.to_owned()), vec![EventState::InFlight, EventState::Delivered]);
    let mut last_sent = HashMap::new();
    for event in admin.find(&sent, PAGE_SIZE, PAGE_SIZE).await?.events {
        let seq = last_sent.entry((event.aggregate_type, event.aggregate_id)).or_default();
        *seq = event.seq.max(*seq);
    }
    let (mut sources, mut late) = (BTreeSet::new(), 0);
    for page in ids.chunks(PAGE_SIZE as usize) {
        let mut moving = EventFilter::default();
        moving.ids = page.to_vec();
        moving.states = vec![EventState::Waiting, EventState::InFlight, EventState::Failed];
        let events = admin.find(&moving, PAGE_SIZE, PAGE_SIZE).await?.events;
        for event in events.into_iter().filter(|event| event.queue != to) {
            late += u64::from(last_sent.get(&(event.aggregate_type, event.aggregate_id)) > Some(&event.seq));
            if sources.insert(event.queue.clone()) {
                require_idle(view, &event.queue)?;
            }
        }
    }
    Ok((late > 0).then(|| {
        format!(
            "At least {} of these events will arrive out of order: queue {to:?} has already sent later events with the same key.",
            number(late)
        )
    }))
}

fn require_idle(view: &View, name: &str) -> anyhow::Result<()> {
    let Some(queue) = view.queue(name) else { return Ok(()) };
    let noun = view.noun(name);
    ensure!(
        queue.paused || view.serving(name).next().is_none(),
        "cannot move {noun}s out of queue {name:?} until the queue is paused, because the {noun}s could arrive out of order: \
         run `{}` first",
        CommandLine::new("pause").operand(name)
    );
    ensure!(
        queue.processing == 0,
        "cannot move {noun}s out of queue {name:?}: {} in flight and could be overtaken by the moved {noun}s. Try again when no {noun}s are in flight",
        counted_are(queue.processing, noun)
    );
    Ok(())
}
