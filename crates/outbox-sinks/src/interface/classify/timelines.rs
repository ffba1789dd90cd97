//! Orders the sends of a batch by time, so that a failure can be compared with earlier and later sends.

use std::collections::HashMap;

use tokio::time::Instant;

use crate::interface::{Message, Report, Scope, SendResult};

/// The sends to one target in chronological order, each with its time and whether it was accepted.
type Timeline = Vec<(Instant, bool)>;

/// The sends of a batch in chronological order, per target and for the whole sink.
#[derive(Default)]
pub(super) struct Timelines<'a> {
    by_target: HashMap<(Scope, &'a str), Timeline>,
    all: Timeline,
    /// The two targets with the most recent successes, and the send times of those successes.
    last: [Option<(Instant, (Scope, &'a str))>; 2],
    /// The time halfway between the batch's first send and the start of classification.
    midpoint: Option<Instant>,
}

impl<'a> Timelines<'a> {
    pub(super) fn new(
        batch: &'a [Message<'a>],
        reports: &[Report],
        remembered: &'a HashMap<(Scope, String), Instant>,
    ) -> Self {
        let mut timelines = Self::default();
        for (message, report) in
            batch.iter().zip(reports).filter(|(_, report)| report.seen != SendResult::Unsent)
        {
            let one = (report.sent, report.seen.is_accepted());
            timelines.all.push(one);
            if report.place != Scope::Sink {
                let target = (report.place, destination(message, report.place));
                timelines.by_target.entry(target).or_default().push(one);
            }
        }
        timelines.by_target.values_mut().for_each(|timeline| timeline.sort_unstable());
        timelines.all.sort_unstable();
        timelines.midpoint = timelines.all.first().map(|(first, _)| *first + first.elapsed() / 2);
        for ((scope, destination), at) in remembered {
            timelines.accepted_at((*scope, destination), *at);
        }
        let accepted = timelines.by_target.iter().filter_map(|(target, timeline)| {
            timeline.iter().rev().find(|(_, accepted)| *accepted).map(|(at, _)| (*target, *at))
        });
        for (target, at) in accepted.collect::<Vec<_>>() {
            timelines.accepted_at(target, at);
        }
        timelines
    }

    fn accepted_at(&mut self, target: (Scope, &'a str), at: Instant) {
        let [first, second] = &mut self.last;
        let is_later = |entry: &Option<(Instant, _)>| entry.is_none_or(|(entry, _)| at > entry);
        if first.is_some_and(|(_, entry)| entry == target) {
            *first = (*first).max(Some((at, target)));
        } else if is_later(first) {
            *second = first.replace((at, target));
        } else if is_later(second) {
            *second = Some((at, target));
        }
    }

    pub(super) fn of<'l>(&'l self, target: (Scope, &'l str)) -> &'l Timeline {
        self.by_target.get(&target).unwrap_or(&self.all)
    }

    /// Returns the send time of the last success at any other target. Always `None` for [`Scope::Sink`].
    pub(super) fn elsewhere(&self, target: (Scope, &str)) -> Option<Instant> {
        let other_targets = self.last.iter().flatten().filter(|(_, other)| *other != target);
        other_targets.map(|(at, _)| *at).next().filter(|_| target.0 != Scope::Sink)
    }

    pub(super) fn is_late(&self, sent: Instant) -> bool {
        self.midpoint.is_some_and(|midpoint| sent > midpoint)
    }
}

/// Returns the message's destination, or an empty string if `scope` is the whole sink.
pub(super) fn destination<'m>(message: &'m Message<'_>, scope: Scope) -> &'m str {
    match scope {
        Scope::Sink => "",
        _ => message.destination.as_deref().unwrap_or_default(),
    }
}
