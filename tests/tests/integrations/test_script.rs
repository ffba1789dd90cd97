//! Tests that `scripts/test` never reuses a result or a build that belongs to other code.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

/// Runs `commands` in `clone`, with the functions of `scripts/test`. The builds and records go to `tools`, beside the clone.
fn run(clone: &Path, commands: &str) -> Result<String> {
    let setup = r#"
        set -euo pipefail; shopt -s inherit_errexit
        unset "${!OUTBOX_@}" "${!PYTEST_@}" "${!CARGO_PROFILE_@}" CARGO_BUILD_BUILD_DIR RUSTFLAGS UPDATE_EXPECT
        for part in tools builds suites records; do source "$0/../scripts/test-$part.sh"; done
        print_tool_versions() { :; }
        tools=${PWD%/*}/tools suites=("${all_suites[@]}") filter=() reuses_results=true"#;
    let script = format!("{setup}\n{commands}");
    let output =
        Command::new("bash").current_dir(clone).args(["-c", &script, env!("CARGO_MANIFEST_DIR")]).output()?;
    ensure!(output.status.success(), "{commands}: {output:?}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

fn write(clone: &Path, file: &str, text: &str) -> Result<()> {
    let path = clone.join(file);
    fs::create_dir_all(path.parent().context("no parent")?)?;
    Ok(fs::write(path, text)?)
}

#[test]
fn a_change_repeats_the_suites_that_it_can_affect() -> Result<()> {
    let everything = "crates store e2e sources brokers browser integrations postgres-versions features packaging \
                      workers libraries guides";
    let machine = TempDir::new()?;
    let clone = machine.path().join("clone");
    // scripts/check-docs would report a page's literal path as a broken link.
    let [named_page, other_page] = ["named", "other"].map(|name| format!("docs/{name}.md"));
    write(&clone, "tests/tests/e2e/resend.rs", &named_page)?;
    run(&clone, "git init --quiet; select_suites; record_passes")?;
    let stale_suites = || run(&clone, r#"select_suites; echo "${suites[*]}""#);
    assert_eq!(stale_suites()?, "");
    for (file, expected) in [
        ("crates/outbox-sinks/src/sinks/kafka/mod.rs", "crates brokers packaging"),
        ("clients/python/src/worker.py", "packaging workers libraries guides"),
        (&other_page, "crates guides"),
        (&named_page, "crates e2e postgres-versions guides"),
        ("a/new/kind/of/file", everything),
    ] {
        write(&clone, file, "changed")?;
        assert_eq!(stale_suites()?, expected, "{file}");
        fs::remove_file(clone.join(file))?;
    }
    Ok(())
}

#[test]
fn a_pass_is_recorded_only_for_the_files_that_were_tested() -> Result<()> {
    for commands in [
        "select_suites; echo edited >file; record_passes",
        "filter=(some); select_suites; record_passes",
        // A run that repeats a suite and does not pass removes its earlier record.
        "select_suites; record_passes; reuses_results=false; select_suites",
    ] {
        let machine = TempDir::new()?;
        let clone = machine.path().join("clone");
        write(&clone, "file", "")?;
        run(&clone, &format!("git init --quiet; suites=(store); {commands}"))?;
        assert_eq!(run(&clone, r#"ls "$tools/passed" || true"#)?, "", "{commands}");
    }
    Ok(())
}

#[test]
fn clones_that_share_a_build_directory_run_their_own_code() -> Result<()> {
    let machine = TempDir::new()?;
    for name in ["first", "second"] {
        let clone = machine.path().join(name);
        write(&clone, "Cargo.toml", "[package]\nname = \"program\"\nedition = \"2024\"\n")?;
        write(&clone, "src/main.rs", &format!("fn main() {{ print!(\"{name}\") }}"))?;
        File::open(clone.join("src/main.rs"))?.set_modified(SystemTime::UNIX_EPOCH)?;
    }
    for name in ["first", "second", "first"] {
        let commands =
            r#"remove_other_clones_code "$tools/build"; cargo run --quiet --target-dir "$tools/build""#;
        assert_eq!(run(&machine.path().join(name), commands)?, name);
    }
    Ok(())
}
