//! The access token, which every request to the console needs.

use std::path::{Path, PathBuf};

/// It does not implement `Debug`, so that the token cannot be logged.
#[derive(Clone)]
#[allow(clippy::exhaustive_enums, reason = "this crate is internal")]
pub enum AccessToken {
    /// The file is read for every request, so that the token can be rotated without a restart.
    File(PathBuf),
    /// A token that ends with this process. Only such a token may appear in a link.
    Generated(String),
}

impl Default for AccessToken {
    fn default() -> Self {
        Self::Generated(format!("{:032x}", rand::random::<u128>()))
    }
}

impl AccessToken {
    /// Returns the token.
    ///
    /// # Errors
    /// Returns a message for the operator if the file is unreadable or empty.
    pub fn read(&self) -> Result<String, String> {
        match self {
            Self::File(file) => read_file(file),
            Self::Generated(token) => Ok(token.clone()),
        }
    }

    /// Returns the path and query of a link that signs its user in, unless the token is in a file.
    #[must_use]
    pub fn login_path(&self) -> Option<String> {
        match self {
            Self::File(_) => None,
            Self::Generated(token) => Some(format!("/login?token={token}")),
        }
    }
}

fn read_file(file: &Path) -> Result<String, String> {
    // Opening a pipe a second time would block.
    let problem = if file.metadata().is_ok_and(|found| !found.is_file()) {
        "is not a regular file: use a file that the console can read again when it changes".to_owned()
    } else {
        match std::fs::read_to_string(file) {
            Ok(text) if !text.trim().is_empty() => return Ok(text.trim().to_owned()),
            Ok(_) => "is empty: write a token to it, such as the output of `openssl rand -hex 32`".to_owned(),
            Err(error) => format!("cannot be read: {error}; check path and permissions"),
        }
    };
    Err(format!("console.token_file = {file:?} {problem}"))
}
