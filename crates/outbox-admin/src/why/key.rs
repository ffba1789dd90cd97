//! Diagnoses ordering keys that wait for a dead letter, or for an event that no longer exists.

use std::time::Duration;

use outbox_store::{BlockedKey, ChangeKind, EventState, QueueStats};

use super::causes::{Cause, at_least, by_error};
use super::code::ReasonCode;
use super::reason::{Reason, Remedy, Severity};
use crate::command_line::CommandLine;
use crate::format::{capitalized, counted, counted_waiting, one};
use crate::status::view::{MAX_BLOCKED_KEYS, View};

/// A running relay unblocks a key within this time after its blocking event was deleted.
const HEADLESS_THRESHOLD: Duration = Duration::from_secs(60);

/// Returns one reason per error that blocks keys of the queue, and one for the keys without a blocking event.
pub(super) fn key_reasons(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let keys = || view.blocked.iter().filter(|key| key.queue == queue.queue);
    let failed = keys().filter(|key| matches!(key.head, Some((_, _, EventState::Failed))));
    let causes =
        by_error(failed.map(|key| (key.reason.as_deref().unwrap_or_default(), key)), |key| key.waiting + 1);
    let is_cut = view.blocked.len() >= MAX_BLOCKED_KEYS as usize;
    let mut reasons: Vec<Reason> =
        causes.iter().map(|cause| behind_failed(view, queue, cause, is_cut)).collect();
    let headless: Vec<&BlockedKey> =
        keys().filter(|key| key.head.is_none() && key.held_for >= HEADLESS_THRESHOLD).collect();
    if !headless.is_empty() {
        reasons.push(behind_deleted(view, queue, &headless, is_cut));
    }
    reasons
}

/// Returns the title of a reason, and the number of events that wait behind the keys' blocking events.
fn summary(view: &View, queue: &str, keys: &[&BlockedKey], is_cut: bool, state: &str) -> (String, u64) {
    let (count, noun) = (keys.iter().map(|key| key.waiting).sum(), view.noun(queue));
    let waiting = format!(
        "{}{}",
        at_least(is_cut || keys.iter().any(|key| key.is_capped)),
        counted_waiting(count, noun)
    );
    let title = match keys {
        [one] => format!("Key {}/{}: {waiting} behind a {state} {noun}", one.key.0, one.key.1),
        _ => format!(
            "Queue {queue:?}: {}{} are blocked by {state} {noun}s, and {waiting}",
            at_least(is_cut),
            counted(keys.len() as u64, "key")
        ),
    };
    (title, count)
}

fn behind_failed(view: &View, queue: &QueueStats, cause: &Cause<'_, &BlockedKey>, is_cut: bool) -> Reason {
    let name = queue.queue.as_str();
    let (title, waiting) = summary(view, name, &cause.items, is_cut, "failed");
    let reason = |text| {
        Reason::new(ReasonCode::BlockedKey, Severity::NeedsAttention, title, text).holding(name, waiting)
    };
    let (error, first, noun) = (cause.describe(), cause.items[0], view.noun(name));
    if let ([_], Some((id, event_type, _))) = (&cause.items[..], &first.head) {
        let text = format!(
            "{} in queue {name:?} failed. {error} Later {noun}s with this key are blocked to keep them in order. Fix the cause and retry the {noun}, or discard it.",
            event_type.clone().unwrap_or_else(|| capitalized(one(noun)))
        );
        return reason(text).remedy(Remedy::Retry { id: *id });
    }
    let total = match is_cut {
        true => format!(" In total, the queue has {}.", counted(queue.blocked_keys, "blocked key")),
        false => String::new(),
    };
    let text = format!(
        "{error} Later {noun}s with these keys, such as {}/{}, are blocked to keep them in order.{total} Fix the cause and retry the failed {noun}s, or discard them.",
        first.key.0, first.key.1
    );
    reason(text).command(&cause.select(CommandLine::for_change(ChangeKind::Retry), name))
}

fn behind_deleted(view: &View, queue: &QueueStats, keys: &[&BlockedKey], is_cut: bool) -> Reason {
    let name = queue.queue.as_str();
    let (title, waiting) = summary(view, name, keys, is_cut, "deleted");
    let text = format!(
        "A blocking {} in queue {name:?} was deleted. A running {} unblocks its key within a minute, or you can run a sweep now.",
        view.noun(name),
        if view.jobs.contains_key(name) { "worker" } else { "relay" }
    );
    let reason = Reason::new(ReasonCode::HeadlessKey, Severity::NeedsAttention, title, text);
    reason.holding(name, waiting).command(&CommandLine::new("sweep"))
}
