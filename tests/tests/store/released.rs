//! Checks that released migrations never change.
//!
//! `migrations/released.txt` lists the checksum of each migration file in `sha256sum` format. It also has
//! one checksum over all files of the PostgreSQL functions, with the newest migration that installs them.

use std::path::{Path, PathBuf};

use outbox_postgres::migrations_sql_after;
use outbox_tests::sql_files::sql_files;
use sha2::{Digest, Sha256};

const MIGRATIONS: [&str; 8] = [
    "migrations/mysql",
    "migrations/postgres",
    "migrations/postgres-source",
    "migrations/sqlite",
    "migrations/sqlite-source",
    "crates/processed-events/migrations/mysql",
    "crates/processed-events/migrations/postgres",
    "crates/processed-events/migrations/sqlite",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn entries(directory: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(root().join(directory)).expect(directory);
    entries.map(|entry| entry.expect(directory).path()).collect()
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// Parses `migrations/released.txt` into pairs of checksum and name.
fn released() -> Vec<(String, String)> {
    let lines = read(&root().join("migrations/released.txt"));
    let line =
        |line: &str| line.split_once("  ").map(|(checksum, name)| (checksum.to_owned(), name.to_owned()));
    lines
        .lines()
        .map(|text| line(text).unwrap_or_else(|| panic!("invalid checksum line: {text:?}")))
        .collect()
}

#[test]
fn released_migrations_are_listed_and_unchanged() {
    let released = released();
    let paths = released.iter().filter(|(_, name)| !name.contains(" at "));
    for file in MIGRATIONS.iter().flat_map(|directory| entries(directory)).filter(|path| path.is_file()) {
        let listed = paths.clone().any(|(_, path)| root().join(path) == file);
        assert!(listed, "{} is not listed in migrations/released.txt", file.display());
    }
    for (checksum, path) in paths {
        assert_eq!(
            *checksum,
            sha256(&read(&root().join(path))),
            "{path} is released and must not change: write a new migration instead"
        );
    }
}

#[test]
fn functions_that_have_changed_come_with_a_migration() {
    const DIRECTORY: &str = "migrations/postgres/functions";
    let files: Vec<String> = sql_files(&root().join(DIRECTORY)).iter().map(|path| read(path)).collect();
    let released = released();
    let (checksum, version) = released
        .iter()
        .find_map(|(checksum, name)| {
            Some((checksum, name.strip_prefix(DIRECTORY)?.strip_prefix(" at ")?.parse::<i64>().ok()?))
        })
        .expect("migrations/released.txt has no checksum for the functions");
    assert_eq!(
        *checksum,
        sha256(&files.concat()),
        "the functions changed after migration {version}: raise `NEWEST`, and replace their line in \
         migrations/released.txt"
    );
    let installed = migrations_sql_after("public", version - 1).expect("script");
    for file in files {
        let rendered = file.replace("{schema}", "\"public\"").replace("{schema_literal}", "'public'");
        assert!(installed.contains(&rendered), "migration {version} does not install {file}");
    }
    let later = migrations_sql_after("public", version).expect("script");
    assert!(
        !later.contains("function \"public\".outbox_enqueue("),
        "a later migration installs functions but is not listed in migrations/released.txt"
    );
}
