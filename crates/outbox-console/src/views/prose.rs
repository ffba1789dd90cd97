//! Renders the sentences that the console shares with the command line, which put commands between backticks.

use minijinja::{HtmlEscape, Value};
use outbox_admin::command_line::PROGRAM;

/// The starts of the suggested commands that are not `outbox` commands.
const SQL_COMMANDS: [&str; 2] = ["SELECT pg_terminate_backend(", "SELECT pg_cancel_backend("];

/// Escapes `text`, and shows its commands as code. Quoted names and all other backticks stay as they are.
pub(crate) fn render(text: &str) -> Value {
    let (mut html, mut rest) = (String::new(), text);
    while !rest.is_empty() {
        if let Some((command, after)) = split_command(rest) {
            html += &format!("<code>{}</code>", HtmlEscape(command));
            rest = after;
        } else {
            let next_mark = || rest.match_indices(['"', '`']).map(|(at, _)| at).find(|at| *at > 0);
            let (plain, after) = rest.split_at(quoted_length(rest).or_else(next_mark).unwrap_or(rest.len()));
            html += &HtmlEscape(plain).to_string();
            rest = after;
        }
    }
    Value::from_safe_string(html)
}

/// Returns the command that `text` starts with, and the text after it.
fn split_command(text: &str) -> Option<(&str, &str)> {
    let is_command = |text: &str| {
        text.starts_with(&format!("{} ", *PROGRAM)) || SQL_COMMANDS.iter().any(|sql| text.starts_with(sql))
    };
    // An unclosed backtick in an error must not pair up with the start of a command.
    text.strip_prefix('`')?
        .split_once('`')
        .filter(|(command, after)| is_command(command) && !is_command(after))
}

/// Returns the length of the quoted string that `text` starts with, including its quotes.
fn quoted_length(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    let end = text.strip_prefix('"')?.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    })?;
    Some(end + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_become_code() {
        for (text, html) in [
            (
                "é `outbox why <b>`, `outbox run`",
                "é <code>outbox why &lt;b&gt;</code>, <code>outbox run</code>",
            ),
            ("`SELECT pg_terminate_backend(7)`.", "<code>SELECT pg_terminate_backend(7)</code>."),
            ("a ` and a \" `outbox run`", "a ` and a &quot; <code>outbox run</code>"),
            ("`outbox cut… `outbox run`", "`outbox cut… <code>outbox run</code>"),
        ] {
            assert_eq!(render(text).as_str(), Some(html));
        }
    }

    #[test]
    fn names_and_errors_stay_text() {
        for text in ["", "missing field `id`", "<code>`<i>`", r#"Queue "é\"`outbox cancel --all`" waits"#] {
            assert_eq!(render(text).to_string(), HtmlEscape(text).to_string());
        }
    }
}
