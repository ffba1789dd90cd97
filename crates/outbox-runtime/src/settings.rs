//! Defaults and validation rules for settings.

use std::time::Duration;

use humantime::format_duration;
use outbox_store::limits::MAX_RATE_BURST;
use outbox_store::{JobPolicy, Ordering, RetryPolicy};

/// The upper limit for `retry.max`. A longer delay is probably a typo.
const MAX_BACKOFF: Duration = Duration::from_hours(366 * 24);

/// Returns the default name of this process in claims and logs.
#[must_use]
pub fn host_and_pid() -> String {
    host_and(std::process::id())
}

/// Returns the default name of another process on this host.
#[must_use]
pub fn host_and(pid: u32) -> String {
    format!("{}-{pid}", rustix::system::uname().nodename().to_string_lossy())
}

/// Describes each invalid backoff setting. Each description starts with `retry.`.
#[must_use]
pub fn backoff_problems(retry: &RetryPolicy) -> Vec<String> {
    let mut problems = Vec::new();
    if !(retry.factor >= 1.0 && retry.factor.is_finite()) {
        problems.push(format!("retry.factor = {}: it must be 1 or more", retry.factor));
    }
    if !(0.0..=1.0).contains(&retry.jitter) {
        problems.push(format!("retry.jitter = {}: it must be 0 to 1", retry.jitter));
    }
    if retry.initial > retry.max || retry.max > MAX_BACKOFF {
        problems.push(format!(
            "retry.max = \"{}\": it must be between retry.initial (\"{}\") and 366 days",
            format_duration(retry.max),
            format_duration(retry.initial),
        ));
    }
    problems
}

/// Describes each invalid setting of a job queue's policy.
#[must_use]
pub fn policy_problems(policy: &JobPolicy) -> Vec<String> {
    let mut problems = backoff_problems(&policy.retry);
    problems.extend(lease_problem(policy.lease));
    if policy.batch_bytes == 0 {
        problems.push("batch_bytes = 0: it must be at least 1".to_owned());
    }
    if policy.max_in_flight == Some(0) {
        problems.push("max_in_flight = 0: it must be at least 1, or `None` for no limit".to_owned());
    }
    if let Some(limit) = policy.rate_limit.filter(|limit| limit.parts().0 == 0) {
        problems.push(format!("rate_limit = \"{limit}\": it must be at least 1, or `None` for no limit"));
    }
    problems.extend(per_key_problem(policy));
    problems.extend(alert_time_problems(policy.alert_after_waiting, policy.alert_after_running));
    problems.extend(burst_problem(policy.rate_limit.is_some(), policy.rate_burst));
    problems
}

/// Describes a `max_in_flight_per_key` that is 0, or that is set in an ordered queue.
#[must_use]
pub fn per_key_problem(policy: &JobPolicy) -> Option<String> {
    let problem = match (policy.max_in_flight_per_key?, policy.ordering) {
        (0, _) => "it must be at least 1, or `None` for no limit",
        (_, Ordering::Key) => {
            "an ordered queue already runs one job per key; set ordering = \"none\", or remove max_in_flight_per_key"
        }
        (_, Ordering::None) => return None,
    };
    Some(format!("max_in_flight_per_key = {}: {problem}", policy.max_in_flight_per_key?))
}

/// Describes each of `alert_after_waiting` and `alert_after_running` that is 0.
pub fn alert_time_problems(
    waiting: Option<Duration>,
    running: Option<Duration>,
) -> impl Iterator<Item = String> {
    let settings = [("alert_after_waiting", waiting), ("alert_after_running", running)].into_iter();
    let invalid = settings.filter(|(_, time)| *time == Some(Duration::ZERO));
    invalid.map(|(setting, _)| {
        format!("{setting} is 0, which would report all work as stalled: it must be longer")
    })
}

/// Describes a `rate_burst` that is out of range, or that has no rate limit to apply to.
#[must_use]
pub fn burst_problem(has_rate_limit: bool, rate_burst: Option<u32>) -> Option<String> {
    let burst = rate_burst?;
    if !(1..=MAX_RATE_BURST).contains(&burst) {
        return Some(format!("rate_burst = {burst}: it must be 1 to {MAX_RATE_BURST}"));
    }
    (!has_rate_limit).then(|| {
        format!("rate_burst = {burst}: it requires a rate limit; set rate_limit, or remove rate_burst")
    })
}

/// Describes a lease that is out of range.
#[must_use]
pub fn lease_problem(lease: Duration) -> Option<String> {
    let range = JobPolicy::LEASE_RANGE;
    let [actual, min, max] = [lease, *range.start(), *range.end()].map(format_duration);
    (!range.contains(&lease)).then(|| format!("lease = \"{actual}\": it must be {min} to {max}"))
}

/// Describes a name that is empty, too long or more than one line.
#[must_use]
pub fn name_problem(setting: &str, name: &str, max_bytes: usize) -> Option<String> {
    (name.is_empty() || name.len() > max_bytes || name.contains(['\0', '\r', '\n'])).then(|| {
        format!("{setting} = {name:?}: it must be 1 to {max_bytes} bytes long, without NUL, CR or LF")
    })
}
