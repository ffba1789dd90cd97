//! Groups the messages of a batch into requests. This module performs no I/O.

use std::collections::{HashMap, VecDeque};

use tokio::time::Instant;

use super::message::Entry;
use crate::interface::{Message, Report, SendResult};
use crate::shared::error::Unsendable;
use crate::shared::sending::batch::destination;

/// The maximum number of messages in a request.
pub(super) const MAX_ENTRIES: usize = 10;

/// Messages for one destination that are sent together.
pub(super) struct Request<'m> {
    pub(super) destination: &'m str,
    /// The position in the batch of each entry.
    pub(super) indices: Vec<usize>,
    pub(super) entries: Vec<Entry>,
}

/// The send state of one batch. In an ordered batch, a message becomes ready when the previous one with its key has
/// been accepted.
pub(super) struct RequestGroups<'m> {
    batch: &'m [Message<'m>],
    /// For each message, the one that waits for it.
    successors: Vec<Option<usize>>,
    ready: HashMap<&'m str, VecDeque<usize>>,
    /// The destinations in `ready`, which take turns.
    turns: VecDeque<&'m str>,
    /// The requests of one message each that replace a rejected request.
    isolated: VecDeque<Request<'m>>,
    reports: Vec<Report>,
}

impl<'m> RequestGroups<'m> {
    pub(super) fn new(batch: &'m [Message<'m>], is_ordered: bool) -> Self {
        let mut groups = Self {
            batch,
            successors: vec![None; batch.len()],
            ready: HashMap::new(),
            turns: VecDeque::new(),
            isolated: VecDeque::new(),
            reports: vec![Report::new(SendResult::Unsent, Instant::now()); batch.len()],
        };
        let mut latest = HashMap::new();
        for (index, message) in batch.iter().enumerate() {
            match latest.insert(message.event.key(), index).filter(|_| is_ordered) {
                Some(previous) => groups.successors[previous] = Some(index),
                None => groups.make_ready(index),
            }
        }
        groups
    }

    fn make_ready(&mut self, index: usize) {
        let destination = destination(&self.batch[index]).unwrap_or_default();
        let ready = self.ready.entry(destination).or_default();
        if ready.is_empty() {
            self.turns.push_back(destination);
        }
        ready.push_back(index);
    }

    /// Returns the next request, which has at most `max_bytes`. Messages that `encode` rejects are recorded as failed.
    pub(super) fn next(
        &mut self,
        max_bytes: usize,
        encode: impl Fn(&Message<'_>) -> Result<Entry, Unsendable>,
    ) -> Option<Request<'m>> {
        if let Some(request) = self.isolated.pop_front() {
            return Some(request);
        }
        loop {
            let destination = self.turns.pop_front()?;
            let ready = self.ready.get_mut(destination)?;
            let (mut request, mut bytes) =
                (Request { destination, indices: Vec::new(), entries: Vec::new() }, 0);
            while let Some(&index) = ready.front().filter(|_| request.entries.len() < MAX_ENTRIES) {
                match encode(&self.batch[index]) {
                    Ok(entry) if bytes > 0 && bytes + entry.size() > max_bytes => break,
                    Ok(entry) => {
                        bytes += entry.size();
                        request.indices.push(index);
                        request.entries.push(entry);
                    }
                    Err(error) => self.reports[index] = Report::new(error.into(), Instant::now()),
                }
                ready.pop_front();
            }
            if !ready.is_empty() {
                self.turns.push_back(destination);
            }
            if !request.entries.is_empty() {
                return Some(request);
            }
        }
    }

    /// Schedules each message of a rejected request on its own, to find those that caused the rejection.
    pub(super) fn isolate(&mut self, Request { destination, indices, entries }: Request<'m>) {
        let alone = |(index, entry)| Request { destination, indices: vec![index], entries: vec![entry] };
        self.isolated.extend(indices.into_iter().zip(entries).map(alone));
    }

    pub(super) fn record(&mut self, index: usize, report: Report) {
        if let Some(next) = self.successors[index].filter(|_| report.seen.is_accepted()) {
            self.make_ready(next);
        }
        self.reports[index] = report;
    }

    pub(super) fn into_reports(self) -> Vec<Report> {
        self.reports
    }
}
