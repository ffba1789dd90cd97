//! Lists the repository's SQL files.

use std::path::{Path, PathBuf};

/// Returns the SQL files in a directory and its folders, sorted by file name.
#[must_use]
pub fn sql_files(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).expect("cannot read the directory");
    let paths = entries.map(|entry| entry.expect("cannot read an entry").path());
    let mut files: Vec<PathBuf> =
        paths.flat_map(|path| if path.is_dir() { sql_files(&path) } else { vec![path] }).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "sql"));
    files.sort_by(|a, b| a.file_name().cmp(&b.file_name()));
    files
}
