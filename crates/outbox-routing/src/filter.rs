//! The targets of a queue's fan-out, and the filters that select their events.

use std::cell::LazyCell;
use std::sync::{Arc, LazyLock};

use minijinja::value::Serde;
use minijinja::{Environment, ErrorKind, Expression, Value, context};
use outbox_store::{Event, QueuePolicy};
use regex_lite::Regex;

use crate::fields::{self, Fields, first_line, unknown_field};

/// Unlike in a destination template, an undefined value is no error, so a missing header equals no string.
static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(Environment::new);

static STRING: LazyLock<Regex> = LazyLock::new(|| regex(r#""(\\.|[^"\\])*"|'(\\.|[^'\\])*'"#));

/// minijinja orders values of different types by their type, so such a comparison would ignore the field's value.
static MIXED_COMPARISON: LazyLock<Regex> = LazyLock::new(|| {
    let text = r"\b(headers(\.\w+|\[''\])|aggregate_id\b)";
    regex(&format!(r"{text}\s*([=!<>]=|[<>]|(not\s+)?in\s*\[)\s*(-?\d+|(?i:true|false)\b)"))
});

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the patterns are constants")
}

const SYNTAX_HINT: &str = "write one expression without {{ }}, and combine conditions with `and` or `or`";

/// The validated `[queues.NAME.fan_out]` table.
pub struct FanOutSettings {
    pub targets: Vec<FanOutTarget>,
    pub drops_unmatched: bool,
    /// The policy of the queue that is fanned out.
    pub policy: QueuePolicy,
}

pub struct FanOutTarget {
    pub queue: Arc<str>,
    pub filter: Filter,
    pub keeps_destination: bool,
    /// The header that has an event's tenant, if the queue delivers to endpoints.
    pub tenant_header: Option<String>,
}

/// A compiled filter. `None` stands for `true`, which needs no evaluation.
pub struct Filter(Option<Expression<'static, 'static>>);

impl Filter {
    pub fn parse(source: &str) -> Result<Self, String> {
        let invalid = |error| format!("the filter {source:?} is invalid: {}", first_line(&error));
        // minijinja panics after `}}`.
        if source.contains("}}") {
            return Err(format!("the filter {source:?} is invalid; {SYNTAX_HINT}"));
        }
        if let Some(comparison) = MIXED_COMPARISON.find(&STRING.replace_all(source, "''")) {
            return Err(format!(
                "the filter {source:?} compares text with a number or a boolean in `{}`; put the value in quotes, or convert the \
                 field with `| int`",
                comparison.as_str()
            ));
        }
        // minijinja silently ends an expression at some invalid characters, such as `&`. Within parentheses, that is a syntax
        // error.
        ENVIRONMENT
            .compile_expression_owned(format!("({source})"))
            .map_err(|error| format!("{}; {SYNTAX_HINT}", invalid(error)))?;
        let expression = ENVIRONMENT.compile_expression_owned(source.to_owned()).map_err(invalid)?;
        let fields = [fields::NAMES, &["headers"]].concat();
        let is_known =
            |name: &str| fields.contains(&name) || ENVIRONMENT.globals().any(|(global, _)| global == name);
        if let Some(name) =
            expression.undeclared_variables(false).into_iter().filter(|name| !is_known(name)).min()
        {
            return Err(format!("the filter {}", unknown_field(source, &name, &fields)));
        }
        // minijinja finds unknown names only while evaluating. Other errors may be caused by the sample.
        match expression.eval(values(Fields::SAMPLE, &[])) {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::UnknownFilter | ErrorKind::UnknownTest | ErrorKind::UnknownMethod
                ) =>
            {
                Err(invalid(error))
            }
            _ => Ok(Self((source.trim() != "true").then_some(expression))),
        }
    }
}

impl FanOutSettings {
    /// Returns the indexes of the targets whose filters match an event, or why the event must become a dead letter.
    pub(crate) fn select(
        &self,
        queue: &str,
        event: &Event,
        headers: &[(&str, &str)],
    ) -> Result<Vec<usize>, String> {
        let values = LazyCell::new(|| values(Fields::of(queue, &event.id.to_string(), event), headers));
        let mut selected = Vec::new();
        for (index, target) in self.targets.iter().enumerate() {
            selected.extend(target.evaluate(queue, || values.clone())?.then_some(index));
        }
        if selected.is_empty() && !self.drops_unmatched {
            return Err(format!(
                "the event matches no filter in queues.{queue}.fan_out; add one, or set on_unmatched = \"drop\""
            ));
        }
        Ok(selected)
    }
}

impl FanOutTarget {
    /// Returns whether the filter matches an event, regardless of the other targets.
    pub(crate) fn matches(
        &self,
        queue: &str,
        event: &Event,
        headers: &[(&str, &str)],
    ) -> Result<bool, String> {
        self.evaluate(queue, || values(Fields::of(queue, &event.id.to_string(), event), headers))
    }

    fn evaluate(&self, queue: &str, values: impl FnOnce() -> Value) -> Result<bool, String> {
        let Some(expression) = &self.filter.0 else { return Ok(true) };
        expression.eval(values()).map(|result| result.is_true()).map_err(|error| {
            format!("the filter queues.{queue}.fan_out.{} failed: {}", self.queue, first_line(&error))
        })
    }
}

fn values(fields: Fields<'_>, headers: &[(&str, &str)]) -> Value {
    context! { headers => Value::from_pairs(headers.iter().copied()), ..Serde(fields) }
}

/// Describes a target that forgets its jobs, and therefore cannot recognise a repeated copy.
#[must_use]
pub fn deleting_job_queue(name: &str) -> String {
    format!(
        "the job queue {name:?} has published = \"delete\", so a crash could run a job twice: use \"keep\""
    )
}
