//! Formats text for the output of `outbox check`.

use std::fmt::Display;

/// Formats a count with its noun, such as `1 broker` or `3 brokers`.
pub(crate) fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}
