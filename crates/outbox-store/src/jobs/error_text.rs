//! The stored form of a job's error: a message, optionally followed by details such as a stack trace.
//!
//! `outbox_tries` gets the whole text. `last_error` gets only the message, so that lists stay readable and errors with
//! the same cause form one group.

use crate::storable;

/// Ends an error's message. It is a form feed, because a message can have several lines.
pub const DETAILS_SEPARATOR: char = '\u{c}';

/// The maximum stored length of a result, a message or the reason for a snooze.
pub(super) const MAX_LINE_BYTES: usize = 1000;

/// The maximum stored length of an error's details.
pub const MAX_DETAIL_BYTES: usize = 4000;

/// Replaces the middle of details that are too long. Some languages print the innermost frame first, and others last.
const OMISSION: &str = "\n[...]\n";

/// Returns the first line of an error.
#[must_use]
pub fn summary(error: &str) -> &str {
    error.trim_start().split(['\n', DETAILS_SEPARATOR]).next().unwrap_or_default().trim_end()
}

/// Shortens an error for storage. The end of a message that is too long becomes part of the details.
pub(super) fn bounded(error: &str) -> String {
    let error = storable(error, usize::MAX);
    let end = error.find(DETAILS_SEPARATOR).unwrap_or(error.len());
    let (first, details) = error.split_at(error.floor_char_boundary(end.min(MAX_LINE_BYTES)));
    let details = details.trim_start_matches([DETAILS_SEPARATOR, '\n']).trim_end();
    if details.is_empty() {
        return first.to_owned();
    }
    if details.len() <= MAX_DETAIL_BYTES {
        return format!("{first}{DETAILS_SEPARATOR}{details}");
    }
    let half = (MAX_DETAIL_BYTES - OMISSION.len()) / 2;
    let (start, end) = (details.floor_char_boundary(half), details.ceil_char_boundary(details.len() - half));
    format!("{first}{DETAILS_SEPARATOR}{}{OMISSION}{}", &details[..start], &details[end..])
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn long_details_keep_their_start_and_end() {
        assert_eq!(bounded("two\nlines\u{c}\n  at main\n"), "two\nlines\u{c}  at main");
        let stored = bounded(&format!("broken\u{c}outer\n{}inner", "frame\n".repeat(1000)));
        assert!(
            stored.starts_with("broken\u{c}outer\n")
                && stored.contains(OMISSION)
                && stored.ends_with("inner")
        );
    }

    #[test]
    fn any_error_is_stored_within_the_limits() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..300 {
            let mut error = String::new();
            for _ in 0..random.random_range(0..8) {
                let part = ["a", "é", "📦", "\0", "\n", "\u{c}", " "].choose(&mut random).unwrap();
                error += &part.repeat(*[1, 2, 999, 4001].choose(&mut random).unwrap());
            }
            let stored = bounded(&error);
            let (first, details) = stored.split_once(DETAILS_SEPARATOR).unwrap_or((&stored, ""));
            assert!(first.len() <= MAX_LINE_BYTES && details.len() <= MAX_DETAIL_BYTES, "{error:?}");
            assert!(!stored.contains('\0') && storable(&error, usize::MAX).starts_with(first), "{error:?}");
        }
    }
}
