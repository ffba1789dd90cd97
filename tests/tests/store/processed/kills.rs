//! Tests consumers that are killed after applying an event, before or during the commit.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Stdio};

use outbox_tests::process::{child_command, spawn};
use tokio::task::JoinSet;

use super::client::{Database, Library};

/// Number of consumers killed after applying an event and marking it as processed, but before committing.
const KILLS: usize = 200;
/// Number of consumers killed while their commit is in progress.
const KILLS_AROUND_COMMIT: usize = 40;

struct Consumer {
    child: Child,
    stdout: Lines<BufReader<ChildStdout>>,
}

impl Consumer {
    fn start(db: &Database) -> Self {
        let mut command = child_command(env!("CARGO_BIN_EXE_once-consumer"));
        command.arg(db.url()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = spawn(command).unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, stdout }
    }

    fn send_line(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    fn read_line(&mut self) -> String {
        self.stdout.next().expect("the consumer exited without responding").unwrap()
    }

    /// Sends an event to the consumer and tells the consumer to commit. Returns the reported outcome: `first`
    /// or `duplicate`.
    fn process(&mut self, id: &str) -> String {
        self.send_line(id);
        let outcome = self.read_line();
        self.send_line("commit");
        assert_eq!(self.read_line(), "committed");
        outcome
    }

    fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_is_applied_once_if_its_consumer_is_killed_before_commit() {
    let mut all = JoinSet::new();
    for db in Database::all().await {
        all.spawn_blocking(move || {
            kill_many(&db);
            db
        });
    }
    let total = (KILLS + KILLS_AROUND_COMMIT) as i64;
    for db in all.join_all().await {
        let mut client = db.connect(Library::Sqlx).await;
        assert_eq!(client.number("SELECT count(*) FROM effects").await, total);
        assert_eq!(client.number("SELECT count(DISTINCT event_id) FROM effects").await, total);
        assert_eq!(client.number("SELECT count(*) FROM processed_events").await, total);
    }
}

fn kill_many(db: &Database) {
    let mut survivor = Consumer::start(db);
    for n in 0..KILLS + KILLS_AROUND_COMMIT {
        let id = format!("event-{n}");
        let mut victim = Consumer::start(db);
        victim.send_line(&id);
        assert_eq!(victim.read_line(), "first");
        let commits = n >= KILLS;
        if commits {
            victim.send_line("commit");
        }
        victim.kill();
        // Simulate a broker that redelivers the unacknowledged event twice.
        let redelivered = survivor.process(&id);
        assert!(
            commits || redelivered == "first",
            "{id}: the event is marked as processed, but was never committed"
        );
        assert_eq!(survivor.process(&id), "duplicate");
    }
    survivor.kill();
}
