//! The Search page: lists matching events and jobs page by page, and offers bulk actions for them.

use std::collections::BTreeMap;

use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::Response;
use minijinja::Value;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{counted, events, number, timestamp};
use outbox_admin::input::filter::{own_key, resolve_key, state_name};
use outbox_admin::status::view::{SEARCH_WINDOW, View};
use outbox_admin::status::{groups, tenants};
use outbox_admin::why::job_details::hide_markers;
use outbox_store::{EventFilter, EventState, FoundEvents, Phase, QueueStats};
use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use super::fields::{Fields, JobFields, require_known_names, status_name, url};
use super::phases::{self, LISTING_WINDOW, StatusLink};
use crate::request::ConsoleRequest;
use crate::views::payload_search::{self, MAX_PAYLOAD_MIB, MAX_SEARCHED_EVENTS, Progress};
use crate::views::render::{Banner, InvalidValue, PageError, PageResult, context};
use crate::views::rows::{MAX_PREVIEWED_BYTES, Row};
use outbox_admin::vocabulary::Vocabulary;

/// The number of events per page.
const PAGE_SIZE: u32 = 200;

/// The number of events per queue that a search by key or text scans at first. A deep search scans
/// [`SEARCH_WINDOW`].
const QUICK_SEARCH_WINDOW: u32 = 20_000;

/// The bulk actions: their name, their label for all matches and for selected rows, and the states that they
/// apply to.
const BULK_ACTIONS: [(&str, &str, &str, &[EventState]); 7] = [
    ("retry", "Retry failed events", "Retry", &[EventState::Failed]),
    ("discard", "Discard failed events", "Discard", &[EventState::Failed]),
    ("retry-now", "Retry now", "Retry now", &[EventState::Waiting]),
    ("cancel", "Cancel waiting events", "Cancel", &[EventState::Waiting]),
    ("move", "Move", "Move", &[EventState::Waiting, EventState::Failed]),
    ("replay", "Replay delivered events", "Replay", &[EventState::Delivered]),
    ("restore", "Restore", "Restore", &[EventState::Discarded]),
];

/// A parsed search.
#[derive(Clone)]
struct Search {
    fields: Fields,
    job_fields: JobFields,
    filter: EventFilter,
    /// The text to find in payloads.
    payload: Option<String>,
    is_deep: bool,
}

impl Search {
    /// `words` is the content of the search box. Text with a slash is treated as a key.
    fn of(words: &str, params: BTreeMap<String, String>) -> Result<Self, PageError> {
        let before = params.get("before").map(|cursor| parse_cursor(cursor)).transpose()?;
        let is_deep = params.contains_key("deep");
        let payload = params.get("payload").filter(|text| !text.is_empty()).cloned();
        let job_fields = JobFields::from_user_input(&params);
        let mut fields = Fields::from_user_input(params);
        let is_key = words.contains('/');
        if is_key {
            words.clone_into(&mut fields.key);
        }
        let mut filter = job_fields.narrow(fields.filter()?)?;
        filter.text = (!is_key && !words.is_empty()).then(|| words.to_owned());
        filter.before = before;
        Ok(Self { fields, job_fields, filter, payload, is_deep })
    }

    /// Returns whether the search only selects a queue or a phase, as the links between the pages do.
    fn is_listing(&self) -> bool {
        let mut listing = EventFilter {
            queue: self.filter.queue.clone(),
            phase: self.filter.phase,
            ..EventFilter::default()
        };
        // Later pages of an unfiltered list need the full window to reach older ready events.
        listing.before = self.filter.before.filter(|_| listing.phase.is_some());
        listing == self.filter
    }

    fn window(&self) -> u32 {
        if self.is_deep || self.fields.group().is_some() || self.payload.is_some() {
            SEARCH_WINDOW
        } else if self.is_listing() {
            LISTING_WINDOW
        } else if self.filter.text.is_some() || self.filter.key.is_some() {
            QUICK_SEARCH_WINDOW
        } else {
            SEARCH_WINDOW
        }
    }

