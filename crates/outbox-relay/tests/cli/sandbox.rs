//! Runs the binary in a temporary directory and captures its output.

use std::io::{BufRead, BufReader, PipeReader, PipeWriter, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdout, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, Connection, Executor};
use tempfile::TempDir;

/// How long a test waits for output or a condition before failing.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// A line width at which nothing is wrapped, so that tests can search the output for phrases.
const UNWRAPPED: &str = "100000";

/// A temporary working directory, isolated from the caller's `OUTBOX_*` and `OTEL_*` variables.
pub(crate) struct Sandbox {
    pub(crate) directory: TempDir,
}

/// The exit code and output of a finished command.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Outcome {
    #[track_caller]
    pub(crate) fn success(self) -> String {
        assert_eq!(self.code, 0, "{self:?}");
        self.stdout
    }

    /// Returns the lines of standard error, except those that only name the database and the time range.
    pub(crate) fn messages(&self) -> Vec<&str> {
        let is_context = |line: &str| line.starts_with("Database: ") || line.starts_with("Time range: ");
        self.stderr.lines().filter(|line| !is_context(line)).collect()
    }

    /// Asserts the exit code, and returns the single error line without its `error: ` prefix.
    #[track_caller]
    pub(crate) fn error(&self, code: i32) -> String {
        assert_eq!(self.code, code, "{self:?}");
        let lines = self.messages();
        assert_eq!(lines.len(), 1, "{self:?}");
        lines[0].strip_prefix("error: ").unwrap_or_else(|| panic!("{self:?}")).to_owned()
    }

    #[track_caller]
    pub(crate) fn assert_error(&self, code: i32, words: &[&str]) {
        let error = self.error(code);
        for word in words {
            assert!(error.contains(word), "{word:?} is missing in: {error}");
        }
    }
}

impl Sandbox {
    pub(crate) fn new() -> Self {
        Self { directory: TempDir::new().unwrap() }
    }

    /// Creates a sandbox with a migrated database and a queue that delivers to `events.jsonl`.
    pub(crate) fn migrated() -> Self {
        let sandbox = Self::new();
        sandbox.write(
            "outbox.toml",
            "queues.default.sink = \"out\"\nhttp.listen = \"off\"\n[sinks.out]\ntype = \"file\"\npath = \"events.jsonl\"\n",
        );
        sandbox.run(&["migrate", "up"]).success();
        sandbox
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    /// Returns a file's text, which is empty if the file does not exist.
    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_outbox"));
        let ours = std::env::vars_os().map(|(key, _)| key).filter(|key| {
            ["OUTBOX_", "OTEL_"].iter().any(|prefix| key.to_string_lossy().starts_with(prefix))
        });
        for key in ours {
            command.env_remove(key);
        }
        command.env_remove("RUST_LOG").env_remove("DATABASE_URL").env("COLUMNS", UNWRAPPED);
        command.current_dir(self.directory.path()).args(arguments);
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Outcome {
        outcome(&self.command(arguments).stdin(Stdio::null()).output().unwrap())
    }

    pub(crate) fn run_with(&self, arguments: &[&str], environment: &[(&str, &str)]) -> Outcome {
        let mut command = self.command(arguments);
        outcome(&command.envs(environment.iter().copied()).stdin(Stdio::null()).output().unwrap())
    }

    pub(crate) fn run_with_input(&self, arguments: &[&str], input: &[u8]) -> Outcome {
        let mut command = self.command(arguments);
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        outcome(&child.wait_with_output().unwrap())
    }

    /// Runs a suggested command in a shell, as an operator would paste it.
    pub(crate) fn paste(&self, line: &str) -> Outcome {
        let directory = std::path::Path::new(env!("CARGO_BIN_EXE_outbox")).parent().unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.env_clear().env("PATH", directory).env("COLUMNS", UNWRAPPED).current_dir(self.directory.path());
        outcome(&shell.args(["-c", line]).stdin(Stdio::null()).output().unwrap())
    }

    /// Starts a long-running command.
    pub(crate) fn start(&self, arguments: &[&str]) -> Running {
        Self::start_command(self.command(arguments).stdin(Stdio::null()))
    }

    pub(crate) fn start_command(command: &mut Command) -> Running {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let stdout = lines(child.stdout.take().unwrap());
        let stderr = error_lines(child.stderr.take().unwrap());
        Running { child, stdout, stderr }
    }

    /// Starts a long-running command that writes both of its output streams to `pipe`.
    pub(crate) fn start_into(&self, arguments: &[&str], pipe: PipeWriter) -> Running {
        let mut command = self.command(arguments);
        let command = command.stdin(Stdio::null()).stdout(pipe.try_clone().unwrap()).stderr(pipe);
        Running { child: command.spawn().unwrap(), stdout: channel().1, stderr: channel().1 }
    }

    /// Runs SQL in the database that the commands use.
    pub(crate) fn sql(&self, sql: &'static str) {
        self.sql_in("outbox.db", sql);
    }

    pub(crate) fn sql_in(&self, file: &str, sql: &'static str) {
        let options = SqliteConnectOptions::new().filename(self.path(file)).create_if_missing(true);
        // On a busy machine, a running command can hold the write lock for longer than the default of 5 seconds.
        let options = options.busy_timeout(TIMEOUT);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut connection = options.connect().await.unwrap();
            connection.execute(sqlx::raw_sql(sql)).await.unwrap();
            connection.close().await.unwrap();
        });
    }

    /// Enqueues an event and returns its id.
    pub(crate) fn enqueue(&self, id: &str) -> String {
        let arguments = [
            "enqueue",
            "--aggregate-type",
            "Order",
            "--aggregate-id",
            id,
            "--event-type",
            "OrderCreated",
            "--payload",
            "{}",
        ];
        self.run(&arguments).success().trim().to_owned()
    }

    /// Enqueues a job and returns its id.
    pub(crate) fn enqueue_job(&self, queue: &str, job_type: &str, options: &[&str]) -> String {
        let arguments = [&["enqueue", "--queue", queue, "--type", job_type], options].concat();
        self.run(&arguments).success().trim().to_owned()
    }

    /// Evaluates an SQL expression on an event's row. NULL is returned as empty text.
    pub(crate) fn column(&self, id: &str, expression: &str) -> String {
        let connection = rusqlite::Connection::open(self.path("outbox.db")).unwrap();
        connection.busy_timeout(TIMEOUT).unwrap();
        let sql = format!("SELECT coalesce(CAST({expression} AS TEXT), '') FROM outbox_tasks WHERE id = ?");
        connection.query_row(&sql, [id], |row| row.get(0)).unwrap()
    }

    pub(crate) fn delivered(&self) -> Vec<serde_json::Value> {
        self.read("events.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Runs a command with `--format json` and parses its output.
    pub(crate) fn json(&self, arguments: &[&str]) -> serde_json::Value {
        let arguments = [arguments, &["--format", "json"]].concat();
        serde_json::from_str(&self.run(&arguments).stdout).unwrap()
    }
}

/// Polls until `condition` is true.
#[track_caller]
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < TIMEOUT, "timed out waiting for: {what}");
        // Many conditions run a command, so check less often during a long wait.
        std::thread::sleep(Duration::from_millis(25) + started.elapsed() / 10);
    }
}

