//! Converts between event filters and the fields of forms and query strings.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use outbox_admin::actions::matching::require_known;
use outbox_admin::format::timestamp;
use outbox_admin::input::filter;
use outbox_admin::input::status::Status;
use outbox_store::{EventFilter, Phase, StoreError};
use serde::Serialize;

use crate::request::ConsoleRequest;
use crate::views::render::{InvalidValue, PageError};

/// The unparsed fields of the search form.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Fields {
    pub(crate) id: String,
    pub(crate) queue: String,
    #[serde(rename = "type")]
    pub(crate) event_type: String,
    /// Selects the work without a type, because an empty field selects every type.
    untyped: String,
    pub(crate) key: String,
    pub(crate) tenant: String,
    endpoint: String,
    pub(crate) error: String,
    group: String,
    pub(crate) status: String,
    pub(crate) since: String,
    pub(crate) until: String,
}

impl Fields {
    /// Reads fields that a user typed, trimming surrounding whitespace. A link with `exact` keeps it.
    pub(crate) fn from_user_input(params: BTreeMap<String, String>) -> Self {
        if params.contains_key("exact") {
            return Self::from_hidden_inputs(params);
        }
        let trimmed = |(name, value): (String, String)| match name.as_str() {
            // The queue comes from a drop-down list, so any whitespace is part of its name.
            "queue" => (name, value),
            _ => (name, value.trim().to_owned()),
        };
        Self::from_hidden_inputs(params.into_iter().map(trimmed).collect())
    }

    /// Reads the values of hidden form inputs, without trimming whitespace. Browsers submit line breaks as
    /// CRLF, which is converted back to LF.
    pub(crate) fn from_hidden_inputs(mut params: BTreeMap<String, String>) -> Self {
        let mut take = |name: &str| params.remove(name).unwrap_or_default().replace("\r\n", "\n");
        Self {
            id: take("id"),
            queue: take("queue"),
            event_type: take("type"),
            untyped: take("untyped"),
            key: take("key"),
            tenant: take("tenant"),
            endpoint: take("endpoint"),
            error: take("error"),
            group: take("group"),
            status: take("status"),
            since: take("since"),
            until: take("until"),
        }
    }

    /// Converts a filter to form fields.
    pub(crate) fn from_filter(filter: &EventFilter, group: Option<&str>) -> Self {
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        Self {
            id: filter.ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            queue: text(&filter.queue),
            event_type: text(&filter.event_type),
            key: filter.key.as_ref().map(filter::key_text).unwrap_or_default(),
            untyped: if filter.event_type.as_deref() == Some("") { "yes" } else { "" }.to_owned(),
            tenant: text(&filter.tenant),
            endpoint: text(&filter.endpoint),
            error: text(&filter.error),
            group: group.unwrap_or_default().to_owned(),
            status: status_name(filter).unwrap_or_default().to_owned(),
            since: filter.since.map(timestamp).unwrap_or_default(),
            until: filter.until.map(timestamp).unwrap_or_default(),
        }
    }

    /// Returns the error group that the search is limited to.
    pub(crate) fn group(&self) -> Option<&str> {
        Some(self.group.as_str()).filter(|group| !group.is_empty())
    }

    /// Parses the fields into a filter.
    pub(crate) fn filter(&self) -> Result<EventFilter, InvalidValue> {
        let text = |value: &String| (!value.is_empty()).then(|| value.clone());
        let time = |name, value: &String| match value.as_str() {
            "" => Ok(None),
            value => filter::time(value).map(Some).map_err(|why| InvalidValue::new(name, value, &why)),
        };
        let mut found = EventFilter::default();
        for id in self.id.split(',').filter(|id| !id.is_empty()) {
            let id = id.trim();
            found.ids.push(id.parse().map_err(|_| InvalidValue::new("ID", id, "expected a UUID"))?);
        }
        found.queue = text(&self.queue);
        found.event_type = text(&self.event_type).or_else(|| text(&self.untyped).map(|_| String::new()));
        found.tenant = text(&self.tenant);
        if !self.key.is_empty() {
            found.key = Some(filter::key(&self.key).map_err(|why| InvalidValue::new("Key", &self.key, why))?);
        }
        if !self.endpoint.is_empty() {
            let invalid = |why| InvalidValue::new("Endpoint", &self.endpoint, why);
            found.endpoint = Some(filter::endpoint(&self.endpoint).map_err(invalid)?);
            if found.key.is_some() {
                return Err(invalid(
                    "set either Endpoint or Key. The key of a delivery has the form endpoint:ID/TYPE/ID",
                ));
            }
        }
        found.error = text(&self.error);
        if !self.status.is_empty() {
            let invalid = |why: &str| InvalidValue::new("State", &self.status, why);
            match Status::parse(&self.status).map_err(|why| invalid(&why))? {
                Status::Cancelled => return Err(invalid("search for discarded, which includes cancelled")),
                status => status.narrow(&mut found),
            }
        }
        found.since = time("Since", &self.since)?;
        found.until = time("Until", &self.until)?;
        Ok(found)
    }