    /// Returns whether a scan may have reached its limit. A full page does not show whether it has.
    fn may_exceed_window(&self, view: &View) -> bool {
        let rows = |queue: &QueueStats| match self.is_listing() && self.payload.is_none() {
            // Dead letters and the latest settled events are found through an index.
            true => queue.pending + queue.processing,
            false => queue.last_seq.unsigned_abs(),
        };
        let is_searched =
            |queue: &&QueueStats| self.filter.queue.as_ref().is_none_or(|name| *name == queue.queue);
        view.queues.iter().filter(is_searched).any(|queue| rows(queue) > self.window().into())
    }

    fn window_note(&self) -> String {
        let limit =
            format!("A search scans at most {} events per queue and state", number(self.window().into()));
        match self.is_listing() || self.filter.phase.is_some() {
            true => format!("{limit}, so some matches may be missing."),
            false => format!(
                "{limit}, so older matches may be missing. Set Until to search older delivered events."
            ),
        }
    }

    /// Returns whether a deep search could find more than `found`.
    fn can_deepen(&self, found: &FoundEvents, view: &View) -> bool {
        self.window() < SEARCH_WINDOW
            && !found.is_complete
            && (found.events.len() < PAGE_SIZE as usize || self.is_listing() && self.may_exceed_window(view))
    }

    /// Returns a page of matches, and for a search in payloads also how far it got.
    async fn run(&self, console: &ConsoleRequest) -> Result<(FoundEvents, Option<Progress>), PageError> {
        let admin = console.store.admin();
        let limit = if self.payload.is_some() { MAX_SEARCHED_EVENTS } else { PAGE_SIZE };
        let found = match self.fields.group() {
            None => {
                let filter = resolve_key(admin, &self.filter, SEARCH_WINDOW).await?;
                let mut found = admin.find(&filter, self.window(), limit).await?;
                tenants::label(admin, &mut found.events).await?;
                found
            }
            group => groups::find(admin, &self.filter, group, limit).await?,
        };
        let Some(text) = &self.payload else { return Ok((found, None)) };
        let (found, progress) = payload_search::search(admin, found, text, PAGE_SIZE).await?;
        Ok((found, Some(progress)))
    }

    /// Returns the URL of the page that starts after the position `before`, or of the first page.
    fn url(&self, before: Option<(OffsetDateTime, i64)>) -> String {
        let mut more = self.job_fields.non_empty();
        more.extend(self.filter.text.clone().map(|text| ("q", text)));
        more.extend(self.payload.clone().map(|text| ("payload", text)));
        more.extend(self.is_deep.then(|| ("deep", "yes".to_owned())));
        more.extend(before.map(|(at, seq)| ("before", format!("{}_{seq}", at.unix_timestamp_nanos()))));
        self.fields.url("/events", &more)
    }

    /// Returns the links to this search in each state. Their counts would ignore any filter other than the queue.
    async fn tabs(
        &self,
        console: &ConsoleRequest,
        view: &View,
        words: Vocabulary,
    ) -> Result<Vec<StatusLink>, PageError> {
        let mut other = self.clone();
        other.fields.status.clear();
        let is_whole_queue = other.url(None) == url("/events", &[("queue", self.fields.queue.clone())]);
        let mut tabs =
            phases::tabs(console.store.admin(), view, is_whole_queue.then_some(&self.fields.queue), words)
                .await?;
        for tab in &mut tabs {
            tab.status.clone_into(&mut other.fields.status);
            tab.href = other.url(None);
        }
        Ok(tabs)
    }

    /// Returns the URL of a search for the text of the search box, which `place` puts into another field.
    fn with_text_in(&self, text: &str, place: impl FnOnce(&mut Self, String)) -> String {
        let mut other = self.clone();
        if other.filter.text.take().is_none() {
            other.fields.key.clear();
        }
        other.is_deep = false;
        place(&mut other, text.to_owned());
        other.url(None)
    }

