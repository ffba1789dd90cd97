//! Chooses between the words for events and the words for jobs.

use outbox_admin::format::counted;
use outbox_admin::status::view::View;
use outbox_store::QueueStats;
use serde::Serialize;

/// The phrases that differ for jobs. They are replaced in this order, so longer phrases come first.
const JOB_PHRASES: [(&str, &str); 12] = [
    ("be delivered", "run"),
    ("for delivery", "to run"),
    ("Delivered", "Completed"),
    ("delivered", "completed"),
    ("In flight", "Running"),
    ("in flight", "running"),
    ("in-flight", "running"),
    ("consumers", "workers"),
    ("An event", "A job"),
    ("an event", "a job"),
    ("Event", "Job"),
    ("event", "job"),
];

/// The words that a page uses. Jobs are stored as events, so a mix of both is called events. Templates get the
/// singular noun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Vocabulary {
    Event,
    Job,
}

impl Vocabulary {
    /// Returns the words for the rows of `queues`. If that is empty, returns the words for all queues in use.
    pub(super) fn of(view: &View, queues: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let is_job_queue = |queue: &str| view.jobs.contains_key(queue);
        let mut named = queues.into_iter().peekable();
        let are_jobs = if named.peek().is_some() {
            named.all(|queue| is_job_queue(queue.as_ref()))
        } else {
            !view.jobs.is_empty() && used_queues(view).all(|queue| is_job_queue(&queue.queue))
        };
        if are_jobs { Self::Job } else { Self::Event }
    }

    /// Returns the words for all queues in use.
    pub(super) fn of_all(view: &View) -> Self {
        Self::of(view, None::<&str>)
    }

    /// Rewords a text about events. The text must not contain names, errors or other data, which would be
    /// reworded too.
    pub(super) fn reword(self, text: &str) -> String {
        match self {
            Self::Event => text.to_owned(),
            Self::Job => JOB_PHRASES.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to)),
        }
    }

    /// Rewords a warning from `outbox-admin`. It can contain names, so only these phrases are replaced.
    pub(super) fn reword_warning(self, warning: &str) -> String {
        let phrases = ["events delivered before", "no delivered events", "these events", "later events"];
        phrases.iter().fold(warning.to_owned(), |text, phrase| text.replace(phrase, &self.reword(phrase)))
    }

    /// Formats a count as `1 event` or `2,000 jobs`.
    pub(super) fn count(self, count: u64) -> String {
        counted(count, &self.reword("event"))
    }
}

/// Returns the queues that have unfinished work or a consumer, unlike an unused `default` queue.
pub(super) fn used_queues(view: &View) -> impl Iterator<Item = &QueueStats> {
    view.queues.iter().filter(|queue| {
        queue.pending + queue.processing + queue.failed > 0
            || queue.paused
            || view.jobs.contains_key(&queue.queue)
            || view.relays.iter().any(|relay| relay.serves(&queue.queue))
    })
}