    /// Returns the non-empty fields, for a query string or hidden inputs.
    pub(crate) fn non_empty(&self) -> Vec<(&'static str, String)> {
        let all = [
            ("id", &self.id),
            ("queue", &self.queue),
            ("type", &self.event_type),
            ("untyped", &self.untyped),
            ("key", &self.key),
            ("tenant", &self.tenant),
            ("endpoint", &self.endpoint),
            ("error", &self.error),
            ("group", &self.group),
            ("status", &self.status),
            ("since", &self.since),
            ("until", &self.until),
        ];
        all.into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (name, value.clone()))
            .collect()
    }

    /// Returns the URL of `page`. The query string contains the non-empty fields, followed by the pairs in
    /// `more`.
    pub(crate) fn url(&self, page: &str, more: &[(&'static str, String)]) -> String {
        let fields = self.non_empty();
        let has_padding = fields.iter().any(|(_, value)| value.trim() != value);
        let exact = has_padding.then(|| ("exact", "yes".to_owned()));
        url(page, &[&fields, exact.as_slice(), more].concat())
    }
}

/// Returns the value of the `status` field that selects the filter's phase or state.
pub(crate) fn status_name(filter: &EventFilter) -> Option<&'static str> {
    filter.phase.map(Phase::name).or_else(|| filter.states.first().copied().map(filter::state_name))
}

/// The unparsed search fields for jobs. As on the command line, they cannot select events for a change.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct JobFields {
    expired: String,
    attempts_left: String,
}

impl JobFields {
    pub(crate) fn from_user_input(params: &BTreeMap<String, String>) -> Self {
        let get = |name: &str| params.get(name).map_or("", |value| value.trim()).to_owned();
        Self { expired: get("expired"), attempts_left: get("attempts_left") }
    }

    /// Returns the non-empty fields, for a query string.
    pub(crate) fn non_empty(&self) -> Vec<(&'static str, String)> {
        let all = [("expired", self.expired.clone()), ("attempts_left", self.attempts_left.clone())];
        all.into_iter().filter(|(_, value)| !value.is_empty()).collect()
    }

    /// Parses the fields and adds them to `filter`.
    pub(crate) fn narrow(&self, mut filter: EventFilter) -> Result<EventFilter, InvalidValue> {
        filter.expired = match self.expired.as_str() {
            "" => false,
            "yes" => true,
            other => return Err(InvalidValue::new("Lease", other, "expected expired=yes")),
        };
        if !self.attempts_left.is_empty() {
            let invalid =
                |_| InvalidValue::new("Attempts left", &self.attempts_left, "expected a number, such as 1");
            filter.attempts_left = Some(self.attempts_left.parse().map_err(invalid)?);
        }
        Ok(filter)
    }
}

/// Rejects a filter whose queue, tenant or endpoint does not exist.
pub(crate) async fn require_known_names(
    console: &ConsoleRequest,
    filter: &EventFilter,
) -> Result<(), PageError> {
    let mut checked = EventFilter::default();
    for (label, name) in
        [("Queue", &filter.queue), ("Tenant", &filter.tenant), ("Endpoint", &filter.endpoint)]
    {
        let Some(name) = name else { continue };
        let field = match label {
            "Queue" => &mut checked.queue,
            "Tenant" => &mut checked.tenant,
            _ => &mut checked.endpoint,
        };
        *field = Some(name.clone());
        match require_known(&*console.store, &console.configured(), &checked).await {
            Ok(()) => {}
            Err(error) if error.is::<StoreError>() => return Err(error.into()),
            Err(error) => {
                let (title, status) = (format!("{label} not found: {name}"), StatusCode::NOT_FOUND);
                return Err(InvalidValue {
                    title,
                    status,
                    ..InvalidValue::new(label, name, &error.to_string())
                }
                .into());
            }
        }
    }
    Ok(())
}

pub(crate) fn url(page: &str, fields: &[(&str, String)]) -> String {
    let encoded = |text: &str| {
        percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
    };
    let query: Vec<String> = fields
        .iter()
        .map(|(name, value)| format!("{}={}", encoded(name).replace("%5F", "_"), encoded(value)))
        .collect();
    if query.is_empty() { page.to_owned() } else { format!("{page}?{}", query.join("&")) }
}
