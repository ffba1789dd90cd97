//! Converts between `sqlite:` URLs and file paths.

use std::path::{Path, PathBuf};

use outbox_store::percent_decoded;

/// Returns the `sqlite://` URL of a file, percent-encoding special characters.
#[must_use]
pub fn url_of_file(file: &Path) -> String {
    let mut url = "sqlite://".to_owned();
    for c in file.to_string_lossy().chars() {
        match c {
            '%' | '?' | '#' | ' ' => url.push_str(&format!("%{:02X}", u32::from(c))),
            _ => url.push(c),
        }
    }
    url
}

/// Returns the file of a `sqlite:` URL, in which `~/` is the home directory. The error continues a sentence about the URL.
pub fn file_of_url(url: &str) -> Result<PathBuf, String> {
    parse_path(&expand_home(url))
}

/// Works like [`file_of_url`], without expanding `~/`.
pub(crate) fn parse_path(url: &str) -> Result<PathBuf, String> {
    let invalid =
        |problem: &str| format!("{problem}; use sqlite://relative/path.db or sqlite:///absolute/path.db");
    let rest = url.strip_prefix("sqlite:").ok_or_else(|| invalid("does not begin with sqlite:"))?;
    let rest = rest.strip_prefix("//").unwrap_or(rest);
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    if let Some(parameter) =
        query.split('&').find(|parameter| !matches!(*parameter, "" | "mode=rw" | "mode=rwc"))
    {
        return Err(invalid(&format!(
            "has the parameter {parameter:?}, but only mode=rw and mode=rwc are supported"
        )));
    }
    let path =
        percent_decoded(path).ok_or_else(|| invalid("has a path that is not percent-encoded UTF-8"))?;
    match path.as_str() {
        "" => Err(invalid("has no file path")),
        ":memory:" => Err(invalid("is an in-memory database, which applications cannot write to")),
        _ => Ok(path.into()),
    }
}

/// Replaces `~/` at the start of the URL's path with the home directory.
pub(crate) fn expand_home(url: &str) -> String {
    let in_home = |url: &str| {
        let rest = url.strip_prefix("sqlite:")?;
        let inner = rest.strip_prefix("//").unwrap_or(rest).strip_prefix("~/")?;
        Some(format!("{}/{inner}", url_of_file(&std::env::home_dir()?)))
    };
    in_home(url).unwrap_or_else(|| url.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_tilde_expands_to_the_home_directory() {
        let home = std::env::home_dir().unwrap();
        let file = format!("sqlite://{}/a.db?mode=rw", home.display());
        for url in ["sqlite://~/a.db?mode=rw", "sqlite:~/a.db?mode=rw"] {
            assert_eq!(expand_home(url), file);
        }
        assert_eq!(expand_home("sqlite://a~/b#c.db"), "sqlite://a~/b#c.db");
    }

    #[test]
    fn special_characters_in_file_names_are_percent_encoded() {
        assert_eq!(url_of_file(Path::new("/a b/bücher?#%.db")), "sqlite:///a%20b/bücher%3F%23%25.db");
    }
}
