//! Loads the HTML templates and defines the types that pages are rendered from.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Rest;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, Value};
use outbox_admin::format::{capitalized, duration, number, sentence, since};
use outbox_store::StoreError;
use serde::Serialize;
use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;

use super::prose;
use super::rows::split_error;

const CLOCK: &[BorrowedFormatItem<'_>] = format_description!("[hour]:[minute]:[second]");
const DAY_CLOCK: &[BorrowedFormatItem<'_>] =
    format_description!("[month repr:short] [day padding:none], [hour]:[minute]:[second]");
const EXACT: &[BorrowedFormatItem<'_>] =
    format_description!("[weekday repr:short] [year]-[month]-[day] [hour]:[minute]:[second] UTC");
const MACHINE: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]Z");

/// Longer words are shortened in headings, buttons and tables.
const MAX_WORD_CHARS: usize = 80;

/// Works like [`minijinja::context!`], but borrows its values and converts them with Serde.
macro_rules! context {
    (@value $name:ident) => { $name };
    (@value $name:ident $value:expr) => { $value };
    ($($name:ident $(=> $value:expr)?),* $(, ..$rest:expr)? $(,)?) => {
        minijinja::context! {
            $($name => minijinja::value::Serde(&context!(@value $name $($value)?))),* $(, ..$rest)?
        }
    };
}
pub(crate) use context;

/// The compiled templates.
pub(crate) struct Pages(Environment<'static>);

impl Pages {
    pub(crate) fn new() -> Self {
        let mut templates = Environment::new();
        // Event data is untrusted, so every template escapes its values.
        templates.set_auto_escape_callback(|_| AutoEscape::Html);
        templates.set_undefined_behavior(UndefinedBehavior::Lenient);
        let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
        templates.set_syntax(syntax.expect("the delimiters are the defaults"));
        for (name, text) in [
            ("base.html", include_str!("../templates/base.html")),
            ("parts.html", include_str!("../templates/parts.html")),
            ("chart.html", include_str!("../templates/chart.html")),
            ("filter.html", include_str!("../templates/filter.html")),
            ("diagnosis.html", include_str!("../templates/diagnosis.html")),
            ("processes.html", include_str!("../templates/processes.html")),
            ("workers.html", include_str!("../templates/workers.html")),
            ("queue.html", include_str!("../templates/queue.html")),
            ("backlog.html", include_str!("../templates/backlog.html")),
            ("home.html", include_str!("../templates/home.html")),
            ("message.html", include_str!("../templates/message.html")),
            ("login.html", include_str!("../templates/login.html")),
            ("failures.html", include_str!("../templates/failures.html")),
            ("events.html", include_str!("../templates/events.html")),
            ("event.html", include_str!("../templates/event.html")),
            ("confirm.html", include_str!("../templates/confirm.html")),
            ("done.html", include_str!("../templates/done.html")),
            ("audit.html", include_str!("../templates/audit.html")),
            ("jobs.html", include_str!("../templates/jobs.html")),
            ("schedule.html", include_str!("../templates/schedule.html")),
            ("endpoints.html", include_str!("../templates/endpoints.html")),
            ("relays.html", include_str!("../templates/relays.html")),
        ] {
            if let Err(error) = templates.add_template(name, text) {
                unreachable!("{name}: {error:#}");
            }
        }
        templates.add_filter("prose", |text: &str| prose::render(text));
        templates.add_filter("short", |text: &str| shorten_words(text));
        templates.add_filter("summary", |error: &str| split_error(error).0.to_owned());
        templates.add_function("new_form_id", || uuid::Uuid::new_v4().simple().to_string());
        templates.add_function("num", |count: u64| number(count));
        templates.add_function("plain_clock", |at: i64| format(from_unix(at), CLOCK));
        templates.add_function("clock", |at: i64| {
            let is_today = from_unix(at).date() == OffsetDateTime::now_utc().date();
            time_element(from_unix(at), &format(from_unix(at), if is_today { CLOCK } else { DAY_CLOCK }))
        });
        templates.add_function("ago", |at: i64, suffix: Rest<String>| {
            let suffix = suffix.first().map_or(" ago", String::as_str);
            time_element(
                from_unix(at),
                &format!("{}{suffix}", duration(since(OffsetDateTime::now_utc(), from_unix(at)))),
            )
        });
        Self(templates)
    }

    pub(crate) fn render(&self, name: &str, values: Value) -> Result<String, minijinja::Error> {
        self.0.get_template(name)?.render(values)
    }
}

/// Replaces the middle of each very long word, such as a generated queue name, with an ellipsis. Commands and
/// the details of an event always show the full text.
fn shorten_words(text: &str) -> String {
    let shorten = |word: &str| {
        let length = word.chars().count();
        if length <= MAX_WORD_CHARS {
            return word.to_owned();
        }
        let (start, end) =
            (word.chars().take(MAX_WORD_CHARS / 3), word.chars().skip(length - MAX_WORD_CHARS / 5));
        start.chain(['…']).chain(end).collect()
    };
    text.split(' ').map(shorten).collect::<Vec<_>>().join(" ")
}

fn from_unix(seconds: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn format(time: OffsetDateTime, format: &[BorrowedFormatItem<'_>]) -> String {
    time.format(format).unwrap_or_default()
}

/// Renders a `<time>` element with the exact time as a tooltip. `shown` is not escaped and must be trusted.
fn time_element(time: OffsetDateTime, shown: &str) -> Value {
    let (machine, exact) = (format(time, MACHINE), format(time, EXACT));
    Value::from_safe_string(format!("<time datetime=\"{machine}\" title=\"{exact}\">{shown}</time>"))
}

/// The headline at the top of a page, and the text below it.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Banner {
    icon: &'static str,
    /// The CSS class that sets the icon's colour.
    cls: &'static str,
    pub(crate) title: String,
    pub(crate) lines: Vec<String>,
}

impl Banner {
    pub(crate) fn new(icon: &'static str, title: impl Into<String>, line: impl Into<String>) -> Self {
        let cls = if ["ok", "warn", "bad"].contains(&icon) { icon } else { "mid" };
        Self { icon, cls, title: title.into(), lines: vec![line.into()] }
    }
}

/// A field of a form that the user has to correct.
#[derive(Serialize)]
pub(crate) struct InvalidValue {
    /// The templates show `text` beside the field with this label.
    pub(crate) label: &'static str,
    pub(crate) title: String,
    pub(crate) text: String,
    #[serde(skip)]
    pub(crate) status: StatusCode,
}

impl InvalidValue {
    pub(crate) fn new(label: &'static str, value: &str, why: &str) -> Self {
        let (title, text) = (format!("Invalid value for {label}: {value}"), sentence(&capitalized(why)));
        Self { label, title, text, status: StatusCode::BAD_REQUEST }
    }
}

/// An error that prevents a page from being rendered.
pub(crate) enum PageError {
    Store(StoreError),
    /// The request is invalid or refers to something that does not exist.
    Request(StatusCode, Banner),
    Invalid(InvalidValue),
    Template(minijinja::Error),
}

impl PageError {
    /// Returns whether the database failed, so that a change may have taken effect.
    pub(crate) fn is_uncertain(&self) -> bool {
        matches!(self, Self::Store(_) | Self::Request(StatusCode::SERVICE_UNAVAILABLE, _))
    }
}

pub(crate) fn bad_request(title: &str, text: &str) -> PageError {
    PageError::Request(StatusCode::BAD_REQUEST, Banner::new("warn", title, text))
}

impl From<InvalidValue> for PageError {
    fn from(invalid: InvalidValue) -> Self {
        Self::Invalid(invalid)
    }
}

impl From<StoreError> for PageError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

/// Converts the error of an action that was rejected or could not start.
impl From<anyhow::Error> for PageError {
    fn from(error: anyhow::Error) -> Self {
        let text = sentence(&capitalized(&format!("{error:#}")));
        if !error.chain().any(|cause| cause.is::<StoreError>() || cause.is::<tokio::task::JoinError>()) {
            return bad_request("Nothing was changed.", &text);
        }
        // An error with context explains how much of the action took effect, so that text must be shown.
        let has_context = error.chain().next().is_some_and(|outer| !outer.is::<StoreError>());
        match error.downcast() {
            Ok(error) if !has_context => Self::Store(error),
            _ => {
                Self::Request(StatusCode::SERVICE_UNAVAILABLE, Banner::new("bad", "The action failed.", text))
            }
        }
    }
}

impl From<minijinja::Error> for PageError {
    fn from(error: minijinja::Error) -> Self {
        Self::Template(error)
    }
}

/// The requested page, or an error page.
pub(crate) type PageResult = Result<Response, Response>;

pub(crate) fn html(page: Result<String, minijinja::Error>) -> Response {
    match page {
        Ok(page) => ([(header::CONTENT_TYPE, "text/html; charset=utf-8")], page).into_response(),
        Err(error) => {
            tracing::error!(error = %format!("{error:#}"), "cannot render a web console page");
            (StatusCode::INTERNAL_SERVER_ERROR, "Cannot render this page. See the server log for details.")
                .into_response()
        }
    }
}
