//! The rules for connections that hold for every server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::settings::UrlReader;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// When an address moves to another server, open connections stay with the old one, where no statement has to fail.
pub(crate) const MAX_CONNECTION_AGE: Duration = Duration::from_secs(30);

pub(crate) trait SourceUrl: Sized {
    /// The error quotes no part of the URL that could be a password.
    fn parse_again(&self, text: &str) -> Result<Self, String>;

    fn is_pattern(&self) -> bool;
}

/// A source's URL, which follows its file.
pub(crate) struct CurrentUrl<U> {
    url: Mutex<Arc<U>>,
    read_again: Option<UrlReader>,
    has_connected: AtomicBool,
}

impl<U: SourceUrl> CurrentUrl<U> {
    pub(crate) fn new(url: U, read_again: Option<UrlReader>) -> Arc<Self> {
        Arc::new(Self { url: Mutex::new(Arc::new(url)), read_again, has_connected: false.into() })
    }

    pub(crate) fn get(&self) -> Arc<U> {
        Arc::clone(&self.url.lock())
    }

    /// Reads the file again. The previous URL remains in use while that is unreadable, for example during a rotation.
    pub(crate) fn for_new_connection(&self) -> Result<Arc<U>, String> {
        if self.has_connected.swap(true, Ordering::Relaxed)
            && let Some(Ok(url)) = self.read_again.as_ref().map(|read| read())
        {
            let url = self.get().parse_again(&url).map_err(|error| format!("source.url_file: {error}"))?;
            if url.is_pattern() != self.get().is_pattern() {
                return Err("source.url_file has gained or lost its *: restart this process".to_owned());
            }
            *self.url.lock() = Arc::new(url);
        }
        Ok(self.get())
    }
}
