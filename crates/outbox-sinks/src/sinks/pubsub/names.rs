//! Validates and encodes the names of Google Cloud resources.

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// A valid topic name. It is displayed as `projects/PROJECT/topics/TOPIC`.
pub(super) struct Topic<'a> {
    project: &'a str,
    id: &'a str,
}

impl<'a> Topic<'a> {
    /// Parses a topic's full name, or the id of a topic in `default_project`.
    pub(super) fn parse(default_project: &'a str, destination: &'a str) -> Result<Self, String> {
        let full_name = destination.strip_prefix("projects/").and_then(|rest| rest.split_once("/topics/"));
        let (project, id) = full_name.unwrap_or((default_project, destination));
        let is_valid = is_project(project)
            && (3..=255).contains(&id.len())
            && id.starts_with(|c: char| c.is_ascii_alphabetic())
            && !id.starts_with("goog")
            && id.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_.~+%".contains(&c));
        is_valid.then_some(Self { project, id }).ok_or_else(|| {
            format!(
                "{destination:?} is not a valid Pub/Sub topic; use TOPIC or projects/PROJECT/topics/TOPIC, where \
                 TOPIC has 3 to 255 letters, digits or `-_.~+%`, and starts with a letter but not with `goog`"
            )
        })
    }

    pub(super) fn path(&self) -> String {
        path(&self.to_string())
    }
}

impl fmt::Display for Topic<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "projects/{}/topics/{}", self.project, self.id)
    }
}

/// Encodes a resource's full name for a URL.
pub(super) fn path(name: &str) -> String {
    utf8_percent_encode(name, ENCODED).to_string()
}

/// Also accepts project numbers, and ids with a domain such as `example.com:shop`.
pub(super) fn is_project(id: &str) -> bool {
    id.starts_with(|c: char| c.is_ascii_alphanumeric())
        && id.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b':'))
}

/// Rejects zones such as `europe-west1-b`, and AWS regions such as `eu-west-1`.
pub(super) fn is_region(name: &str) -> bool {
    let words = name.trim_end_matches(|c: char| c.is_ascii_digit());
    words != name
        && words.split('-').all(|word| !word.is_empty() && word.bytes().all(|c| c.is_ascii_lowercase()))
}
