//! Checks bearer tokens against `workers.token_file`.

use std::path::{Path, PathBuf};

use axum::http::{HeaderMap, header};
use outbox_sinks::secret;
use parking_lot::{Mutex, MutexGuard};
use sha2::{Digest, Sha256};
use subtle::{Choice, ConstantTimeEq};
use tracing::{info, warn};

/// The tokens that grant access. While the file is empty or unreadable, every request is rejected.
pub struct BearerTokens {
    /// `None` if the tokens never change.
    file: Option<PathBuf>,
    cache: Mutex<Cache>,
}

struct Cache {
    /// The file's text when it was last read, or the reason why it was unusable.
    text: Result<String, String>,
    /// Comparing hashes keeps the response time from revealing the length of a token.
    hashes: Vec<[u8; 32]>,
}

impl Cache {
    fn new(text: Result<String, String>) -> Self {
        let hashes = tokens(text.as_deref().unwrap_or_default()).map(|token| Sha256::digest(token).into());
        Self { hashes: hashes.collect(), text }
    }
}

impl BearerTokens {
    /// Reads the file for the first time.
    ///
    /// # Errors
    /// Returns an error if the file is unreadable or contains no token.
    pub fn open(file: &Path) -> Result<Self, String> {
        Ok(Self { file: Some(file.to_owned()), ..Self::fixed(read(file)?) })
    }

    /// Accepts the tokens on the lines of `text`.
    #[must_use]
    pub fn fixed(text: String) -> Self {
        Self { file: None, cache: Mutex::new(Cache::new(Ok(text))) }
    }

    /// Returns the cause if the request has no valid token.
    pub(crate) fn authorize(&self, headers: &HeaderMap) -> Result<(), &'static str> {
        let given = Sha256::digest(bearer_token(headers).ok_or("the request has no bearer token")?);
        let found = self
            .reload()
            .hashes
            .iter()
            .fold(Choice::from(0), |found, hash| found | hash[..].ct_eq(&given[..]));
        bool::from(found).then_some(()).ok_or("the token is not in workers.token_file")
    }

    /// Returns why the file is unusable, if it is.
    pub(crate) fn error(&self) -> Option<String> {
        self.reload().text.as_ref().err().cloned()
    }

    /// The file is read every time, which takes microseconds and revokes a removed token immediately.
    fn reload(&self) -> MutexGuard<'_, Cache> {
        let mut cache = self.cache.lock();
        if let Some(text) = self.file.as_deref().map(read).filter(|text| *text != cache.text) {
            match &text {
                Ok(_) => info!("reloaded the worker API's tokens"),
                Err(error) => warn!(%error, "cannot reload the worker API's tokens; rejecting all requests"),
            }
            *cache = Cache::new(text);
        }
        cache
    }
}

fn bearer_token(headers: &HeaderMap) -> Option<&[u8]> {
    const SCHEME: &[u8] = b"Bearer ";
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.as_bytes().split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then(|| token.trim_ascii())
}

/// Skips blank lines and comments. A comment would otherwise be a token that is easy to guess.
fn tokens(text: &str) -> impl Iterator<Item = &str> {
    // Concatenating files can leave a byte order mark at the start of any line.
    let lines = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim());
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn read(file: &Path) -> Result<String, String> {
    // Opening a pipe a second time would block.
    let problem = if file.metadata().is_ok_and(|found| !found.is_file()) {
        "is not a regular file: use a file that the relay can read again when it changes".to_owned()
    } else {
        match secret::read(file) {
            Ok(text) if tokens(&text).next().is_some() => return Ok(text),
            Ok(_) => "contains no token: write one per line, such as the output of `openssl rand -hex 32`"
                .to_owned(),
            Err(error) => format!("cannot be read: {error}; check path and permissions"),
        }
    };
    Err(format!("workers.token_file = {file:?} {problem}"))
}
