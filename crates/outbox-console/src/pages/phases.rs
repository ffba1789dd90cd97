//! Counts a queue's events by phase, and links each count to the list of those events.

use outbox_admin::format::{capitalized, number};
use outbox_admin::status::view::View;
use outbox_store::{AdminStore, Phase, PhaseCount, StoreError};
use serde::Serialize;

use super::fields::url;
use outbox_admin::vocabulary::Vocabulary;

/// The number of rows that are scanned for a count, and at first for the list that it links to.
pub(crate) const LISTING_WINDOW: u32 = 5_000;

/// A link to the events of one queue that have one `status`.
#[derive(Serialize)]
pub(crate) struct StatusLink {
    label: String,
    pub(crate) status: &'static str,
    pub(crate) href: String,
    /// The formatted number of events, which ends with `+` if there may be more.
    count: Option<String>,
}

impl StatusLink {
    fn new(queue: &str, label: &str, status: &'static str) -> Self {
        let mut fields = vec![("queue", queue.to_owned()), ("status", status.to_owned())];
        fields.retain(|(_, value)| !value.is_empty());
        Self { label: label.to_owned(), status, href: url("/events", &fields), count: None }
    }

    fn with_count(self, count: u64, is_capped: bool) -> Self {
        Self { count: Some(format!("{}{}", number(count), if is_capped { "+" } else { "" })), ..self }
    }
}

/// Returns a link for each phase of `queue`, followed by one for its dead letters.
pub(crate) async fn links(
    admin: &dyn AdminStore,
    view: &View,
    queue: &str,
) -> Result<Vec<StatusLink>, StoreError> {
    let stats = view.queue(queue).cloned().unwrap_or_default();
    let link = |PhaseCount { phase, events, is_capped, .. }: PhaseCount| {
        if phase == Phase::Running && !view.jobs.contains_key(queue) {
            return StatusLink::new(queue, "In flight", "in-flight").with_count(stats.processing, false);
        }
        StatusLink::new(queue, &capitalized(phase.name()), phase.name()).with_count(events, is_capped)
    };
    let failed = StatusLink {
        count: Some(view.failed_count(Some(queue))),
        ..StatusLink::new(queue, "Failed", "failed")
    };
    Ok(admin.phase_counts(queue, LISTING_WINDOW).await?.into_iter().map(link).chain([failed]).collect())
}

/// Returns the links that switch between the states of a queue, with their counts, or of all queues.
pub(crate) async fn tabs(
    admin: &dyn AdminStore,
    view: &View,
    queue: Option<&str>,
    words: Vocabulary,
) -> Result<Vec<StatusLink>, StoreError> {
    let link = |label: &str, status| StatusLink::new(queue.unwrap_or_default(), label, status);
    let mut tabs = vec![link("All", "")];
    // Counting every queue would slow down the default page.
    if let Some(queue) = queue.filter(|name| view.queue(name).is_some()) {
        tabs.extend(links(admin, view, queue).await?);
    } else {
        let phases = Phase::ALL.into_iter().filter(|phase| *phase != Phase::Running || !view.jobs.is_empty());
        tabs.extend(phases.map(|phase| link(&capitalized(phase.name()), phase.name())));
        tabs.push(link("Failed", "failed"));
    }
    tabs.push(link(&words.reword("Delivered"), "delivered"));
    Ok(tabs)
}
