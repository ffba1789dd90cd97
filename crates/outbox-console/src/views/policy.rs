//! Describes a queue's policy in words.

use std::time::Duration;

use outbox_admin::format::number;
use outbox_admin::status::job_tables;
use outbox_admin::status::view::View;
use outbox_store::duration::FOREVER;
use outbox_store::{JobPolicy, OnFailed, Ordering, Published, QueuePolicy};

/// A label and its value. The page omits a fact without a value.
type Fact = (&'static str, Option<String>);

/// Describes a job queue's stored policy. The policy of a queue with a sink is not stored, so it comes from
/// this process's configuration.
pub(crate) fn describe(view: &View, name: &str) -> Vec<Fact> {
    let mut facts = match view.jobs.get(name) {
        Some(queue) => match &queue.stats.policy {
            Some(policy) => [common(&policy.for_queue(name)), of_jobs(policy)].concat(),
            None => vec![("Policy", Some(job_tables::policy(queue)))],
        },
        None => match view.configured.policy(name) {
            Some(policy) => common(policy),
            None => vec![("Policy", Some("not in this console's configuration".to_owned()))],
        },
    };
    if let Some(limited) = view.survey.limits_of(name) {
        let limits = limited.limits;
        facts.extend([
            ("Concurrency", limits.max_in_flight.map(at_most)),
            ("Rate limit", limits.rate_limit.map(|rate| rate.to_string())),
            ("Rate burst", limits.rate_burst.map(at_most)),
        ]);
    }
    facts
}

fn common(policy: &QueuePolicy) -> Vec<Fact> {
    let ordering = match (policy.ordering, policy.on_failed) {
        (Ordering::None, _) => "None",
        (Ordering::Key, OnFailed::Skip) => "By key. A dead letter does not block its key.",
        (Ordering::Key, OnFailed::Block) => "By key. A dead letter blocks its key.",
    };
    let kept =
        |time| if time >= FOREVER { "Kept forever".to_owned() } else { format!("Kept for {}", exact(time)) };
    let after_success = match policy.published {
        Published::Keep => kept(policy.keep_for),
        Published::Delete => "Deleted at once".to_owned(),
    };
    let dead_letters =
        policy.failed_keep_for.map_or_else(|| "Kept until retried or discarded".to_owned(), kept);
    vec![
        ("Ordering", Some(ordering.to_owned())),
        ("Lease", Some(exact(policy.lease))),
        ("After success", Some(after_success)),
        ("Dead letters", Some(dead_letters)),
        ("Retries", Some(format!("At most {}", number(policy.max_retries.into())))),
    ]
}

fn of_jobs(policy: &JobPolicy) -> Vec<Fact> {
    let retry = &policy.retry;
    let (initial, max, percent) = (exact(retry.initial), exact(retry.max), retry.jitter * 100.0);
    let backoff = format!("{initial}, then {} times longer, up to {max} (±{percent:.0}%)", retry.factor);
    vec![
        ("Backoff", Some(backoff)),
        ("Alert after waiting", policy.alert_after_waiting.map(exact)),
        ("Alert after running", policy.alert_after_running.map(exact)),
        ("Concurrency per key", policy.max_in_flight_per_key.map(at_most)),
    ]
}

fn at_most(count: u32) -> String {
    format!("At most {} at once", number(count.into()))
}

/// Formats a duration in the largest unit that needs no rounding, because a rounded setting would mislead.
fn exact(time: Duration) -> String {
    let units = [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000)];
    let millis = time.as_millis();
    let (unit, size) = units
        .into_iter()
        .find(|(_, size)| millis >= *size && millis.is_multiple_of(*size))
        .unwrap_or(("ms", 1));
    format!("{} {unit}", millis / size)
}
