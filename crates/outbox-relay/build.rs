//! Finds the Git commit for `outbox --version`.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-env-changed=SOURCE_COMMIT");
    let given = env::var("SOURCE_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit: String = match given.or_else(package_commit).or_else(checkout_commit) {
        Some(commit) => commit.chars().take(7).collect(),
        None => "unknown commit".to_owned(),
    };
    println!("cargo::rustc-env=VERSION_WITH_COMMIT={} ({commit})", env!("CARGO_PKG_VERSION"));
}

/// Reads the commit that `cargo package` recorded.
fn package_commit() -> Option<String> {
    let info = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(info.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_owned())
}

/// Reads the commit of the enclosing checkout, and has Cargo run this script again when that commit changes.
fn checkout_commit() -> Option<String> {
    // A copy of this crate may be vendored in another project's repository.
    git(&["rev-parse", "--show-prefix"]).filter(|prefix| prefix == "crates/outbox-relay/")?;
    for file in ["HEAD", "logs/HEAD"] {
        if let Some(path) = git(&["rev-parse", "--git-path", file]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
