//! Runs the example as its README describes.

use std::process::Command;

use outbox_tests::postgres::{Options, Postgres};

fn check(url: Option<&str>) {
    let directory = tempfile::tempdir().unwrap();
    let run = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jobs"));
        command.env_remove("JOBS_DATABASE_URL").envs(url.map(|url| ("JOBS_DATABASE_URL", url)));
        let output = command.args(args).current_dir(&directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
    };
    run(&["pay", "carol", "-1"]);
    let [receipts, log] = run(&[]);
    let mut receipts: Vec<_> = receipts.lines().collect();
    let mut expected: Vec<_> =
        include_str!("../README.md").lines().filter(|line| line.contains(": your balance")).collect();
    receipts.sort_unstable();
    expected.sort_unstable();
    assert_eq!(receipts, expected, "{log}");
    assert!(log.contains("insufficient funds"), "{log}");
}

#[test]
fn sqlite() {
    check(None);
}

#[test]
fn postgres() {
    let server = Postgres::start(Options { fsync: false, ..Options::installed().unwrap() }).unwrap();
    check(Some(&server.url("postgres")));
}
