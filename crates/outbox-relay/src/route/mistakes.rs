//! Tells a mistake in a destination template from an invalid value in an event.
//!
//! Only the sink knows which destinations are valid, so the template is rendered with harmless values in place of
//! the event's. If the sink still rejects the result, the template is the cause. These functions never stop a
//! valid destination from being used. They only explain the invalid ones.

use minijinja::value::Serde;
use minijinja::{Environment, ErrorKind, UndefinedBehavior};
use outbox_sinks::internal::InternalSink;
use outbox_store::Event;

use super::{DestinationTemplate, Fields, STORE, TEMPLATE, non_empty};

/// Harmless values. There are two of each shape, for templates that parse a number or slice an id.
const PLACEHOLDERS: [&str; 7] = [
    "example",
    "a",
    "b",
    "1",
    "2",
    "11111111-1111-1111-1111-111111111111",
    "22222222-2222-2222-2222-222222222222",
];

/// Sets of the text fields, as bit masks for [`Fields::replacing`].
const ALL_FIELDS: u8 = 0b1111;
const ALL_EXCEPT_CONTENT_TYPE: u8 = 0b0111;

/// A template with more combinations of branches is not reviewed.
const MAX_BRANCHES: usize = 256;

/// A problem in a queue's configuration, with its description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    /// No event that depends on the setting can be delivered.
    Certain(String),
    /// Whether an event can be delivered depends on its values.
    Possible(String),
}

impl DestinationTemplate {
    /// Looks for a mistake in the template, without any event.
    pub(crate) fn review(&self, queue: &str, sink: &dyn InternalSink) -> Option<Mistake> {
        if let Some(fixed) = &self.fixed {
            return sink.validate_destination(fixed).err().map(Mistake::Certain);
        }
        let sample = Fields { queue, ..Fields::SAMPLE };
        let sample_error = validate(sink, self.render_destination(&sample)).err();
        let template = self.environment.get_template(TEMPLATE).ok()?;
        let Some(branches) = branches(template.source()) else { return sample_error.map(Mistake::Possible) };
        let mistakes: Vec<_> = branches
            .iter()
            .map(|branch| review_branch(self.environment.clone(), branch, &sample, sink))
            .collect();
        let is_certain = sample_error.is_some()
            && mistakes.iter().all(|mistake| matches!(mistake, Some(Mistake::Certain(_))));
        let first = mistakes.into_iter().flatten().map(Mistake::into_error).next();
        first.or(sample_error).map(if is_certain { Mistake::Certain } else { Mistake::Possible })
    }

    /// Returns whether a value that the template inserts is the reason that `event` has no valid destination.
    pub(crate) fn is_event_at_fault(&self, queue: &str, event: &Event, sink: &dyn InternalSink) -> bool {
        let id = event.id.to_string();
        let fields = Fields::of(queue, &id, event);
        // The event's own values select the branch here, so this tests the literal text that the event gets.
        let is_text_valid = |placeholder| match render_text(&self.environment, &fields, placeholder) {
            Err(error) => !is_unknown_name(&error),
            rendered => validate(sink, non_empty(rendered)).is_ok(),
        };
        // If all valid results are the same, the fields select a branch but are not inserted.
        let is_inserted = |selection| {
            let render = |value| self.render_destination(&replacing(fields, selection, value)).ok();
            let rendered = PLACEHOLDERS.into_iter().filter_map(render);
            let mut valid = rendered.filter(|destination| sink.validate_destination(destination).is_ok());
            valid.next().is_some_and(|first| valid.any(|other| other != first))
        };
        // A default content type is not the event's own value.
        let own = if event.content_type.is_some() { ALL_FIELDS } else { ALL_EXCEPT_CONTENT_TYPE };
        !self.is_fixed() && PLACEHOLDERS.into_iter().any(is_text_valid) && (1..=own).any(is_inserted)
    }
}

impl Mistake {
    pub(crate) fn into_error(self) -> String {
        let (Self::Certain(error) | Self::Possible(error)) = self;
        error
    }
}

/// Sets the text fields whose bits are set in `selection` to `value`.
fn replacing<'a>(mut fields: Fields<'a>, selection: u8, value: &'a str) -> Fields<'a> {
    let texts = [
        &mut fields.aggregate_type,
        &mut fields.aggregate_id,
        &mut fields.event_type,
        &mut fields.content_type,
    ];
    for (bit, text) in texts.into_iter().enumerate() {
        if selection & (1 << bit) != 0 {
            *text = value;
        }
    }
    fields
}

