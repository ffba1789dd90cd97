//! Fills in the statements of the sources on servers.

use std::fmt::Display;

/// The value of each `{name}` in a statement.
pub(crate) type Values<'v> = &'v [(&'v str, &'v (dyn Display + Sync))];

/// Replaces each `{name}` in a statement. It also removes the comments, because proxies route a statement by its first word.
pub(crate) fn fill(sql: &str, values: Values<'_>) -> String {
    let lines: Vec<_> = sql.lines().filter(|line| !line.trim_start().starts_with("--")).collect();
    values
        .iter()
        .fold(lines.join("\n"), |sql, (name, value)| sql.replace(&format!("{{{name}}}"), &value.to_string()))
}
