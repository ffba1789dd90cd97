//! Formats the one-line summary that a sink's checks return, which also carries durability warnings.

const SEPARATOR: &str = "; warning: ";

/// Appends warnings to the summary of a check.
pub(crate) fn with_warnings(summary: String, warnings: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    warnings.into_iter().fold(summary, |line, warning| line + SEPARATOR + warning.as_ref())
}

/// Splits the result of a check into its summary and its durability warnings.
pub fn split_warnings(line: &str) -> (&str, impl Iterator<Item = &str>) {
    let mut parts = line.split(SEPARATOR);
    (parts.next().unwrap_or_default(), parts)
}

/// Formats a count with its noun, such as `1 broker` or `3 brokers`.
pub(crate) fn counted(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}
