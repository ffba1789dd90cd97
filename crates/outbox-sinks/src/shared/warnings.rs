//! Carries durability warnings in the one-line summary that a sink's checks return.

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
