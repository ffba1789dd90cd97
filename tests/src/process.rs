//! Runs the relay and other programs as child processes that cannot outlive the tests.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{OnceLock, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};

type SpawnRequest = (Command, mpsc::Sender<io::Result<Child>>);

/// Spawns `command` from a thread that lives as long as this process.
///
/// The kernel sends the parent-death signal (see [`child_command`]) when the spawning *thread* exits. Spawning from a
/// test's own thread would kill shared servers as soon as that test finishes.
///
/// # Errors
/// Returns an error if the command cannot be started.
pub fn spawn(command: Command) -> io::Result<Child> {
    static SPAWNER: OnceLock<mpsc::Sender<SpawnRequest>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (requests, queue) = mpsc::channel::<SpawnRequest>();
        std::thread::spawn(move || {
            for (mut command, reply) in queue {
                // Sending fails only if the calling thread has exited and no longer needs the child.
                let _ = reply.send(command.spawn());
            }
        });
        requests
    });
    let (reply, child) = mpsc::channel();
    spawner.send((command, reply)).map_err(io::Error::other)?;
    child.recv().map_err(io::Error::other)?
}

/// Returns a command that runs `program` under `setpriv` (util-linux), so that the program is killed when its
/// parent exits.
#[must_use]
pub fn child_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    // Tests search the output of `outbox` for phrases, which must not be wrapped.
    command.env("COLUMNS", "100000");
    // Google's libraries must not find this machine's credentials, in a variable or at the metadata address.
    command.env("GCE_METADATA_HOST", "127.0.0.1:1").env_remove("GOOGLE_APPLICATION_CREDENTIALS");
    command
}

/// Returns the Python interpreter that has the broker client libraries installed. `scripts/test --full` puts the
/// interpreter's path in `OUTBOX_TEST_PYTHON`.
#[must_use]
pub fn python() -> PathBuf {
    std::env::var_os("OUTBOX_TEST_PYTHON").map_or_else(|| "python3".into(), PathBuf::from)
}

/// The startup timeout for servers. On a busy machine, some take more than a minute to start.
pub const STARTUP_TIMEOUT: Duration = Duration::from_secs(300);

/// Polls `ready` until it returns `true`.
///
/// # Errors
/// Returns an error if the timeout expires. The error includes `what`, which describes the condition.
pub fn wait_until(what: &str, timeout: Duration, mut ready: impl FnMut() -> bool) -> anyhow::Result<()> {
    let started = Instant::now();
    while !ready() {
        ensure!(started.elapsed() < timeout, "timed out after {timeout:?} waiting for: {what}");
        std::thread::sleep(poll_interval(started.elapsed()));
    }
    Ok(())
}

/// Returns how long to sleep before checking a condition again. The interval grows with the time already `waited`, so
/// that a long wait leaves the CPU to the processes that it waits for.
#[must_use]
pub fn poll_interval(waited: Duration) -> Duration {
    (waited / 20).clamp(Duration::from_millis(5), Duration::from_millis(100))
}

/// Returns the path of the `outbox` binary, from `OUTBOX_BIN` or else the target directory.
///
/// # Errors
/// Returns an error if the binary is missing. The error includes the build command.
pub fn outbox_bin() -> anyhow::Result<PathBuf> {
    find_binary("outbox", "OUTBOX_BIN", "cargo build -p outbox-relay --features scripted-sink")
}

/// Returns the path of the `orders` example binary, from `OUTBOX_ORDERS_BIN` or else the target directory.
///
/// # Errors
/// Returns an error if the binary is missing. The error includes the build command.
pub fn orders_bin() -> anyhow::Result<PathBuf> {
    find_binary("orders", "OUTBOX_ORDERS_BIN", "cargo build -p orders")
}

/// Returns the path of the `job-worker` test program, from `OUTBOX_JOB_WORKER_BIN` or else the target directory.
///
/// # Errors
/// Returns an error if the binary is missing. The error includes the build command.
pub fn job_worker_bin() -> anyhow::Result<PathBuf> {
    find_binary("job-worker", "OUTBOX_JOB_WORKER_BIN", "cargo build -p outbox-tests")
}

/// Returns the CPU time used by these processes and their exited children, at clock tick resolution.
///
/// # Errors
/// Returns an error if `/proc/PID/stat` cannot be parsed.
pub fn cpu_time(pids: &[Pid]) -> anyhow::Result<Duration> {
    let mut ticks = 0;
    for pid in pids {
        // Skip a process that has just exited. Its CPU time is included in its parent's.
        let Ok(stat) = fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())) else { continue };
        let (_, fields) = stat.rsplit_once(')').context("cannot parse /proc/PID/stat")?;
        // Add up the user and system time of the process (utime, stime) and its children (cutime, cstime).
        for field in fields.split_whitespace().skip(11).take(4) {
            ticks += field.parse::<u64>()?;
        }
    }
    Ok(Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64))
}

/// Returns the path of libfaketime, if it is installed.
#[must_use]
pub fn fake_clock() -> Option<PathBuf> {
    let libraries = fs::read_dir("/usr/lib").ok()?.flatten();
    libraries
        .map(|directory| directory.path().join("faketime/libfaketimeMT.so.1"))
        .find(|library| library.exists())
}

fn find_binary(name: &str, variable: &str, build: &str) -> anyhow::Result<PathBuf> {
    if let Some(path) = std::env::var_os(variable) {
        return Ok(path.into());
    }
    let exe = std::env::current_exe()?;
    let build_directory = exe.ancestors().find(|directory| directory.ends_with("build"));
    let path = build_directory.context("the test binary is not in a target directory")?.with_file_name(name);
    ensure!(path.exists(), "no {name} at {}: build it with `{build}`, or set {variable}", path.display());
    Ok(path)
}

