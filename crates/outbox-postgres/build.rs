//! Joins the files under `migrations/functions` into one script.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const DIRECTORY: &str = "migrations/functions";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed={DIRECTORY}");
    let mut files = Vec::new();
    find_sql_files(Path::new(DIRECTORY), &mut files)?;
    // The order ignores the folders, so that moving a file needs no migration.
    files.sort_by(|a, b| a.file_name().cmp(&b.file_name()));
    let script = files.iter().map(fs::read_to_string).collect::<io::Result<String>>()?;
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("functions.sql"), script)?)
}

fn find_sql_files(directory: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            find_sql_files(&path, files)?;
        } else if path.extension().is_some_and(|extension| extension == "sql") {
            files.push(path);
        }
    }
    Ok(())
}
