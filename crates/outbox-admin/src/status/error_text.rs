//! Compares errors without the numbers and ids in them.

/// Replaces numbers and ids with `#`, so that errors differing only in sizes, ids or times compare equal.
pub(crate) fn without_numbers(error: &str) -> String {
    pieces(error).collect::<Vec<_>>().join("#")
}

/// Splits an error at numbers and ids. Three-digit numbers are kept, because they may be HTTP status codes.
fn pieces(error: &str) -> impl Iterator<Item = &str> {
    let mut ranges = Vec::new();
    let (mut start, mut from) = (0, 0);
    for (at, c) in error.char_indices().chain([(error.len(), ' ')]) {
        if c.is_ascii_alphanumeric() || c == '-' {
            continue;
        }
        let word = &error[start..at];
        let digits = word.bytes().filter(u8::is_ascii_digit).count();
        let is_status = word.len() == 3 && digits == 3;
        if digits > 0 && !is_status && word.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-') {
            ranges.push(from..start);
            from = at;
        }
        start = at + c.len_utf8();
    }
    ranges.push(from..error.len());
    ranges.into_iter().map(move |range| &error[range])
}

/// Returns the longest part of an error that contains no variable number or id.
pub(crate) fn common(error: &str) -> String {
    let longest = pieces(error).map(str::trim).max_by_key(|piece| piece.len()).unwrap_or_default();
    longest.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_text_is_a_substring_of_any_error() {
        for error in ["", "7", "é7 é", "  12345  ", "-"] {
            assert!(error.contains(&common(error)), "{error:?}");
        }
    }
}
