//! The stored form of a job's error: a summary line, optionally followed by details such as a stack trace.
//!
//! `outbox_tries` gets the whole text. `last_error` gets only the summary, so that lists stay readable and errors with
//! the same cause form one group.

use crate::storable;

/// The maximum stored length of a result, a summary or the reason for a snooze.
pub(super) const MAX_LINE_BYTES: usize = 1000;

/// The maximum stored length of an error's details.
pub const MAX_DETAIL_BYTES: usize = 4000;

/// Replaces the middle of details that are too long. Some languages print the innermost frame first, and others last.
const OMISSION: &str = "\n[...]\n";

/// Returns the first line of an error.
#[must_use]
pub fn summary(error: &str) -> &str {
    error.trim_start().lines().next().unwrap_or_default().trim_end()
}

/// Shortens an error for storage. The end of a first line that is too long becomes part of the details.
pub(super) fn bounded(error: &str) -> String {
    let error = storable(error.trim(), usize::MAX);
    let first = summary(&error);
    let (first, details) = error.split_at(first.floor_char_boundary(MAX_LINE_BYTES));
    let details = match details.split_once('\n') {
        Some((blank, rest)) if blank.trim().is_empty() => rest,
        _ => details,
    };
    if details.is_empty() {
        return first.to_owned();
    }
    if details.len() <= MAX_DETAIL_BYTES {
        return format!("{first}\n{details}");
    }
    let half = (MAX_DETAIL_BYTES - OMISSION.len()) / 2;
    let (start, end) = (details.floor_char_boundary(half), details.ceil_char_boundary(details.len() - half));
    format!("{first}\n{}{OMISSION}{}", &details[..start], &details[end..])
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn long_details_keep_their_start_and_end() {
        assert_eq!(bounded("\nbroken \r\n  at main\n"), "broken\n  at main");
        let stored = bounded(&format!("broken\nouter\n{}inner", "frame\n".repeat(1000)));
        assert!(
            stored.starts_with("broken\nouter\n") && stored.contains(OMISSION) && stored.ends_with("inner")
        );
    }

    #[test]
    fn any_error_is_stored_within_the_limits() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..300 {
            let mut error = String::new();
            for _ in 0..random.random_range(0..8) {
                let part = ["a", "é", "📦", "\0", "\n", "\r\n", " "].choose(&mut random).unwrap();
                error += &part.repeat(*[1, 2, 999, 4001].choose(&mut random).unwrap());
            }
            let stored = bounded(&error);
            let (first, details) = stored.split_once('\n').unwrap_or((&stored, ""));
            assert!(first.len() <= MAX_LINE_BYTES && details.len() <= MAX_DETAIL_BYTES, "{error:?}");
            assert!(!stored.contains('\0') && first.is_empty() == error.trim().is_empty(), "{error:?}");
        }
    }
}
