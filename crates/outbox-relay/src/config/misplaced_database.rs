//! Detects a relative SQLite path that names no file in the working directory, but names one in the directory
//! of the configuration file. The usual advice, `outbox migrate up`, would create a second database.

use std::path::{Path, absolute};

use outbox_sqlite::{SqliteOptions, url_of_file};

/// Describes the mistake if `url` was probably meant to be relative to `config_file`.
pub(super) fn problem(url: &str, config_file: &Path) -> Option<String> {
    let path = SqliteOptions::from_url(url, "").ok()?.path;
    let directory = absolute(config_file).ok()?.parent()?.canonicalize().ok()?;
    let (missing, found) = (absolute(&path).ok()?, directory.join(&path));
    (!missing.try_exists().ok()? && found.is_file()).then(|| {
        format!(
            "{} does not exist, but {} does. A relative path in store.url starts at the working directory, not \
             at the configuration file: run the command in {}, or set store.url = \"{}\"",
            missing.display(),
            found.display(),
            directory.display(),
            url_of_file(&found)
        )
    })
}
