//! Parses TOML. Syntax errors give the line number but never quote the line, which may contain a password.

use std::path::Path;

use super::error::ConfigError;

/// Parses the text of a configuration file.
pub(super) fn parse(path: &Path, text: &str) -> Result<toml::Table, ConfigError> {
    toml::from_str(text).map_err(|error| {
        let line = line_of(text, &error);
        let cause = if text.contains('\0') {
            "it contains a NUL byte: save the file as UTF-8 text".to_owned()
        } else {
            let message = || error.message().lines().collect::<Vec<_>>().join(", ");
            lookalike_hint(text, line).unwrap_or_else(message)
        };
        format!("{} line {line} is not valid TOML: {cause}", path.display()).into()
    })
}

fn line_of(text: &str, error: &toml::de::Error) -> usize {
    error.span().map_or(1, |span| text[..span.start.min(text.len())].matches('\n').count() + 1)
}

/// Returns the ASCII replacement for a typographic character, such as a curly quote pasted from a web page.
/// The replacement for an invisible character is empty.
fn ascii_replacement(c: char) -> Option<&'static str> {
    Some(match c {
        '“' | '”' | '„' | '‟' | '«' | '»' | '″' | '＂' => "\"",
        '‘' | '’' | '‚' | '‛' | '′' | '´' | '`' => "'",
        '‐' | '‑' | '–' | '—' | '−' => "-",
        '＝' => "=",
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => "",
        c if c.is_whitespace() && !c.is_ascii() => " ",
        _ => return None,
    })
}

/// Returns a hint if a typographic character, such as a curly quote, caused the syntax error on `line`.
///
/// Such characters are valid inside strings, so the hint is given only if replacing them with ASCII fixes the
/// line.
fn lookalike_hint(text: &str, line: usize) -> Option<String> {
    let lines: Vec<&str> = text.split('\n').collect();
    let (before, rest) = lines.split_at_checked(line - 1)?;
    let (faulty, after) = rest.split_first()?;
    let (found, instead) = faulty.chars().find_map(|c| Some((c, ascii_replacement(c)?)))?;
    let fixed: String =
        faulty.chars().map(|c| ascii_replacement(c).map_or_else(|| c.to_string(), str::to_owned)).collect();
    let fixed = [before, &[fixed.as_str()], after].concat().join("\n");
    if toml::from_str::<toml::Table>(&fixed).is_err_and(|error| line_of(&fixed, &error) <= line) {
        return None;
    }
    let code = u32::from(found);
    Some(match instead {
        "" => format!("it contains an invisible character (U+{code:04X}): delete it"),
        " " => format!("it contains a non-ASCII space (U+{code:04X}): replace it with a regular space"),
        _ => format!("it contains {found} (U+{code:04X}): write {instead} instead"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        parse(Path::new("outbox.toml"), text).unwrap_err().to_string()
    }

    #[test]
    fn a_typographic_character_is_reported_with_its_replacement() {
        for (text, line, cause) in [
            ("[store]\nurl = “sqlite://x.db”\n", 2, "“ (U+201C): write \" instead"),
            ("[store]\nurl = \"sqlite://x.db”\n[http]\n", 2, "” (U+201D): write \" instead"),
            ("a = ‘x’", 1, "‘ (U+2018): write ' instead"),
            ("[http]\n\u{a0}\u{a0}listen = \"off\"", 2, "non-ASCII space (U+00A0)"),
            ("[http]\u{a0}\nlisten = \"off\"", 1, "non-ASCII space (U+00A0)"),
            ("a = 1\n\u{200b}b = 2\n", 2, "invisible character (U+200B): delete it"),
            ("a = –1\n", 1, "– (U+2013): write - instead"),
        ] {
            let error = error(text);
            assert!(error.starts_with(&format!("outbox.toml line {line} is not valid TOML: ")), "{error}");
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn typographic_characters_in_strings_are_not_reported() {
        let text = "password = \"hun“ter2\" x\n";
        assert!(!error(text).contains('“'), "{}", error(text));
        assert_eq!(parse(Path::new("x"), "a = \"“\u{a0}”\"").unwrap()["a"].as_str(), Some("“\u{a0}”"));
    }

    #[test]
    fn utf16_without_a_byte_order_mark_gets_an_encoding_hint() {
        assert!(error("a\0 \0=\0 \x001\0").contains("save the file as UTF-8"));
    }
}
