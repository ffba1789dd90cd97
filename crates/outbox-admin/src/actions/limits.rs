//! Overrides the limits of a queue, and resets them.

use std::time::{Duration, Instant};

use anyhow::bail;
use outbox_store::limits::{LimitChange, LimitSetting, LimitedQueue, QueueLimits};
use outbox_store::{AdminStore, RateLimit, Store, StoreError};

use super::queues::require_known_queue;
use crate::action_kind::ActionKind;
use crate::limit_text::compare;
use crate::status::view::Configured;

/// How long a change is repeated while starting processes or other operators change the limits first.
const RETRY_TIME: Duration = Duration::from_secs(30);

/// Parses the value of `--rate`.
pub fn parse_rate(text: &str) -> Result<RateLimit, &'static str> {
    RateLimit::parse(text).ok_or(
        "expected a whole number of at least 1 per second, minute or hour, such as 5/s, 30/m or 500/h. To lift the limit, use a high rate or reset it. To stop the queue, pause it",
    )
}

/// Parses the value of `--max-in-flight`.
pub fn parse_max_in_flight(text: &str) -> Result<u32, &'static str> {
    u32::parse(text).ok_or("expected a whole number from 1 to 4294967295. To lift the limit, use a high number or reset it. To stop the queue, pause it")
}

/// Returns the stored limits of a queue, which may have none.
pub async fn read(admin: &dyn AdminStore, queue: &str) -> Result<LimitedQueue, StoreError> {
    let stored = admin.limits().await?.into_iter().find(|stored| stored.queue == queue);
    Ok(stored.unwrap_or_else(|| LimitedQueue::new(queue.to_owned(), QueueLimits::default(), 0.0)))
}

/// Overrides those of a known queue's limits that are set in `limits`, on behalf of `who`. Without any, it resets the queue
/// to its configured limits. Returns the number of the entry in the audit log, or `None` if there was nothing to change.
pub async fn set_override(
    store: &dyn Store,
    configured: &Configured,
    queue: &str,
    limits: QueueLimits,
    who: &str,
) -> anyhow::Result<Option<i64>> {
    require_known_queue(store, configured, queue).await?;
    let admin = store.admin();
    let started = Instant::now();
    while started.elapsed() < RETRY_TIME {
        let stored = read(admin, queue).await?;
        let description = if limits != QueueLimits::default() {
            let is_in_force = stored.overridden.as_ref().is_some_and(|overridden| {
                limits.max_in_flight.is_none_or(|max| overridden.limits.max_in_flight == Some(max))
                    && limits.rate_limit.is_none_or(|rate| overridden.limits.rate_limit == Some(rate))
            });
            if is_in_force {
                return Ok(None);
            }
            compare(limits, "was", stored.limits)
        } else if stored.overridden.is_some() {
            format!("reset to {} (was {})", stored.configured(), stored.limits)
        } else {
            return Ok(None);
        };
        let change = LimitChange {
            queue: queue.to_owned(),
            limits,
            expected: [stored.limits, stored.configured()],
            who: who.to_owned(),
            what: ActionKind::Limit.name().to_owned(),
            filter: format!("{queue}: {description}"),
        };
        store.register_queues(&[queue]).await?;
        if let Some(action) = admin.override_limits(&change).await? {
            return Ok(Some(action));
        }
    }
    bail!(
        "cannot change the limits of queue {queue:?}: they keep changing. Check for a process that keeps restarting, and try again"
    )
}
