//! Parses event filters from user input, and formats them as command-line options.

use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{AdminStore, CANCELLED, EventFilter, EventState, Phase, StoreError, StoredEvent};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::typed_time::TypedTime;
use crate::command_line::CommandLine;

/// The maximum number of ways to split a key that [`resolve_key`] tries.
const MAX_KEY_SPLITS: usize = 8;

/// The longest id that `outbox_endpoints` accepts.
const MAX_ENDPOINT_ID_BYTES: usize = 64;

/// Parses the id of a customer endpoint, ignoring surrounding whitespace from copy and paste.
pub fn endpoint(text: &str) -> Result<String, &'static str> {
    let id = text.trim();
    let is_valid = (1..=MAX_ENDPOINT_ID_BYTES).contains(&id.len())
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    is_valid
        .then(|| id.to_owned())
        .ok_or("expected an endpoint's id: 1 to 64 letters, digits, underscores or hyphens")
}

/// Parses the name of a source's tenant, ignoring surrounding whitespace from copy and paste.
pub fn tenant(text: &str) -> Result<String, &'static str> {
    let name = text.trim();
    (!name.is_empty()).then(|| name.to_owned()).ok_or("expected a tenant's name")
}

/// Parses a time as [`TypedTime::parse`] does.
pub fn time(text: &str) -> Result<OffsetDateTime, String> {
    TypedTime::parse(text).map(|time| time.at)
}

/// Parses an ordering key such as `Order/101`. The first slash separates the aggregate type from the id, but
/// `\/` is a slash within the type. Use [`resolve_key`] to find a type whose slashes are not escaped.
pub fn key(text: &str) -> Result<(String, String), &'static str> {
    let slashes = || text.match_indices('/').map(|(at, _)| at);
    let at = slashes().find(|at| !text[..*at].ends_with('\\')).or_else(|| slashes().next());
    let at = at.ok_or("expected TYPE/ID, such as Order/101")?;
    Ok((text[..at].replace("\\/", "/"), text[at + 1..].to_owned()))
}

/// Formats an ordering key as [`key`] accepts it.
pub fn key_text((kind, id): &(String, String)) -> String {
    format!("{}/{id}", kind.replace('/', "\\/"))
}

/// Returns the event's ordering key for display, unless it was generated for a job without a key.
pub fn own_key(event: &StoredEvent) -> Option<String> {
    (event.aggregate_type != KEYLESS_JOB_TYPE).then(|| event.key())
}

/// Returns the filter with its key split at the first slash for which events exist. For example, `shop/Order/1`
/// becomes the type `shop/Order` and the id `1`, unless there is an event with the type `shop` and the id
/// `Order/1`. `window` limits the search as in [`AdminStore::find`].
pub async fn resolve_key(
    admin: &dyn AdminStore,
    filter: &EventFilter,
    window: u32,
) -> Result<EventFilter, StoreError> {
    let mut resolved = filter.clone();
    let Some((kind, id)) = filter.key.as_ref().filter(|(_, id)| id.contains('/')) else {
        return Ok(resolved);
    };
    let mut keys = vec![(kind.clone(), id.clone())];
    keys.extend(
        id.match_indices('/').map(|(at, _)| (format!("{kind}/{}", &id[..at]), id[at + 1..].to_owned())),
    );
    // Ignore the state, type and error. An action must not move on to another key once it has changed this one.
    let mut probe = EventFilter::default();
    probe.queue.clone_from(&filter.queue);
    if window != u32::MAX {
        // The time range positions the window.
        (probe.since, probe.until) = (filter.since, filter.until);
    }
    for key in keys.into_iter().take(MAX_KEY_SPLITS) {
        probe.key = Some(key);
        if !admin.find(&probe, window, 1).await?.events.is_empty() {
            resolved.key = probe.key;
            break;
        }
    }
    Ok(resolved)
}

/// Returns the name of a state as `--status` accepts it.
pub fn state_name(state: EventState) -> &'static str {
    match state {
        EventState::Waiting => "waiting",
        EventState::InFlight => "in-flight",
        EventState::Delivered => "delivered",
        EventState::Failed => "failed",
        _ => "discarded",
    }
}

/// Returns the state to display for an event. Unlike [`state_name`], this returns `cancelled` rather than
/// `discarded` for a cancelled event.
pub fn state_label(event: &StoredEvent) -> &'static str {
    match event.state {
        EventState::Discarded if event.receipt.as_deref() == Some(CANCELLED) => "cancelled",
        state => state_name(state),
    }
}

/// Parses a state name. Values of the `status` column, such as `PENDING`, are accepted too.
pub(super) fn state(text: &str) -> Result<EventState, String> {
    let word = text.trim().to_lowercase().replace(['_', ' '], "-").replace("inflight", "in-flight");
    let found = EventState::ALL.into_iter().find(|state| {
        state_name(*state) == word
            || *state != EventState::Discarded && state.status().eq_ignore_ascii_case(&word)
    });
    found.ok_or_else(|| {
        "expected waiting, ready, delayed, retrying, snoozed, running, in-flight, delivered, completed, failed, \
         cancelled or discarded (which includes cancelled)"
            .to_owned()
    })
}

impl CommandLine {
    /// Adds `filter` as command-line options. `--status` is added only for a phase, because most commands
    /// already imply which event states they apply to.
    pub fn filter(self, filter: &EventFilter, group: Option<&str>) -> Self {
        let exact = |time: OffsetDateTime| time.format(&Rfc3339).unwrap_or_else(|_| time.to_string());
        self.options("id", filter.ids.iter().map(ToString::to_string))
            .options("queue", &filter.queue)
            .options("type", &filter.event_type)
            .options("key", filter.key.as_ref().map(key_text))
            .options("endpoint", &filter.endpoint)
            .options("tenant", &filter.tenant)
            .options("error", &filter.error)
            .options("group", group)
            .options("status", filter.phase.map(Phase::name))
            .options("since", filter.since.map(exact))
            .options("until", filter.until.map(exact))
            .flag("expired", filter.expired)
            .options("attempts-left", filter.attempts_left.map(|count| count.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_formatted_key_is_parsed_to_the_same_key() {
        for (kind, id) in
            [("Order", "1"), ("Order", "1/2"), ("shop/Order", "1/2"), ("App\\Order", "\\/"), ("a\\", "1")]
        {
            let expected = (kind.to_owned(), id.to_owned());
            assert_eq!(key(&key_text(&expected)), Ok(expected));
        }
    }

    #[test]
    fn status_column_values_are_accepted_as_states() {
        assert_eq!(state("PENDING"), Ok(EventState::Waiting));
        assert_eq!(state("failed"), Ok(EventState::Failed));
        assert_eq!(state("discarded"), Ok(EventState::Discarded));
        assert!(state("gone").is_err());
    }

    #[test]
    fn a_filter_is_formatted_as_options() {
        let mut filter = EventFilter::default();
        assert_eq!(CommandLine::new("list").filter(&filter, None).recorded(), "");
        filter.queue = Some("my queue".to_owned());
        filter.key = Some(("Order".to_owned(), "1/2".to_owned()));
        filter.states = vec![EventState::Failed];
        assert_eq!(
            CommandLine::new("list").filter(&filter, None).recorded(),
            "--queue 'my queue' --key Order/1/2"
        );
    }
}
