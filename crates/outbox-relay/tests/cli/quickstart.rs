//! Runs the README's first event and first job.

use crate::sandbox::Sandbox;

/// Runs the first shell block below `heading`, and checks that it delivers and prints `payload`.
fn assert_delivers(heading: &str, payload: &str) {
    let (_, section) = include_str!("../../../../README.md").split_once(heading).unwrap();
    let (commands, _) = section.split_once("```bash\n").unwrap().1.split_once("```").unwrap();
    let setup = r#"set -e; export PATH="$PATH:/usr/bin:/bin" TMPDIR="$PWD""#;
    let count = r#"cd -; outbox list --status delivered --format json | grep -c '"id"'"#;
    let output = Sandbox::new().paste(&format!("{setup}\n{commands}{count}")).success();
    assert!(output.contains(payload), "{output}");
    assert_eq!(output.lines().last(), Some("1"), "{output}");
}

#[test]
fn the_first_event_reaches_its_file() {
    assert_delivers("### Deliver events", r#"{"total_cents": 4200}"#);
}

#[test]
fn the_first_job_reaches_its_command() {
    assert_delivers("### Run background jobs", r#"{"to": "a@example.org"}"#);
}