/// Reviews a template whose `{% if %}` conditions are constant.
fn review_branch(
    mut environment: Environment<'_>,
    source: &str,
    sample: &Fields<'_>,
    sink: &dyn InternalSink,
) -> Option<Mistake> {
    environment.set_undefined_behavior(UndefinedBehavior::Lenient);
    environment.add_template_owned(TEMPLATE, source.to_owned()).ok()?;
    let template = environment.get_template(TEMPLATE).ok()?;
    let is_constant =
        template.undeclared_variables(false).iter().all(|name| name == "queue" || name == STORE);
    let is_predictable = is_constant || !has_complex_expression(source);
    let render = |value: &str| match is_predictable {
        true => template.render(Serde(replacing(*sample, ALL_FIELDS, value))),
        false => render_text(&environment, sample, value),
    };
    // A complex expression may produce any of its string constants.
    let constants = source.split(['"', '\'']).filter(|_| !is_predictable);
    let values = PLACEHOLDERS.into_iter().chain([""]).chain(constants);
    let errors: Option<Vec<String>> =
        values.map(|value| validate(sink, non_empty(render(value))).err()).collect();
    let error = errors?.into_iter().next()?;
    // Without literal text, an event's value may be a whole destination, such as an ARN.
    let is_only_values = !is_constant && render("").is_ok_and(|text| text.is_empty());
    Some(if is_only_values { Mistake::Possible(error) } else { Mistake::Certain(error) })
}

/// Returns one template for each way to decide the conditions of `source`, or `None` if it has other statements.
fn branches(source: &str) -> Option<Vec<String>> {
    let mut parts = source.split("{%");
    let mut branches = vec![parts.next()?.to_owned()];
    for part in parts {
        let (tag, text) = part.split_once("%}")?;
        let statement = tag.trim_matches(['-', '+']).trim();
        let replacements = match statement.split(|c: char| !c.is_alphabetic()).next()? {
            keyword @ ("if" | "elif") => vec![format!("{keyword} true"), format!("{keyword} false")],
            keyword @ ("else" | "endif") => vec![keyword.to_owned()],
            _ => return None,
        };
        let tags = replacements.iter().map(|replacement| tag.replacen(statement, replacement, 1));
        branches = tags
            .flat_map(|tag| branches.iter().map(move |start| format!("{start}{{%{tag}%}}{text}")))
            .collect();
        if branches.len() > MAX_BRANCHES {
            return None;
        }
    }
    Some(branches)
}

/// Returns whether an expression has a condition, a lookup or a filter with arguments. A few sample values cannot
/// show what such an expression may produce.
fn has_complex_expression(source: &str) -> bool {
    let mut expressions = source.split("{{").skip(1).filter_map(|rest| rest.split("}}").next());
    expressions.any(|expression| {
        let mut words = expression.split(|c: char| !c.is_alphanumeric() && c != '_');
        expression.contains(['(', '[', '{']) || words.any(|word| ["if", "or", "and"].contains(&word))
    })
}

/// Renders the template's literal text, with `placeholder` as the output of every expression.
fn render_text(
    environment: &Environment<'_>,
    fields: &Fields<'_>,
    placeholder: &str,
) -> Result<String, minijinja::Error> {
    let (mut environment, placeholder) = (environment.clone(), placeholder.to_owned());
    environment.set_formatter(move |output, _, _| Ok(output.write_str(&placeholder)?));
    environment.get_template(TEMPLATE)?.render(Serde(fields))
}

/// Checks the result of rendering. A sink that needs no destination gets none if rendering fails.
fn validate(sink: &dyn InternalSink, rendered: Result<String, String>) -> Result<(), String> {
    match rendered {
        Ok(destination) => sink.validate_destination(&destination),
        Err(error) if sink.needs_destination() => Err(error),
        Err(_) => Ok(()),
    }
}

fn is_unknown_name(error: &minijinja::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::UnknownFilter
            | ErrorKind::UnknownTest
            | ErrorKind::UnknownFunction
            | ErrorKind::UnknownMethod
    )
}

#[cfg(all(test, feature = "http", feature = "kafka", feature = "nats"))]
#[cfg(all(feature = "rabbitmq", feature = "sns", feature = "sqs"))]
#[path = "mistakes_tests.rs"]
mod tests;
