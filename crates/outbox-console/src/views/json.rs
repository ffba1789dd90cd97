//! Pretty-prints and highlights JSON payloads as HTML, without changing their values or key order.

use std::fmt::Write as _;

use minijinja::HtmlEscape;
use serde::de::IgnoredAny;

/// Payloads are truncated to this size for display.
pub(crate) const MAX_DISPLAY_BYTES: usize = 64 * 1024;

/// Formats valid JSON with one member per line. Wraps keys in `<b>`, strings in `<i>` and other values in
/// `<u>`.
pub(crate) fn highlight(json: &str) -> String {
    let mut html = String::with_capacity(json.len() * 2);
    let (mut depth, mut rest) = (0_usize, json.trim());
    while let Some(c) = rest.chars().next() {
        let length = match c {
            '"' => string_length(rest),
            '{' | '[' => {
                html.push(c);
                let inner = rest[1..].trim_start();
                match inner.starts_with(['}', ']']) {
                    // Keep an empty object or array on one line.
                    true => {
                        html.push_str(&inner[..1]);
                        rest = &inner[1..];
                    }
                    false => {
                        depth += 1;
                        line(&mut html, depth);
                        rest = &rest[1..];
                    }
                }
                continue;
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                line(&mut html, depth);
                html.push(c);
                1
            }
            ',' => {
                html.push(c);
                line(&mut html, depth);
                1
            }
            ':' => {
                html.push_str(": ");
                1
            }
            c if c.is_whitespace() => c.len_utf8(),
            _ => rest.find(|c: char| ",]}".contains(c) || c.is_whitespace()).unwrap_or(rest.len()),
        };
        let token = &rest[..length];
        rest = &rest[length..];
        let mark = match c {
            '"' if rest.trim_start().starts_with(':') => 'b',
            '"' => 'i',
            '}' | ']' | ',' | ':' => continue,
            c if c.is_whitespace() => continue,
            _ => 'u',
        };
        let _ = write!(html, "<{mark}>{}</{mark}>", HtmlEscape(token));
    }
    html
}

fn line(html: &mut String, depth: usize) {
    html.push('\n');
    html.extend(std::iter::repeat_n("  ", depth));
}

/// Returns the length of the JSON string at the start of `text`, including its quotes.
fn string_length(text: &str) -> usize {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next().and_then(Result::ok).map_or(text.len(), |_| values.byte_offset())
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn keys_strings_and_values_are_highlighted() {
        let html = highlight(r#"{"a<b":"x\"&","n":[1, true],"e":{}}"#);
        let expected = "{\n  <b>&quot;a&lt;b&quot;</b>: <i>&quot;x\\&quot;&amp;&quot;</i>,\n  <b>&quot;n&quot;</b>: [\n    <u>1</u>,\n    <u>true</u>\n  ],\n  \
                        <b>&quot;e&quot;</b>: {}\n}";
        assert_eq!(html, expected);
    }

    fn any(random: &mut StdRng, depth: u32) -> Value {
        let text = |random: &mut StdRng| {
            (0..random.random_range(0..5))
                .map(|_| ['"', '\\', '<', ':', ',', '{', 'é', '\n', '\'', '/'][random.random_range(0..10)])
                .collect::<String>()
        };
        match random.random_range(0..if depth > 3 { 4 } else { 6 }) {
            0 => json!(null),
            1 => json!(random.random::<bool>()),
            2 => json!(random.random::<i32>()),
            3 => json!(text(random)),
            4 => (0..random.random_range(0..4)).map(|_| any(random, depth + 1)).collect(),
            _ => Value::Object(
                (0..random.random_range(0..4)).map(|_| (text(random), any(random, depth + 1))).collect(),
            ),
        }
    }

    /// Removing the markup must give back the original value, for any JSON input.
    #[test]
    fn highlighting_preserves_the_value() {
        let mut random = StdRng::seed_from_u64(20);
        for _ in 0..2000 {
            let value = any(&mut random, 0);
            let mut text = highlight(&value.to_string());
            for mark in ["<b>", "</b>", "<i>", "</i>", "<u>", "</u>"] {
                text = text.replace(mark, "");
            }
            assert!(!text.contains('<'));
            for (escape, c) in [
                ("&lt;", "<"),
                ("&gt;", ">"),
                ("&quot;", "\""),
                ("&#x27;", "'"),
                ("&#x2f;", "/"),
                ("&amp;", "&"),
            ] {
                text = text.replace(escape, c);
            }
            assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), value, "{text}");
        }
    }
}
