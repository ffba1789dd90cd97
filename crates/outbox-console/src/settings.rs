//! The console's settings, and the rules for its base path.

use axum::http::HeaderName;

use super::token::AccessToken;

/// The validated console settings.
#[derive(Clone)]
#[cfg_attr(test, derive(Default))]
pub struct ConsoleSettings {
    pub listen: String,
    pub actions: bool,
    pub payloads: bool,
    pub token: AccessToken,
    pub hosts: Vec<String>,
    /// Starts with a slash and does not end with one.
    pub base_path: Option<String>,
    pub user_header: Option<HeaderName>,
}

/// Returns `path` without its trailing slash, or `None` if it is not a plain absolute path. The result needs
/// no escaping in a URL, a cookie or HTML, and cannot refer to another host.
pub fn parse_base_path(path: &str) -> Option<&str> {
    let path = path.strip_suffix('/').unwrap_or(path);
    let is_plain = |segment: &str| {
        !matches!(segment, "" | "." | "..")
            && segment.chars().all(|c| c.is_ascii_alphanumeric() || "-._~".contains(c))
    };
    (path.is_empty() || path.strip_prefix('/')?.split('/').all(is_plain)).then_some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_base_path_must_be_a_plain_absolute_path() {
        for (path, expected) in [("", ""), ("/", ""), ("/outbox/", "/outbox"), ("/ops/v1.2", "/ops/v1.2")] {
            assert_eq!(parse_base_path(path), Some(expected));
        }
        for path in ["outbox", "//host", "/a//b", "/..", "/a;b", "/\"", "/\\host", "/{id}", "https://host"] {
            assert_eq!(parse_base_path(path), None, "{path}");
        }
    }
}
