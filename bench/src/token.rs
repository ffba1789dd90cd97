//! The bearer token that the worker API and the web console require.

use std::io::Write;
use std::path::Path;

use anyhow::Result;
use tempfile::NamedTempFile;

/// A random token in a file that only its owner can read. Dropping this value deletes the file.
pub(crate) struct Token {
    value: String,
    file: NamedTempFile,
}

impl Token {
    pub(crate) fn new() -> Result<Self> {
        let value = format!("{:032x}", rand::random::<u128>());
        let mut file = NamedTempFile::new()?;
        file.write_all(value.as_bytes())?;
        Ok(Self { value, file })
    }

    pub(crate) fn value(&self) -> &str {
        &self.value
    }

    /// Returns the path for `workers.token_file` or `console.token_file`.
    pub(crate) fn path(&self) -> &Path {
        self.file.path()
    }
}
