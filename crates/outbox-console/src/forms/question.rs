//! The fields of a submitted form, and the question or result that answers it.

use std::collections::BTreeMap;

use minijinja::Value;
use outbox_admin::actions::bulk::Checks;
use outbox_admin::actions::moves::ALLOW_REORDERING;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::sentence;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::pages::fields::url;
use crate::request::is_local_path;
use crate::views::render::{Banner, InvalidValue, context};

/// Proxies reject a redirect to a longer address.
const MAX_REDIRECT_BYTES: usize = 3000;

/// The fields of a form that describe one submission, and not the operator's request.
const SUBMISSION_FIELDS: [&str; 3] = ["page_token", "expect", "warnings"];

/// The fields of a submitted form.
#[derive(Clone)]
pub(crate) struct Params(pub(crate) BTreeMap<String, String>);

impl Params {
    /// Each ticked checkbox submits its own `id`, so those are joined by commas.
    pub(crate) fn new(pairs: Vec<(String, String)>) -> Self {
        let (ids, others): (Vec<_>, Vec<_>) = pairs.into_iter().partition(|(name, _)| name == "id");
        let ids: Vec<String> = ids.into_iter().map(|(_, id)| id).collect();
        Self(others.into_iter().chain([("id".to_owned(), ids.join(","))]).collect())
    }

    /// Returns the empty text for a missing field.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(crate) fn form_id(&self) -> Option<Uuid> {
        self.get("form_id").parse().ok()
    }

    /// Returns the end of the second in which the operator was first asked.
    pub(crate) fn asked(&self) -> OffsetDateTime {
        let given =
            self.get("asked").parse().ok().and_then(|at| OffsetDateTime::from_unix_timestamp(at).ok());
        given.unwrap_or_else(|| OffsetDateTime::now_utc().truncate_to_second() + time::Duration::SECOND)
    }

    /// Returns the page that the form came from, if it names one.
    pub(crate) fn back(&self) -> Option<String> {
        Some(self.get("back")).filter(|back| is_local_path(back)).map(str::to_owned)
    }

    /// Returns whether the page that submitted this form has shown as many warnings as apply now.
    pub(crate) fn has_shown(&self, warnings: &[String]) -> bool {
        self.get("warnings").parse().unwrap_or(0) >= warnings.len()
    }

    /// Adds an id and the time of the question, unless the form has them.
    pub(crate) fn identified(mut self) -> Self {
        let (id, asked) = (self.form_id().unwrap_or_else(Uuid::new_v4), self.asked().unix_timestamp());
        self.0.extend([
            ("form_id".to_owned(), id.simple().to_string()),
            ("asked".to_owned(), asked.to_string()),
        ]);
        self
    }

    /// Returns the address of this form's confirmation page.
    pub(crate) fn address(&self) -> String {
        let fields = self
            .0
            .iter()
            .filter(|(name, value)| !value.is_empty() && !SUBMISSION_FIELDS.contains(&name.as_str()));
        // Without their hyphens, the ids of a page of rows fit in a request line.
        let field = |(name, value): (&String, &String)| {
            if name == "id" { value.replace('-', "") } else { value.clone() }
        };
        url("/ask", &fields.map(|pair| (pair.0.as_str(), field(pair))).collect::<Vec<_>>())
    }

    /// Returns [`Self::address`] if a redirect can lead there.
    pub(crate) fn short_address(&self) -> Option<String> {
        Some(self.address()).filter(|address| address.len() <= MAX_REDIRECT_BYTES)
    }

    /// Returns the address of a new form with the same input.
    pub(crate) fn new_address(&self) -> String {
        let mut fields = self.clone();
        fields.0.retain(|name, _| name != "form_id" && name != "asked");
        fields.address()
    }
}

/// The answer to a form.
pub(crate) enum Outcome {
    /// The form was carried out, and the page with this path shows the result.
    Done(String),
    /// Nothing was changed.
    Asked(Box<Question>),
}

/// A confirmation page.
pub(crate) struct Question {
    pub(crate) banner: Banner,
    pub(crate) command: CommandLine,
    /// Whether the command has the option `--dry-run`.
    pub(crate) has_dry_run: bool,
    /// `None` if there is nothing to confirm.
    pub(crate) button: Option<String>,
    pub(crate) hidden: Vec<(&'static str, String)>,
    /// The visible fields, for `confirm.html`.
    pub(crate) inputs: Value,
    pub(crate) invalid: Option<InvalidValue>,
    /// The page that the Back button opens.
    pub(crate) back: String,
}

impl Question {
    /// Asks whether to do what `button` says.
    pub(crate) fn new(button: String, text: &str, command: CommandLine, back: String) -> Self {
        let banner = Banner::new("warn", format!("{button}?"), text);
        let (button, hidden, inputs) = (Some(button), Vec::new(), context! {});
        Self { banner, command, has_dry_run: false, button, hidden, inputs, invalid: None, back }
    }
}

impl From<Question> for Outcome {
    fn from(question: Question) -> Self {
        Self::Asked(Box::new(question))
    }
}

/// Returns whether the operator has seen the warnings, and has allowed any reordering.
pub(crate) fn is_accepted(params: &Params, checks: &mut Checks) -> bool {
    params.has_shown(&checks.warnings) && checks.decide_order(params.get("allow_reordering") == "yes").is_ok()
}

/// Adds the fields that [`is_accepted`] reads.
pub(crate) fn with_checks(mut question: Question, params: &Params, checks: &Checks) -> Question {
    question.hidden.push(("warnings", checks.warnings.len().to_string()));
    if let Some(reordering) = checks.reordering() {
        question.banner.lines.push(sentence(reordering));
        question.command = question.command.flag(ALLOW_REORDERING, true);
        let reordering = context! { is_allowed => params.get("allow_reordering") == "yes" };
        question.inputs = context! { reordering, ..question.inputs };
    }
    question
}