pub(crate) fn outcome(output: &Output) -> Outcome {
    Outcome {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8(output.stdout.clone()).unwrap(),
        stderr: String::from_utf8(output.stderr.clone()).unwrap(),
    }
}

/// A running command, which is killed on drop.
pub(crate) struct Running {
    child: Child,
    stdout: Receiver<String>,
    stderr: Receiver<String>,
}

impl Running {
    /// Waits for the next line on standard output that contains `word`.
    #[track_caller]
    pub(crate) fn wait_for_output(&self, word: &str) -> String {
        wait_for(&self.stdout, word)
    }

    /// Waits for the next line on standard error that contains `word`.
    #[track_caller]
    pub(crate) fn wait_for_log(&self, word: &str) -> String {
        wait_for(&self.stderr, word)
    }

    /// Starts to read the pipe of a command from [`Sandbox::start_into`].
    pub(crate) fn read_log_from(&mut self, pipe: PipeReader) {
        self.stderr = pump(BufReader::new(pipe));
    }

    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, signal).unwrap();
    }

    /// Waits for the process to exit, and returns its exit code and the unread log lines.
    #[track_caller]
    pub(crate) fn wait_for_exit(mut self) -> (i32, Vec<String>) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return (status.code().unwrap_or(-1), self.stderr.iter().collect());
            }
            assert!(
                Instant::now() < deadline,
                "the process did not exit: {:?}",
                self.stderr.try_iter().collect::<Vec<_>>()
            );
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn lines(stdout: ChildStdout) -> Receiver<String> {
    pump(BufReader::new(stdout))
}

fn error_lines(stderr: ChildStderr) -> Receiver<String> {
    pump(BufReader::new(stderr))
}

/// Reads lines on a separate thread, so that tests can wait with a timeout.
fn pump(mut reader: impl BufRead + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        let mut line = String::new();
        while reader.read_line(&mut line).is_ok_and(|length| length > 0) {
            if sender.send(line.trim_end().to_owned()).is_err() {
                return;
            }
            line.clear();
        }
    });
    receiver
}

#[track_caller]
fn wait_for(lines: &Receiver<String>, word: &str) -> String {
    let deadline = Instant::now() + TIMEOUT;
    let mut seen = Vec::new();
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        match lines.recv_timeout(left) {
            Ok(line) if line.contains(word) => return line,
            Ok(line) => seen.push(line),
            Err(_) => panic!("no line with {word:?} after:\n{}", seen.join("\n")),
        }
    }
}
