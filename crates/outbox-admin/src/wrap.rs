//! Wraps long messages for a terminal, without breaking the commands in them.

use crate::terminal::escape;

/// The line width if `COLUMNS` is not set, and the narrowest width that is used.
const DEFAULT_WIDTH: usize = 100;
const MIN_WIDTH: usize = 40;

pub fn terminal_width() -> usize {
    let columns = std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
    columns.unwrap_or(DEFAULT_WIDTH).max(MIN_WIDTH)
}

/// Formats a finding for a terminal. Details that do not fit on its first line are wrapped below it.
pub fn finding([state, what, detail]: &[String; 3], width: usize) -> Vec<String> {
    const INDENT: usize = 6;
    let (heading, detail) = (format!("{state:INDENT$}{what}:"), escape(detail));
    if heading.chars().count() + detail.chars().count() < width {
        return vec![format!("{heading} {detail}")];
    }
    let rest = lines(&detail, width - INDENT).into_iter().map(|line| format!("{:INDENT$}{line}", ""));
    [heading].into_iter().chain(rest).collect()
}

/// Splits `text` at spaces into lines of at most `width` characters. Text between backticks stays on one line, even
/// if it is longer, so that it can be copied.
fn lines(text: &str, width: usize) -> Vec<String> {
    let mut is_quoted = false;
    let words = text.split(|c| {
        is_quoted ^= c == '`';
        c == ' ' && !is_quoted
    });
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < width => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_wrapped_but_commands_are_not() {
        let wrapped = lines("Queue é is paused. Run `outbox resume orders` to go on.", 10);
        assert_eq!(wrapped, ["Queue é is", "paused.", "Run", "`outbox resume orders`", "to go on."]);
    }
}
