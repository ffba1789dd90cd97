//! Describes the limits of a queue, for `outbox limit`, the diagnosis and the audit log.

use outbox_store::Action;
use outbox_store::limits::{LimitedQueue, QueueLimits};
use serde_json::{Value, json};

use crate::action_kind::ActionKind;
use crate::format::timestamp;

/// Returns the name and the value of each limit.
pub fn settings(limits: QueueLimits) -> [(&'static str, Option<String>); 3] {
    [
        ("rate_limit", limits.rate_limit.map(|rate| rate.to_string())),
        ("rate_burst", limits.rate_burst.map(|burst| burst.to_string())),
        ("max_in_flight", limits.max_in_flight.map(|max| max.to_string())),
    ]
}

/// Lists the limits that are set, each with its value in `other`, as in `rate_limit 5/s (was 100/s)`.
pub fn compare(limits: QueueLimits, label: &str, other: QueueLimits) -> String {
    let describe = |((name, value), (_, other)): ((_, Option<String>), (_, Option<String>))| {
        Some(format!("{name} {} ({label} {})", value?, other.as_deref().unwrap_or("off")))
    };
    settings(limits).into_iter().zip(settings(other)).filter_map(describe).collect::<Vec<_>>().join(", ")
}

/// If the audit log entry records an override or a reset, returns the queue and the change.
pub fn recorded(action: &Action) -> Option<(&str, &str)> {
    action.filter.rsplit_once(": ").filter(|_| ActionKind::of(action) == ActionKind::Limit)
}

/// Returns the limits as `outbox limit --format json` prints them. Its keys are stable across releases.
pub fn as_json(stored: &LimitedQueue, action: Option<i64>) -> Value {
    let of = |QueueLimits { rate_limit, rate_burst, max_in_flight, .. }| json!({ "rate_limit": rate_limit, "rate_burst": rate_burst, "max_in_flight": max_in_flight });
    let mut value = of(stored.limits);
    value["queue"] = json!(stored.queue);
    value["configured"] = of(stored.configured());
    value["override"] = json!(stored.overridden.as_ref().map(|overridden| {
        let QueueLimits { rate_limit, max_in_flight, .. } = overridden.limits;
        let (who, at) = (&overridden.who, timestamp(overridden.at));
        json!({ "rate_limit": rate_limit, "max_in_flight": max_in_flight, "who": who, "at": at })
    }));
    value["action"] = json!(action);
    value
}