/// A running `outbox` process with its output captured in a file.
#[derive(Debug)]
pub struct Relay {
    child: Child,
    log: PathBuf,
}

impl Relay {
    /// Runs `outbox --config CONFIG ARGS…` and appends its stdout and stderr to `log`. The process inherits
    /// `RUST_LOG`, but not the `OUTBOX_*` variables.
    ///
    /// # Errors
    /// Returns an error if the binary is missing or cannot be started.
    pub fn start(config: &Path, args: &[&str], log: &Path) -> anyhow::Result<Self> {
        Self::start_with_env(config, args, log, &[])
    }

    /// Starts the relay like [`Relay::start`], with extra environment variables.
    ///
    /// # Errors
    /// Returns an error if the binary is missing or cannot be started.
    pub fn start_with_env(
        config: &Path,
        args: &[&str],
        log: &Path,
        environment: &[(&str, String)],
    ) -> anyhow::Result<Self> {
        Self::start_build(&outbox_bin()?, config, args, log, environment)
    }

    /// Works like [`Relay::start_with_env`], with the given build of the relay.
    pub(crate) fn start_build(
        program: &Path,
        config: &Path,
        args: &[&str],
        log: &Path,
        environment: &[(&str, String)],
    ) -> anyhow::Result<Self> {
        let mut command = child_command(program);
        // The relay must not find this machine's AWS credentials, in variables or at the instance metadata address.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
            command.env_remove(name);
        }
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        command.arg("--config").arg(config).args(args).envs(environment.iter().cloned());
        Self::run(command, log)
    }

    /// Starts the relay like [`Relay::start`], with its wall clock shifted by `offset_secs`. The monotonic
    /// clock is unaffected.
    ///
    /// # Errors
    /// Returns an error if the relay cannot be started or libfaketime is not installed.
    pub fn start_with_clock(
        config: &Path,
        args: &[&str],
        log: &Path,
        offset_secs: i32,
    ) -> anyhow::Result<Self> {
        let library =
            fake_clock().context("libfaketime is not installed (Debian: apt-get install faketime)")?;
        let mut command = child_command(outbox_bin()?);
        command.env("LD_PRELOAD", library).env("FAKETIME", format!("{offset_secs:+}"));
        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        command.arg("--config").arg(config).args(args);
        Self::run(command, log)
    }

    /// Runs another program, handling its output and environment like [`Relay::start`].
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn start_program(program: &Path, args: &[&str], log: &Path) -> anyhow::Result<Self> {
        Self::start_program_with_env(program, args, log, &[])
    }

    /// Runs another program like [`Relay::start_program`], with extra environment variables.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn start_program_with_env(
        program: &Path,
        args: &[&str],
        log: &Path,
        environment: &[(&str, String)],
    ) -> anyhow::Result<Self> {
        let mut command = child_command(program);
        command.args(args).envs(environment.iter().cloned());
        Self::run(command, log)
    }

    fn run(mut command: Command, log: &Path) -> anyhow::Result<Self> {
        let out = File::options().create(true).append(true).open(log)?;
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("OUTBOX_") {
                command.env_remove(name);
            }
        }
        command.stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out);
        let child = spawn(command).context("cannot start the program")?;
        Ok(Self { child, log: log.to_owned() })
    }

    /// Returns the process ID.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the process's output so far.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Waits until the log contains `text`, then returns the whole log. This avoids a race when the effect of
    /// an action is visible before the relay logs it.
    ///
    /// # Errors
    /// Returns an error if the timeout expires. The error includes the log.
    pub async fn wait_for_log(&self, text: &str, timeout: Duration) -> anyhow::Result<String> {
        let started = Instant::now();
        loop {
            let log = self.log();
            if log.contains(text) {
                return Ok(log);
            }
            ensure!(started.elapsed() < timeout, "{text:?} was not logged within {timeout:?}: {log}");
            tokio::time::sleep(poll_interval(started.elapsed())).await;
        }
    }

    fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        // The process may already have exited. Callers can detect that from its exit status.
        let _ = pid.map(|pid| kill_process(pid, signal));
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
    }

    /// Suspends the process with SIGSTOP. It keeps its connections and locks while suspended.
    ///
    /// # Panics
    /// Panics if the process keeps running.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        // The kernel hands the signal to one thread. The others run on until that thread is scheduled.
        let is_running = |thread: fs::DirEntry| {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            stat.rsplit_once(") ").is_some_and(|(_, state)| !state.starts_with(['T', 'Z', 'X']))
        };
        let threads = format!("/proc/{}/task", self.child.id());
        let has_stopped = || !fs::read_dir(&threads).into_iter().flatten().flatten().any(is_running);
        wait_until("all threads to stop", Duration::from_secs(60), has_stopped).expect("suspend the process");
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Requests a graceful shutdown with SIGTERM.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Returns the exit status, or `None` if the process is still running.
    ///
    /// # Errors
    /// Returns an error if the status cannot be read.
    pub fn try_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Waits for the process to exit.
    ///
    /// # Errors
    /// Returns an error if the timeout expires. The error includes the log.
    pub fn wait(&mut self, timeout: Duration) -> anyhow::Result<ExitStatus> {
        let mut status = None;
        let exited = wait_until("the relay to exit", timeout, || {
            status = self.child.try_wait().ok().flatten();
            status.is_some()
        });
        exited.with_context(|| self.log())?;
        status.context("the process exited without a status")
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.kill();
    }
}
