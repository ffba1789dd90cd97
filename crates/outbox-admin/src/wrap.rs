//! Wraps long messages, without breaking the ids, names and commands in them.

use crate::command_line::PROGRAM;
use crate::terminal::escape;

/// The line width if `COLUMNS` is not set, and the narrowest width that is used.
const DEFAULT_WIDTH: usize = 120;
const MIN_WIDTH: usize = 40;

/// The indent of a word that is too long for the indent of its paragraph.
const LONG_WORD_INDENT: usize = 4;

/// Returns the number of columns that the output of a command must fit.
pub fn line_width() -> usize {
    let columns = std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
    columns.unwrap_or(DEFAULT_WIDTH).max(MIN_WIDTH)
}

pub(crate) fn length(text: &str) -> usize {
    text.chars().count()
}

/// Escapes `text`, appends it to `prefix`, and continues on lines that are indented by `indent`. A line exceeds `width` only
/// if a single word or command does.
pub fn paragraph(prefix: &str, text: &str, indent: usize, width: usize) -> Vec<String> {
    let text = escape(text);
    let (mut lines, mut line, mut separator) = (Vec::new(), prefix.to_owned(), "");
    for word in words(&text) {
        if line.trim().is_empty() || length(&line) + separator.len() + length(word) <= width {
            line.extend([separator, word]);
        } else if !word.is_empty() {
            let indent = if indent + length(word) <= width { indent } else { indent.min(LONG_WORD_INDENT) };
            lines.push(std::mem::replace(&mut line, format!("{:indent$}{word}", "")).trim_end().to_owned());
        }
        separator = " ";
    }
    lines.push(line.trim_end().to_owned());
    lines
}

/// Splits `text` at the spaces where a line can end. Code between backticks stays whole, so that it can be copied. No word
/// starts with `$`, because such a line would look like a suggested command.
fn words(text: &str) -> Vec<&str> {
    let (mut words, mut start, mut code_end) = (Vec::new(), 0, 0);
    for (at, mark) in text.match_indices([' ', '`']) {
        let rest = &text[at + 1..];
        if at < code_end {
            continue;
        } else if mark == "`" {
            // A stray backtick in an error must not pair up with the start of a command.
            let end = rest.find('`').filter(|end| !rest[*end..].starts_with(&format!("`{} ", *PROGRAM)));
            code_end = end.map_or(0, |end| at + end + 2);
        } else if !rest.trim_start().starts_with('$') {
            words.push(&text[start..at]);
            start = at + 1;
        }
    }
    words.push(&text[start..]);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_wrapped_but_commands_are_not() {
        let wrapped = paragraph("", "Queue é is paused. Run `outbox resume orders` to go on.", 0, 10);
        assert_eq!(wrapped, ["Queue é is", "paused.", "Run", "`outbox resume orders`", "to go on."]);
    }

    #[test]
    fn an_error_cannot_break_or_imitate_a_command() {
        let wrapped = paragraph("  ", "a ` in it $ ls `outbox resume orders`", 2, 10);
        assert_eq!(wrapped, ["  a ` in", "  it $ ls", "  `outbox resume orders`"]);
    }
}
