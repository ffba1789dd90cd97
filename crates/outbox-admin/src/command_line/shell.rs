//! Quotes arguments so that sh, bash, zsh and fish all parse them the same way.

/// Quotes text as one argument.
pub fn quote(text: &str) -> String {
    if text.is_empty() {
        return "''".to_owned();
    }
    // Text that starts with `=` or `%` needs quotes, because zsh expands `=name` and fish expands `%self`.
    if text.chars().all(is_plain) && !text.starts_with(['=', '%']) {
        return text.to_owned();
    }
    let (mut quoted, mut is_open) = (String::new(), false);
    for c in text.chars() {
        // Write `'` and `\` outside the quotes, where all shells treat a backslash as an escape. Inside
        // single quotes, a backslash is an escape only in fish.
        let needs_backslash = matches!(c, '\'' | '\\');
        if needs_backslash == is_open {
            quoted.push('\'');
            is_open = !is_open;
        }
        if needs_backslash {
            quoted.push('\\');
        }
        quoted.push(c);
    }
    if is_open {
        quoted.push('\'');
    }
    quoted
}

fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_./:@%+,=".contains(c)
}
