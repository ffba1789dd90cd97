//! Escapes characters that a terminal would interpret. Command output and logs pass through here.

use std::borrow::Cow;

/// Returns whether `c` is a control character, a Unicode line separator or a text direction override.
fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the text as one line, with control characters written as `\n`, `\u{1b}` and so on.
pub fn escape(text: &str) -> Cow<'_, str> {
    replace(text, &[], |c| c.escape_default().to_string())
}

/// Like [`escape`], but keeps line breaks and tabs.
pub fn escape_multiline(text: &str) -> Cow<'_, str> {
    replace(text, &['\n', '\t'], |c| c.escape_default().to_string())
}

/// Escapes the control characters that JSON serializers leave unescaped. The result parses to the same value,
/// provided that the only whitespace between JSON tokens is spaces and `\n`.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    replace(json, &['\n'], |c| format!("\\u{:04x}", u32::from(c)))
}

fn replace<'t>(text: &'t str, kept: &[char], escape: fn(char) -> String) -> Cow<'t, str> {
    if !text.contains(is_control) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_control(c) && !kept.contains(&c) {
            escaped.push_str(&escape(c));
        } else {
            escaped.push(c);
        }
    }
    escaped.into()
}
