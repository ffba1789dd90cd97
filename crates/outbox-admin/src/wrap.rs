//! Measures, shortens and wraps text. Wrapping does not break the ids, names and commands in a message.

use std::io::IsTerminal;
use std::os::fd::AsFd;

use terminal_size::terminal_size_of;
use unicode_segmentation::UnicodeSegmentation;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::command_line::PROGRAM;
use crate::terminal::escape;

/// The line width of a pipe or a terminal of unknown size, and the narrowest width that is used.
const DEFAULT_WIDTH: usize = 120;
const MIN_WIDTH: usize = 40;

/// The indent of a word that is too long for the indent of its paragraph.
const LONG_WORD_INDENT: usize = 4;

/// Returns the number of columns that output to `stream` must fit. `COLUMNS` overrides the terminal's width.
pub fn line_width(stream: impl AsFd) -> usize {
    let stream = stream.as_fd();
    let columns = std::env::var("COLUMNS").ok().and_then(|columns| columns.parse::<usize>().ok());
    columns
        // `COLUMNS` can be 0 in a shell that started before its terminal had a size.
        .filter(|columns| *columns > 0 || !stream.is_terminal())
        .or_else(|| terminal_size_of(stream).map(|(width, _)| usize::from(width.0)))
        .unwrap_or(DEFAULT_WIDTH)
        .max(MIN_WIDTH)
}

/// Returns the number of terminal columns that escaped text occupies.
pub(crate) fn length(text: &str) -> usize {
    if text.is_ascii() {
        return text.len();
    }
    // Unlike `unicode-width`, terminals give a column to a soft hyphen, and to each letter of a ligature.
    text.graphemes(true).map(|grapheme| if grapheme == "\u{ad}" { 1 } else { grapheme.width() }).sum()
}

/// Returns at most the first `max_chars` characters, without splitting an emoji or a letter and its accents.
pub fn truncated(text: &str, max_chars: usize) -> &str {
    match text.char_indices().nth(max_chars) {
        None => text,
        Some((limit, next)) if next.is_ascii() => &text[..limit],
        Some((limit, _)) => {
            let starts = text.grapheme_indices(true).map(|(start, _)| start);
            &text[..starts.take_while(|start| *start <= limit).last().unwrap_or(0)]
        }
    }
}

/// Like [`truncated`], but appends an ellipsis if text was removed.
pub fn shortened(text: &str, max_chars: usize) -> String {
    let start = truncated(text, max_chars);
    if start.len() < text.len() { format!("{start}…") } else { text.to_owned() }
}

/// Escapes `text`, appends it to `prefix`, and continues on lines that are indented by `indent`. A line exceeds `width` only
/// if a single word or command does.
pub fn paragraph(prefix: &str, text: &str, indent: usize, width: usize) -> Vec<String> {
    let text = escape(text);
    let (mut lines, mut line, mut separator) = (Vec::new(), prefix.to_owned(), "");
    let mut used = length(prefix);
    for word in words(&text) {
        let parts = if indent + length(word) <= width { vec![word] } else { clauses(word) };
        for part in parts {
            let needed = length(part);
            if line.trim().is_empty() || used + separator.len() + needed <= width {
                line.extend([separator, part]);
                used += separator.len() + needed;
            } else if !part.is_empty() {
                let indent = if indent + needed <= width { indent } else { indent.min(LONG_WORD_INDENT) };
                lines.push(line.trim_end().to_owned());
                line = " ".repeat(indent) + part;
                used = indent + needed;
            }
            separator = "";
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

/// Splits Japanese or Chinese sentences, which have no spaces, after their punctuation. A word without a full
/// stop could be a key or a name, so it stays whole.
fn clauses(word: &str) -> Vec<&str> {
    if !word.contains('。') || word.contains('`') {
        return vec![word];
    }
    let (mut clauses, mut start) = (Vec::new(), 0);
    for (at, mark) in word.match_indices(['。', '、', '，']) {
        let end = at + mark.len();
        if word[end..].starts_with(|next: char| next.is_alphanumeric() && next.width() > Some(0)) {
            clauses.push(&word[start..end]);
            start = end;
        }
    }
    clauses.push(&word[start..]);
    clauses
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
    fn japanese_sentences_are_wrapped_but_keys_and_commands_are_not() {
        let wrapped = paragraph("", "失敗。接続が、切れました。再試行", 0, 14);
        assert_eq!(wrapped, ["失敗。接続が、", "切れました。", "再試行"]);
        for whole in [
            "注文/東京、大阪、名古屋",
            "`outbox resume 東京。大阪`",
            "「失敗しました。」",
            "失敗しました。$ls",
        ] {
            assert_eq!(paragraph("", whole, 0, 10), [whole]);
        }
    }

    #[test]
    fn shortening_keeps_accents_and_emoji_whole() {
        for (text, expected) in [
            ("abc", "abc"),
            ("abcd", "abc…"),
            ("東京都庁", "東京都…"),
            ("abe\u{301}", "ab…"),
            ("🇯🇵🇩🇪", "🇯🇵…"),
            ("a👩\u{200d}💻", "a…"),
        ] {
            assert_eq!(shortened(text, 3), expected);
        }
    }

    #[test]
    fn an_indent_can_exceed_the_limit_of_format_widths() {
        let indent = " ".repeat(70_000);
        assert_eq!(paragraph(&indent, "a b", 70_000, 70_001), [format!("{indent}a"), format!("{indent}b")]);
    }

    #[test]
    fn an_error_cannot_break_or_imitate_a_command() {
        let wrapped = paragraph("  ", "a ` in it $ ls `outbox resume orders`", 2, 10);
        assert_eq!(wrapped, ["  a ` in", "  it $ ls", "  `outbox resume orders`"]);
    }
}
