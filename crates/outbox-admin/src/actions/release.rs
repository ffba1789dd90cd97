//! Selects the held events for `outbox release`.

use std::collections::HashSet;

use anyhow::bail;
use outbox_store::{EventFilter, Store};
use uuid::Uuid;

use crate::input::filter::key_text;
use crate::why::held::key_command;

/// Removes the events that are not held from `ids`. Fails if releasing the rest would release other events too.
pub(super) async fn retain_held(
    store: &dyn Store,
    filter: &EventFilter,
    ids: &mut Vec<Uuid>,
) -> anyhow::Result<()> {
    let queues = match &filter.queue {
        Some(queue) => vec![queue.clone()],
        None => store.stats().await?.into_iter().map(|stats| stats.queue).collect(),
    };
    let matching: HashSet<Uuid> = ids.iter().copied().collect();
    let mut held_ids = HashSet::new();
    for queue in queues {
        let held = store.admin().held_events(&queue, u32::MAX).await?;
        let (selected, others): (Vec<_>, Vec<_>) =
            held.iter().partition(|event| matching.contains(&event.id));
        let keys: HashSet<_> = selected.iter().flat_map(|event| &event.ordering_key).collect();
        if let Some(key) = others.iter().flat_map(|event| &event.ordering_key).find(|key| keys.contains(key))
        {
            bail!(
                "cannot release only some held events of key {}, because queue {queue:?} is ordered or has a limit per key. Release them all with `{}`, or first give the others a finite available_at",
                key_text(key),
                key_command(&queue, key)
            );
        }
        held_ids.extend(selected.iter().map(|event| event.id));
    }
    ids.retain(|id| held_ids.contains(id));
    Ok(())
}
