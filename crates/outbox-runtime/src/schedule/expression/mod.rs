//! Reads a cron expression.
//!
//! The `croner` crate decides what an expression means. This module adds steps such as `5/15`, explains why an
//! expression is invalid, and finds expressions that are easy to misread.

mod ambiguity;
mod field;
mod refusal;
#[cfg(test)]
mod tests;

use croner::Cron;

use self::field::{Fields, parse_standard};

/// A valid cron expression.
#[derive(Clone, Debug)]
pub(super) struct Expression {
    pub(super) cron: Cron,
    pub(super) ambiguities: Vec<String>,
}

impl Expression {
    /// Parses an expression. The error and the ambiguities start with `cron = "..."`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let fields = Fields::split(text);
        let cron = match &fields {
            Some(fields) => fields.parse(),
            None => parse_standard(text),
        };
        let cron = cron.ok_or_else(|| describe(text, &refusal::explain(text)))?;
        let ambiguities = fields.map(|fields| ambiguity::find(&fields, &cron)).unwrap_or_default();
        Ok(Self { cron, ambiguities: ambiguities.iter().map(|problem| describe(text, problem)).collect() })
    }

    /// Returns the error for a valid expression that matches no date.
    pub(super) fn never_fires(text: &str) -> String {
        describe(text, &refusal::explain_no_date(text))
    }
}

fn describe(text: &str, problem: &str) -> String {
    format!("cron = {text:?} {problem}")
}
