//! Reads which events a form is about, and states that in words.

use outbox_admin::actions::matching::Criteria;
use outbox_admin::format::timestamp;
use outbox_admin::input::filter::key_text;
use outbox_admin::input::typed_time::TypedTime;
use outbox_admin::vocabulary::Vocabulary;
use outbox_store::EventFilter;

use super::question::Params;
use crate::pages::fields::Fields;
use crate::views::render::{PageError, bad_request};

/// The events that a form selects.
pub(crate) struct Scope {
    pub(crate) fields: Fields,
    pub(crate) criteria: Criteria,
    /// The number of events that the operator confirmed.
    pub(crate) expected: Option<usize>,
}

impl Scope {
    pub(crate) fn of(params: &Params) -> Result<Self, PageError> {
        let fields = Fields::from_hidden_inputs(params.0.clone());
        let (mut filter, group) = (fields.filter()?, fields.group().map(str::to_owned));
        if filter == EventFilter::default() && group.is_none() && params.get("all") != "yes" {
            let title = if params.get("selection").is_empty() {
                "Set at least one filter."
            } else {
                "No rows are selected."
            };
            return Err(bad_request(title, "Nothing was changed."));
        }
        // Exclude events that arrive while the operator is reading the confirmation page.
        let asked = Some(params.asked());
        let is_until_implied = filter.until.is_none() && filter.ids.is_empty() && filter.since < asked;
        if is_until_implied {
            filter.until = asked;
        }
        Ok(Self {
            fields,
            criteria: Criteria { filter, group, is_until_implied },
            expected: params.get("expect").parse().ok(),
        })
    }

    /// Returns the hidden inputs that select the same events. Relative times become absolute.
    pub(crate) fn hidden_fields(&self) -> Vec<(&'static str, String)> {
        let Criteria { filter, group, is_until_implied } = &self.criteria;
        let mut hidden = Fields::from_filter(filter, group.as_deref()).non_empty();
        hidden.retain(|(name, _)| *name != "until" || !is_until_implied);
        if hidden.is_empty() {
            hidden.push(("all", "yes".to_owned()));
        }
        hidden
    }

    /// States the filters, and explains times that may have been misread.
    pub(crate) fn describe(&self, words: Vocabulary) -> Vec<String> {
        let Criteria { filter, group, is_until_implied } = &self.criteria;
        let quoted = |label: &str, value: Option<&String>| value.map(|value| format!("{label} {value:?}"));
        let named = [
            quoted("queue", filter.queue.as_ref()),
            quoted("tenant", filter.tenant.as_ref()),
            filter
                .event_type
                .as_ref()
                .map(|name| if name.is_empty() { "no type".to_owned() } else { format!("type {name:?}") }),
            quoted("key", filter.key.as_ref().map(key_text).as_ref()),
            quoted("endpoint", filter.endpoint.as_ref()),
            quoted("error contains", filter.error.as_ref()),
            group.as_ref().map(|id| format!("error group {id}")),
            filter.phase.map(|phase| format!("state {}", phase.name())),
            filter.since.map(|time| format!("since {}", timestamp(time))),
            filter.until.filter(|_| !is_until_implied).map(|time| format!("until {}", timestamp(time))),
        ];
        let named: Vec<String> = named.into_iter().flatten().collect();
        let mut lines = match (named.is_empty(), filter.ids.is_empty()) {
            (false, _) => vec![format!("Filters: {}.", named.join(", "))],
            (true, true) => vec![
                words.reword("No filter is set, so this covers the events of every queue, type and key."),
            ],
            (true, false) => Vec::new(),
        };
        for (name, text) in [("Since", &self.fields.since), ("Until", &self.fields.until)] {
            let warnings = TypedTime::parse(text).map(|time| time.warnings(None)).unwrap_or_default();
            lines.extend(warnings.iter().map(|warning| format!("{name} {text:?} {warning}.")));
        }
        lines
    }

    /// Returns how many of the confirmed events are no longer among the `count` matches, or `None` if the operator has to confirm.
    ///
    /// Fewer matches need no new confirmation. Otherwise an operator could never cancel events that a relay is delivering, because
    /// their number keeps falling.
    pub(crate) fn confirmed_shortfall(&self, count: usize) -> Option<u64> {
        self.expected.filter(|_| count > 0)?.checked_sub(count).map(|missing| missing as u64)
    }
}
