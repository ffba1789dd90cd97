//! Builds "did you mean" suggestions for misspelled names.

/// Returns the allowed word that is most similar to `word`, if any is similar enough.
pub fn closest<'a>(word: &str, allowed: &[&'a str]) -> Option<&'a str> {
    allowed
        .iter()
        .map(|candidate| (strsim::damerau_levenshtein(word, candidate), *candidate))
        .filter(|(distance, candidate)| *distance <= candidate.len().max(word.len()) / 3 + 1)
        .min()
        .map(|(_, candidate)| candidate)
}

/// Returns a hint that suggests a similar word, or lists the allowed words if none is similar.
pub fn suggestion(word: &str, allowed: &[&str]) -> String {
    match closest(word, allowed) {
        Some(candidate) => format!("did you mean {candidate:?}?"),
        None if allowed.is_empty() => "this table accepts no options".to_owned(),
        None => format!("expected one of {}", quoted(allowed)),
    }
}

/// Formats the words as a quoted, comma-separated list.
pub fn quoted<S: AsRef<str>>(words: &[S]) -> String {
    words.iter().map(|word| format!("{:?}", word.as_ref())).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_close_word_is_suggested_and_a_distant_one_is_not() {
        assert_eq!(closest("leese", &["lease", "batch"]), Some("lease"));
        assert_eq!(closest("publish_timeot", &["published", "publish_timeout"]), Some("publish_timeout"));
        assert_eq!(closest("colour", &["lease", "batch"]), None);
    }
}
