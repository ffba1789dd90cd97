//! Runs the README's first event and first job.

use std::os::unix::fs::symlink;
use std::process::Command;

use outbox_tests::process::outbox_bin;
use tempfile::TempDir;

/// Runs the first shell block below `heading`, and checks that it delivers and prints `payload`.
fn assert_delivers(heading: &str, payload: &str) {
    let (_, section) = include_str!("../../../README.md").split_once(heading).unwrap();
    let (commands, _) = section.split_once("```bash\n").unwrap().1.split_once("```").unwrap();
    let directory = TempDir::new().unwrap();
    symlink(outbox_bin().unwrap(), directory.path().join("outbox")).unwrap();
    let setup = r#"set -e; export PATH="$PWD:/usr/bin:/bin" TMPDIR="$PWD""#;
    let count = r#"cd -; outbox list --status delivered --format json | grep -c '"id"'"#;
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().current_dir(&directory).arg("-c").arg(format!("{setup}\n{commands}{count}"));
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    assert!(printed.contains(payload), "{printed}");
    assert_eq!(printed.lines().last(), Some("1"), "{printed}");
}

#[test]
fn the_first_event_reaches_its_file() {
    assert_delivers("### Deliver events", r#"{"total_cents": 4200}"#);
}

#[test]
fn the_first_job_reaches_its_command() {
    assert_delivers("### Run background jobs", r#"{"to": "a@example.org"}"#);
}
