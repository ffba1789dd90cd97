//! String helpers for stored text, media types and URLs.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

/// Prepares text for storage by truncating it to `max_bytes` at a character boundary.
///
/// NUL characters are then replaced with U+FFFD, because databases do not support them in text.
#[must_use]
pub fn storable(text: &str, max_bytes: usize) -> Cow<'_, str> {
    let text = &text[..text.floor_char_boundary(max_bytes)];
    if text.contains('\0') { text.replace('\0', "\u{fffd}").into() } else { text.into() }
}

/// Returns whether a media type denotes JSON. Parameters such as `charset` are ignored.
#[must_use]
pub fn is_json(media_type: &str) -> bool {
    let essence = media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    essence.ends_with("/json") || essence.ends_with("+json")
}

/// Decodes percent-encoded text. Returns `None` if an escape is malformed or the result is not valid UTF-8.
#[must_use]
pub fn percent_decoded(text: &str) -> Option<String> {
    let is_escape = |rest: &str| rest.len() >= 2 && rest.bytes().take(2).all(|byte| byte.is_ascii_hexdigit());
    if !text.split('%').skip(1).all(is_escape) {
        return None;
    }
    percent_decode_str(text).decode_utf8().ok().map(Cow::into_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn storable_truncates_text_and_replaces_nul() {
        assert_eq!(storable("a\0b", 10), "a\u{fffd}b");
        assert_eq!(storable("xää", 4), "xä");
        assert_eq!(storable("", 4), "");
    }

    #[test]
    fn malformed_percent_encoding_is_rejected() {
        assert_eq!(percent_decoded("a%20b%C3%BC/%25").as_deref(), Some("a bü/%"));
        for text in ["100%", "%2", "%2x", "%+1", "%ü", "%FF"] {
            assert_eq!(percent_decoded(text), None, "{text}");
        }
    }

    #[test]
    fn json_media_types_are_recognized() {
        for media_type in ["application/json", "text/json", "Application/Problem+JSON; charset=utf-8"] {
            assert!(is_json(media_type), "{media_type}");
        }
        for media_type in ["text/plain", "application/jsonl", ""] {
            assert!(!is_json(media_type), "{media_type}");
        }
    }
}
