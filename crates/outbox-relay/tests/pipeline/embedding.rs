//! Runs the example in `docs/embedding.md`.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::fixture::TIMEOUT;

const OUTBOX: &str = env!("CARGO_BIN_EXE_outbox");

#[tokio::test]
async fn the_example_delivers_to_its_sink_and_stops_on_sigterm() {
    let directory = tempfile::tempdir().unwrap();
    let mut example = Command::new(Path::new(OUTBOX).with_file_name("examples/embed"))
        .current_dir(&directory)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("build the example first, with `cargo build --example embed`");
    let mut lines = BufReader::new(example.stdout.take().unwrap()).lines();
    let mut enqueue = Command::new(OUTBOX);
    enqueue.env_clear().current_dir(&directory).args(["--set", "store.url=sqlite://app.db", "enqueue"]);
    enqueue.args(["--aggregate-type", "Order", "--aggregate-id", "101", "--payload", r#"{"total":42}"#]);
    let scenario = async {
        // Enqueueing fails until the example has created the tables.
        while !enqueue.output().await.unwrap().status.success() {
            sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(lines.next_line().await.unwrap().as_deref(), Some(r#"101: {"total":42}"#));
        kill_process(Pid::from_raw(example.id().unwrap().cast_signed()).unwrap(), Signal::TERM).unwrap();
        assert!(example.wait().await.unwrap().success());
    };
    timeout(TIMEOUT, scenario).await.unwrap();
    let database = rusqlite::Connection::open(directory.path().join("app.db")).unwrap();
    let status: String = database.query_row("SELECT status FROM outbox_tasks", [], |row| row.get(0)).unwrap();
    assert_eq!(status, "PUBLISHED");
}