    /// Returns the actions that can apply to this search, whichever events are on the current page.
    fn bulk_actions(&self, words: Vocabulary) -> Vec<BulkAction> {
        // Commands cannot select events by text, payload or job fields. An action on all matches would ignore those
        // criteria, and so change more events than are listed.
        let is_exact = self.filter.text.is_none() && self.payload.is_none() && !self.filter.is_for_jobs();
        // A move of all matches takes both waiting and failed events, so it would ignore a filter on either state.
        let keeps_filter = |what: &str| is_exact && (what != "move" || self.filter.states.is_empty());
        let link = |what: &str| {
            let all = self.fields.non_empty().is_empty().then(|| ("all", "yes".to_owned()));
            let more: Vec<_> = all.into_iter().chain([("what", what.to_owned())]).collect();
            self.fields.url("/ask", &more)
        };
        // An error group contains either dead letters or retries, and the link to the latter has a state.
        let is_dead_letters = self.fields.group().is_some() && self.filter.wants(EventState::Failed);
        let applies = |state: &EventState| {
            self.filter.wants(*state)
                && (!is_dead_letters || matches!(state, EventState::Failed | EventState::Discarded))
        };
        let has_backoff = matches!(self.filter.phase, None | Some(Phase::Retrying | Phase::Snoozed));
        let cancel_running = ("cancel-running", "Cancel running jobs", "Cancel", &[EventState::InFlight][..]);
        BULK_ACTIONS
            .into_iter()
            .chain((self.filter.phase == Some(Phase::Running)).then_some(cancel_running))
            .filter(|(what, .., states)| states.iter().any(applies) && (*what != "retry-now" || has_backoff))
            .map(|(what, label, verb, _)| BulkAction {
                what,
                label: words.reword(label),
                verb,
                href: keeps_filter(what).then(|| link(what)),
            })
            .collect()
    }
}

#[derive(Serialize)]
struct BulkAction {
    what: &'static str,
    label: String,
    verb: &'static str,
    /// The confirmation page for all matching events.
    href: Option<String>,
}

fn parse_cursor(text: &str) -> Result<(OffsetDateTime, i64), InvalidValue> {
    let cursor = text.split_once('_').and_then(|(at, seq)| {
        Some((OffsetDateTime::from_unix_timestamp_nanos(at.parse().ok()?).ok()?, seq.parse().ok()?))
    });
    cursor.ok_or_else(|| {
        InvalidValue::new("the page position", text, "search again to start at the first page")
    })
}

