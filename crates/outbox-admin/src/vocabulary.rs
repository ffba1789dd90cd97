//! Chooses between the words for events and the words for jobs.

use outbox_store::QueueStats;
use serde::Serialize;

use crate::format::counted;
use crate::status::view::View;

/// The phrases that differ for jobs. They are replaced in this order, so longer phrases come first.
const JOB_PHRASES: [(&str, &str); 13] = [
    ("be delivered", "run"),
    ("delivery problems", "problems"),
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

/// The words that a command or a page uses. Jobs are stored as events, so a mix of both is called events. Templates get
/// the singular noun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Vocabulary {
    Event,
    Job,
}

impl Vocabulary {
    pub fn new(are_jobs: bool) -> Self {
        if are_jobs { Self::Job } else { Self::Event }
    }

    /// Returns the words for the rows of `queues`. If that is empty, returns the words for all queues in use.
    pub fn of(view: &View, queues: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let is_job_queue = |queue: &str| view.jobs.contains_key(queue);
        let mut named = queues.into_iter().peekable();
        let are_jobs = if named.peek().is_some() {
            named.all(|queue| is_job_queue(queue.as_ref()))
        } else {
            !view.jobs.is_empty() && used_queues(view).all(|queue| is_job_queue(&queue.queue))
        };
        Self::new(are_jobs)
    }

    /// Returns the words for all queues in use.
    pub fn of_all(view: &View) -> Self {
        Self::of(view, None::<&str>)
    }

    /// Rewords a text about events. The text must not contain names, errors or other data, which would be
    /// reworded too.
    pub fn reword(self, text: &str) -> String {
        match self {
            Self::Event => text.to_owned(),
            Self::Job => JOB_PHRASES.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to)),
        }
    }

    /// Rewords a warning about a change. It can contain names, so only these phrases are replaced.
    pub fn reword_warning(self, warning: &str) -> String {
        let phrases = ["events delivered before", "no delivered events", "these events", "later events"];
        phrases.iter().fold(warning.to_owned(), |text, phrase| text.replace(phrase, &self.reword(phrase)))
    }

    /// Rewords the heading of a table.
    pub fn heading(self, heading: &str) -> String {
        self.reword(&heading.to_lowercase()).to_uppercase()
    }

    /// Returns `event` or `job`.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Event => "event",
            Self::Job => "job",
        }
    }

    /// Formats a count as `1 event` or `2,000 jobs`.
    pub fn count(self, count: u64) -> String {
        counted(count, self.noun())
    }
}

/// Returns the queues that have unfinished work or a consumer, unlike an unused `default` queue.
pub fn used_queues(view: &View) -> impl Iterator<Item = &QueueStats> {
    view.queues.iter().filter(|queue| {
        queue.pending + queue.processing + queue.failed > 0
            || queue.paused
            || view.jobs.contains_key(&queue.queue)
            || view.relays.iter().any(|relay| relay.serves(&queue.queue))
    })
}
