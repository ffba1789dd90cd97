//! Detects a missing SQLite file that was probably not meant. The usual advice, `outbox migrate up`, would create a
//! second database, which the application does not write to.

use std::path::{Path, absolute};

use outbox_sqlite::{SqliteOptions, url_of_file};

/// A variable that suggests another database than the default one, but does not set `store.url`.
#[derive(Clone, Copy, Debug)]
pub(super) enum UnusedVariable {
    /// Many other programs read `DATABASE_URL`. This one must not, or its first steps would migrate a real database.
    DatabaseUrl,
    EmptyUrlFile,
}

impl UnusedVariable {
    pub(super) fn find(environment: &[(String, String)]) -> Option<Self> {
        environment.iter().find_map(|(name, value)| match (name.as_str(), value.is_empty()) {
            ("DATABASE_URL", false) => Some(Self::DatabaseUrl),
            ("OUTBOX_STORE__URL_FILE", true) => Some(Self::EmptyUrlFile),
            _ => None,
        })
    }
}

/// Describes the mistake if the file of the default `url` does not exist.
pub(super) fn unintended_default(url: &str, variable: UnusedVariable) -> Option<String> {
    let (cause, fix) = match variable {
        UnusedVariable::DatabaseUrl => {
            ("DATABASE_URL is not read", "run: export OUTBOX_STORE__URL=\"$DATABASE_URL\"")
        }
        UnusedVariable::EmptyUrlFile => {
            ("OUTBOX_STORE__URL_FILE is empty", "set that variable to the file with its URL")
        }
    };
    (!SqliteOptions::from_url(url, "").ok()?.path.try_exists().ok()?).then(|| {
        format!(
            "store.url is not set, and {cause}. To use your database, {fix}. To use a new SQLite file, run: \
             export OUTBOX_STORE__URL={url}"
        )
    })
}

/// Describes the mistake if `url` was probably meant to be relative to `config_file`.
pub(super) fn beside_file(url: &str, config_file: &Path) -> Option<String> {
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