pub(crate) async fn page(
    console: ConsoleRequest,
    Query(mut params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let query = params.remove("q").map(|query| query.trim().to_owned()).unwrap_or_default();
    let view = console.unlocked_view().await?;
    let (fields, job_fields) = (Fields::from_user_input(params.clone()), JobFields::from_user_input(&params));
    let form = context! {
        fields,
        status => fields.status,
        job_fields => (!view.jobs.is_empty() || !job_fields.non_empty().is_empty()).then_some(job_fields),
        names => view.queues.iter().map(|queue| queue.queue.as_str()).collect::<Vec<_>>(),
        states => status_choices(&view, &EventFilter::default(), Vocabulary::Event),
        shows_payloads => console.settings.payloads,
        payload => params.get("payload"),
        here => "/events",
        q => query,
        text => query,
    };
    let page = list(&console, &view, query, params, form.clone()).await;
    page.map_err(|error| console.form_error("events.html", "events", &view, error, form))
}

async fn list(
    console: &ConsoleRequest,
    view: &View,
    query: String,
    params: BTreeMap<String, String>,
    form: Value,
) -> Result<Response, PageError> {
    let (mut search, shows_payloads) = (Search::of(&query, params)?, console.settings.payloads);
    if search.payload.is_some() && !shows_payloads {
        let banner = Banner::new(
            "hand",
            "Payloads cannot be searched.",
            "They are hidden by console.payloads = false.",
        );
        return Err(PageError::Request(StatusCode::FORBIDDEN, banner));
    }
    if let Some(target) = exact_target(console, &search).await? {
        return Ok(console.redirect(&target));
    }
    let (mut found, progress) = search.run(console).await?;
    if found.events.is_empty() && search.can_deepen(&found, view) {
        search.is_deep = true;
        (found, _) = search.run(console).await?;
    }
    let of_tenant = (view.tenants.contains(&query) && search.filter.tenant.is_none())
        .then(|| search.with_text_in(&query, |search, text| search.fields.tenant = text));
    if found.events.is_empty() {
        require_known_names(console, &search.filter).await?;
        if let Some(page) = of_tenant {
            return Ok(console.redirect(&page));
        }
    }
    found.events.iter_mut().filter(|event| view.jobs.contains_key(&event.queue)).for_each(hide_markers);
    let Search { fields, filter, .. } = &search;
    if is_type_name(&search, &found) {
        return Ok(
            console.redirect(&search.with_text_in(&query, |search, text| search.fields.event_type = text))
        );
    }
    let listed = found.events.iter().filter(|_| found.is_complete).map(|event| &event.queue);
    let words = Vocabulary::of(view, filter.queue.iter().chain(listed));
    let (banner, older) = match &progress {
        Some(progress) => (payload_banner(&search, &found, progress, view, words), progress.resume_at),
        None => {
            let has_more = !found.is_complete && found.events.len() == PAGE_SIZE as usize;
            let last = found.events.last().filter(|_| has_more);
            (banner(&search, &found, view, words), last.map(|last| (last.at(), last.seq)))
        }
    };
    let previewed: Vec<Uuid> = found.events.iter().filter(|_| shows_payloads).map(|event| event.id).collect();
    let payloads = console.store.admin().payloads(&previewed, MAX_PREVIEWED_BYTES).await?;
    let equivalent = CommandLine::new("list")
        .filter(filter, fields.group())
        .options("status", filter.states.iter().copied().map(state_name));
    let offers_payload_search = shows_payloads && search.payload.is_none() && !query.is_empty();
    let values = context! {
        events => found.events.iter().map(|event| Row::of(console.settings.payloads, view, event, payloads.get(&event.id))).collect::<Vec<_>>(),
        noun => words,
        has_keys => found.events.iter().any(|event| own_key(event).is_some()),
        bulk => search.bulk_actions(words),
        fields,
        tabs => search.tabs(console, view, words).await?,
        status => status_name(filter).unwrap_or_default(),
        states => status_choices(view, filter, words),
        in_payloads => offers_payload_search.then(|| search.with_text_in(&query, |search, text| search.payload = Some(text))),
        of_tenant,
        text => filter.text,
        this_page => search.url(filter.before),
        deeper => search.can_deepen(&found, view).then(|| search.url(filter.before) + "&deep=yes"),
        deep_window => number(SEARCH_WINDOW.into()),
        newest => filter.before.map(|_| search.url(None)),
        older => older.map(|position| search.url(Some(position))),
        ..form
    };
    Ok(console.page("events.html", "events", &equivalent, &banner, view, values))
}

/// Returns the event's page if the search text is the id of an event. Any other UUID may be an aggregate id.
async fn exact_target(console: &ConsoleRequest, search: &Search) -> Result<Option<String>, PageError> {
    let Some(id) = search.filter.text.as_deref().and_then(|text| Uuid::parse_str(text).ok()) else {
        return Ok(None);
    };
    let found = console.store.admin().find(&EventFilter::ids(vec![id]), 1, 1).await?;
    Ok((!found.events.is_empty()).then(|| format!("/event/{id}")))
}

/// Returns whether the search text is the exact type of every result. A search by type is then better,
/// because it scans more events and allows actions on all matches.
fn is_type_name(search: &Search, found: &FoundEvents) -> bool {
    let filter = &search.filter;
    filter.text.is_some()
        && search.payload.is_none()
        && filter.event_type.is_none()
        && filter.before.is_none()
        && !found.events.is_empty()
        && found.events.iter().all(|event| event.event_type == filter.text)
}

/// Returns the value and label of each choice for the State field.
fn status_choices(view: &View, filter: &EventFilter, words: Vocabulary) -> Vec<(&'static str, String)> {
    let is_offered = |name: &&str| match *name {
        name if status_name(filter) == Some(name) => true,
        "running" => !view.jobs.is_empty(),
        "in-flight" => words == Vocabulary::Event,
        _ => true,
    };
    let [waiting, others @ ..] = EventState::ALL.map(state_name);
    let names = [waiting].into_iter().chain(Phase::ALL.map(Phase::name)).chain(others);
    let label =
        |name| if name == "discarded" { "discarded or cancelled".to_owned() } else { words.reword(name) };
    names.filter(is_offered).map(|name| (name, label(name))).collect()
}

fn banner(search: &Search, found: &FoundEvents, view: &View, words: Vocabulary) -> Banner {
    let (count, is_first) = (found.events.len() as u64, search.filter.before.is_none());
    let is_full = !found.is_complete && count == u64::from(PAGE_SIZE);
    let window = number(search.window().into());
    // Rows that are due later are scanned in the order of their due time.
    let scanned = match search.filter.phase {
        Some(Phase::Delayed | Phase::Retrying) => {
            format!("the {window} events of each queue that are due next")
        }
        _ => format!("the latest {window} events of each queue"),
    };
    let title = match (count, found.is_complete) {
        (0, _) if !is_first => "No older matches found.".to_owned(),
        _ if !is_first => format!("Showing {}.", counted(count, "older event")),
        (0, true) => "No matching events.".to_owned(),
        (0, false) => format!("No matches among {scanned}."),
        (_, true) => format!("{} found.", events(count)),
        _ if is_full => format!("Showing the latest {}.", events(count)),
        _ => format!("{} found among {scanned}.", events(count)),
    };
    let text = match (&search.filter.text, search.filter.phase, count) {
        (Some(_), ..) => "The text can be an aggregate id, the start of an event id, or part of a type.",
        (_, Some(Phase::Ready), _) => {
            "Ready events are due. Some may have to wait for an earlier event with the same key."
        }
        (_, Some(Phase::Delayed), _) => "Delayed events were enqueued for a later time.",
        (_, Some(Phase::Retrying), _) => {
            "Retrying events have failed, and are waiting for their backoff to end."
        }
        (_, Some(Phase::Snoozed), _) => "Snoozed events were postponed without using up an attempt.",
        (_, Some(Phase::Running), _) => "A worker has claimed these jobs.",
        (None, None, 0) => "The Type and Key fields must match exactly.",
        (None, None, _) => "Newest first.",
    };
    let mut banner = Banner::new("look", words.reword(&title), words.reword(text));
    let has_criteria = search.filter.text.is_some() || !search.fields.non_empty().is_empty();
    if !found.is_complete
        && (!is_full || search.may_exceed_window(view) && (has_criteria || search.is_listing()))
    {
        banner.lines.push(words.reword(&search.window_note()));
    }
    banner
}

/// Reports the result of a search in payloads, and how far the search got.
fn payload_banner(
    search: &Search,
    found: &FoundEvents,
    progress: &Progress,
    view: &View,
    words: Vocabulary,
) -> Banner {
    let searched = match (search.filter.before, progress.resume_at) {
        (Some(_), _) => counted(progress.searched, "older event"),
        (None, Some(_)) => format!("the latest {}", events(progress.searched)),
        (None, None) => events(progress.searched),
    };
    let title = match found.events.len() as u64 {
        0 => format!("No matches in the payloads of {searched}."),
        1 => format!("1 match in the payloads of {searched}."),
        count => format!("{} matches in the payloads of {searched}.", number(count)),
    };
    let text = match progress.resume_at {
        Some((at, _)) => {
            format!("The search went back to {}. To continue, select Search older.", timestamp(at))
        }
        None if found.is_complete => "No older events remain to be searched.".to_owned(),
        None => search.window_note(),
    };
    let mut banner = Banner::new("look", words.reword(&title), words.reword(&text));
    if progress.resume_at.is_some() && search.may_exceed_window(view) {
        banner.lines.push(words.reword(&search.window_note()));
    }
    if progress.skipped > 0 {
        banner.lines.push(format!(
            "Skipped {} larger than {MAX_PAYLOAD_MIB} MiB.",
            counted(progress.skipped, "payload")
        ));
    }
    banner
}
