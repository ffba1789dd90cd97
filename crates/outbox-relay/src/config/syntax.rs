//! Parses TOML. Syntax errors give the line and column, but never quote the line, which may contain a password.

use std::path::Path;

use super::error::ConfigError;

/// Parses the text of a configuration file.
pub(super) fn parse(path: &Path, text: &str) -> Result<toml::Table, ConfigError> {
    toml::from_str(text).map_err(|error| {
        let span = error.span().unwrap_or_default();
        let start = text.floor_char_boundary(span.start);
        // An empty span refers to the character after it.
        let faulty = &text[start..text.ceil_char_boundary(span.end.max(start + 1))];
        let before = text[..start].trim_end_matches('\r');
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        let message = error.message().lines().collect::<Vec<_>>().join(", ");
        // A curly quote that ends a string is just before the error.
        let previous = before.chars().next_back().filter(|c| !c.is_alphanumeric());
        let cause = match faulty.chars().chain(previous).find(|c| !c.is_ascii()) {
            _ if text.contains('\0') => "it contains a NUL byte: save the file as UTF-8 text".to_owned(),
            // A curly quote or a non-breaking space looks like its ASCII counterpart.
            Some(c) => {
                format!("{message} (found the non-ASCII character U+{:04X})", u32::from(c))
            }
            None => message,
        };
        format!("{} line {line}, column {column} is not valid TOML: {cause}", path.display()).into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        parse(Path::new("outbox.toml"), text).unwrap_err().to_string()
    }

    #[test]
    fn a_non_ascii_character_is_reported_with_its_position_and_code_point() {
        for (text, position, code_point) in [
            ("[store]\nurl = “sqlite://x.db”\n", "line 2, column 7", "U+201C"),
            ("url = \"sqlite://x.db”\n", "line 1, column 22", "U+201D"),
            ("url = \"sqlite://x.db”\r\n", "line 1, column 22", "U+201D"),
            ("'é' = ‘x’", "line 1, column 7", "U+2018"),
            ("[http]\r\n\u{a0}\u{a0}listen = \"off\"", "line 2, column 1", "U+00A0"),
            ("[http]\u{a0}\nlisten = \"off\"", "line 1, column 7", "U+00A0"),
            ("a = 1\n\u{200b}b = 2\n", "line 2, column 1", "U+200B"),
            ("a = 1\u{a0}\n", "line 1, column 5", "U+00A0"),
            ("a = –1\n", "line 1, column 5", "U+2013"),
        ] {
            let error = error(text);
            assert!(error.starts_with(&format!("outbox.toml {position} is not valid TOML: ")), "{error}");
            assert!(error.contains(code_point), "{error}");
        }
    }

    #[test]
    fn typographic_characters_in_strings_are_not_reported() {
        let text = "password = \"hun“ter2\" x\n";
        assert!(!error(text).contains("hun") && !error(text).contains("U+"), "{}", error(text));
        assert_eq!(parse(Path::new("x"), "a = \"“\u{a0}”\"").unwrap()["a"].as_str(), Some("“\u{a0}”"));
    }

    #[test]
    fn an_error_at_the_end_of_the_file_has_a_position() {
        assert!(error("a =").starts_with("outbox.toml line 1, column 4 "), "{}", error("a ="));
    }

    #[test]
    fn utf16_without_a_byte_order_mark_gets_an_encoding_hint() {
        assert!(error("a\0 \0=\0 \x001\0").contains("save the file as UTF-8"));
    }
}
