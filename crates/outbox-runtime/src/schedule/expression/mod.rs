//! Reads a cron expression.
//!
//! The `croner` crate decides what an expression means. This module adds steps such as `5/15`, explains why an
//! expression is invalid, and warns about expressions that are easy to misread.

mod field;
mod refusal;
#[cfg(test)]
mod tests;
mod warning;

use croner::Cron;

use self::field::{Fields, parse_standard};

/// A valid cron expression.
#[derive(Clone, Debug)]
pub(super) struct Expression {
    pub(super) cron: Cron,
    pub(super) warnings: Vec<String>,
}

impl Expression {
    /// Parses an expression. The error and the warnings start with `cron = "..."`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let fields = Fields::split(text);
        let cron = match &fields {
            Some(fields) => fields.parse(),
            None => parse_standard(text),
        };
        let cron = cron.ok_or_else(|| describe(text, &refusal::explain(text)))?;
        let warnings = fields.map(|fields| warning::find(&fields, &cron)).unwrap_or_default();
        Ok(Self { cron, warnings: warnings.iter().map(|warning| describe(text, warning)).collect() })
    }

    /// Returns the error for a valid expression that matches no date.
    pub(super) fn never_fires(text: &str) -> String {
        describe(text, &refusal::explain_no_date(text))
    }
}

fn describe(text: &str, problem: &str) -> String {
    format!("cron = {text:?} {problem}")
}
