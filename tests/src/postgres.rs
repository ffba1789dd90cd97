//! Temporary PostgreSQL servers. Each has its own data directory and port, and is removed when the tests
//! exit.

use std::fs;
use std::io::Write;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::Store;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tokio::sync::OnceCell;

use crate::brokers::free_port;
use crate::process::{STARTUP_TIMEOUT, cpu_time, spawn, wait_until};
use crate::{HANG_TIMEOUT, test_databases};

/// Options for a temporary server.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory that contains `initdb` and `postgres`.
    pub bin: PathBuf,
    /// Whether to enable `fsync`. Disabling it is faster, and safe unless the test involves a machine crash.
    pub fsync: bool,
    /// Extra server settings, each as `name=value`.
    pub settings: Vec<String>,
}

impl Options {
    /// Returns options for the newest installed PostgreSQL version, with `fsync` enabled. Set
    /// `OUTBOX_TEST_POSTGRES_BIN` to use another installation.
    ///
    /// # Errors
    /// Returns an error if PostgreSQL is not installed.
    pub fn installed() -> anyhow::Result<Self> {
        Ok(Self { bin: installed_bin()?, fsync: true, settings: Vec::new() })
    }
}

fn installed_bin() -> anyhow::Result<PathBuf> {
    if let Some(bin) = std::env::var_os("OUTBOX_TEST_POSTGRES_BIN") {
        return Ok(bin.into());
    }
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    versions
        .filter_map(|entry| Some((entry.file_name().to_str()?.parse::<u32>().ok()?, entry.path().join("bin"))))
        .filter(|(_, bin)| bin.join("postgres").exists())
        .max()
        .map(|(_, bin)| bin)
        .context("no PostgreSQL in /usr/lib/postgresql: install it (Debian: apt-get install postgresql) or set OUTBOX_TEST_POSTGRES_BIN")
}

/// Returns the server that a test binary's tests share. It starts on first use.
///
/// # Panics
/// Panics if the server cannot be started.
pub fn shared() -> &'static Postgres {
    static SERVER: LazyLock<Postgres> = LazyLock::new(start_installed);
    &SERVER
}

/// Starts a new server of the installed version, with `fsync` and autovacuum disabled.
///
/// # Panics
/// Panics if the server cannot be started.
pub fn start_installed() -> Postgres {
    // Autovacuum would take locks and snapshots, and change query plans, at times that a test cannot control.
    let settings = vec!["autovacuum=off".to_owned()];
    let installed = Options::installed().expect("cannot find PostgreSQL");
    Postgres::start(Options { fsync: false, settings, ..installed }).expect("cannot start PostgreSQL")
}

/// Waits until a SQL expression or scalar query evaluates to true.
///
/// # Errors
/// Returns an error if the query fails or is still not true after [`HANG_TIMEOUT`].
pub async fn until_true(connection: &mut PgConnection, condition: &str) -> anyhow::Result<()> {
    let deadline = tokio::time::Instant::now() + HANG_TIMEOUT;
    let query = || sqlx::query_scalar::<_, bool>(AssertSqlSafe(format!("select ({condition}) is true")));
    while !query().fetch_one(&mut *connection).await? {
        ensure!(tokio::time::Instant::now() < deadline, "timed out waiting for: {condition}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Runs a script with `psql`, which sends one statement at a time.
///
/// # Errors
/// Returns an error if a statement fails.
pub fn psql(url: &str, script: &str) -> anyhow::Result<()> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(script.as_bytes())?;
    let mut psql = Command::new("psql");
    let output = psql.args(["-qX", "-v", "ON_ERROR_STOP=1", "-d", url, "-f"]).arg(file.path()).output()?;
    ensure!(output.status.success(), "psql: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Returns what the servers' own version of `pg_dump` prints.
///
/// # Errors
/// Returns an error if `pg_dump` is not installed or fails.
pub fn dump(url: &str, options: &[&str]) -> anyhow::Result<String> {
    let program = installed_bin()?.join("pg_dump");
    let output = Command::new(program).args(options).arg(url).output().context("cannot run pg_dump")?;
    ensure!(output.status.success(), "pg_dump: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// A shell script that starts the server each time it reads a line from stdin. When stdin closes, the script
/// stops the server and removes the server's directory, so cleanup runs even if the test process is killed.
///
/// `$1` is the directory. The remaining arguments are the server's command line.
const SUPERVISOR_SCRIPT: &str = r#"
trap '' INT TERM HUP
dir=$1; shift
while read -r _; do "$@" >>"$dir/log" 2>&1 & done
kill -QUIT "$(head -n 1 "$dir/data/postmaster.pid")" 2>/dev/null
wait
rm -rf "$dir"
"#;

/// A temporary PostgreSQL server that listens on 127.0.0.1 and a Unix socket. The superuser is `postgres` and
/// has no password.
#[derive(Debug)]
pub struct Postgres {
    dir: PathBuf,
    port: u16,
    options: Options,
    supervisor: Mutex<Child>,
    databases: AtomicU32,
    template: OnceCell<()>,
}

impl Postgres {
    /// A condition for [`until_true`]: a commit is waiting for a synchronous standby.
    pub const WAITS_FOR_STANDBY: &str = "EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')";

    /// Initialises a data directory and starts a server on it.
    ///
    /// # Errors
    /// Returns an error if PostgreSQL is not installed or the server does not start. The error includes its
    /// log.
    pub fn start(options: Options) -> anyhow::Result<Self> {
        Self::start_with_env(options, &[])
    }

    /// Starts a server like [`Postgres::start`], with extra environment variables.
    ///
    /// # Errors
    /// Returns the same errors as [`Postgres::start`].
    pub fn start_with_env(options: Options, environment: &[(&str, String)]) -> anyhow::Result<Self> {
        let initdb = ["initdb", "-U", "postgres", "--auth=trust", "--encoding=UTF8", "--locale=C"];
        Self::start_after(&initdb, options, environment)
    }

    /// Starts a streaming standby of this server.
    ///
    /// # Errors
    /// Returns an error if the base backup fails or the standby does not start.
    pub fn start_standby(&self) -> anyhow::Result<Self> {
        let backup =
            ["pg_basebackup", "-d", &self.url("postgres"), "--write-recovery-conf", "--checkpoint=fast"];
        Self::start_after(&backup, self.options.clone(), &[])
    }

    /// Starts a server on the data directory that `command` creates.
    fn start_after(
        command: &[&str],
        options: Options,
        environment: &[(&str, String)],
    ) -> anyhow::Result<Self> {
        let dir = tempfile::Builder::new().prefix("outbox-pg").tempdir()?.keep();
        let user = server_user()?;
        if let Some((uid, gid)) = user {
            chown(&dir, Some(uid), Some(gid))?;
        }
        create_data_directory(command, &options.bin, &dir, user)?;
        let port = free_port()?;
        let mut supervisor = Command::new("sh");
        supervisor.arg("-c").arg(SUPERVISOR_SCRIPT).arg("sh").arg(&dir);
        supervisor.args(as_user(user)).arg("env");
        supervisor.args(environment.iter().map(|(name, value)| format!("{name}={value}")));
        supervisor.arg(options.bin.join("postgres"));
        supervisor.arg("-D").arg(dir.join("data"));
        for setting in settings(&options, &dir, port) {
            supervisor.arg("-c").arg(setting);
        }
        supervisor.current_dir("/").stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let supervisor = Mutex::new(spawn(supervisor)?);
        let server =
            Self { dir, port, options, supervisor, databases: AtomicU32::new(0), template: OnceCell::new() };
        server.launch()?;
        Ok(server)
    }

    /// Restarts the server with the same port and data after [`Postgres::kill`] or [`Postgres::stop`].
    ///
    /// # Errors
    /// Returns an error if the server does not start. The error includes its log.
    pub fn launch(&self) -> anyhow::Result<()> {
        let mut supervisor = self.supervisor.lock().unwrap_or_else(PoisonError::into_inner);
        supervisor.stdin.as_mut().context("the supervisor has no stdin")?.write_all(b"start\n")?;
        // The last line of postmaster.pid holds the startup status. pg_ctl polls the same line.
        let ready = || {
            let pid_file = fs::read_to_string(self.dir.join("data/postmaster.pid")).unwrap_or_default();
            pid_file.lines().nth(7).is_some_and(|status| status.trim() == "ready")
        };
        wait_until("PostgreSQL to start", STARTUP_TIMEOUT, ready)
            .with_context(|| fs::read_to_string(self.dir.join("log")).unwrap_or_default())
    }

    /// Simulates a crash: sends SIGKILL to every server process and waits for them to exit.
    ///
    /// # Errors
    /// Returns an error if the server is not running.
    pub fn kill(&self) -> anyhow::Result<()> {
        self.signal_and_wait(Signal::KILL)?;
        // Remove the stale pid file, or `launch` would conclude that the server is already ready.
        Ok(fs::remove_file(self.dir.join("data/postmaster.pid"))?)
    }

    /// Performs a fast shutdown, which disconnects clients and exits cleanly.
    ///
    /// # Errors
    /// Returns an error if the server is not running or does not exit.
    pub fn stop(&self) -> anyhow::Result<()> {
        self.signal_and_wait(Signal::INT)
    }

    /// Performs an immediate shutdown, which skips the checkpoint. The next start runs crash recovery.
    ///
    /// # Errors
    /// Returns an error if the server is not running or does not exit.
    pub fn stop_immediately(&self) -> anyhow::Result<()> {
        self.signal_and_wait(Signal::QUIT)
    }

    /// Freezes (SIGSTOP) or resumes (SIGCONT) every server process. A frozen server keeps its connections
    /// open but does not respond.
    ///
    /// # Errors
    /// Returns an error if the server is not running.
    pub fn freeze(&self, frozen: bool) -> anyhow::Result<()> {
        let signal = if frozen { Signal::STOP } else { Signal::CONT };
        for pid in self.processes()? {
            let _ = kill_process(pid, signal);
        }
        Ok(())
    }

    /// Makes synchronous commits wait for a standby that never connects, or ends their wait.
    ///
    /// # Errors
    /// Returns an error if the setting cannot be changed.
    pub async fn require_absent_standby(&self, required: bool) -> anyhow::Result<()> {
        let mut admin = PgConnection::connect(&self.url("postgres")).await?;
        let names = if required { "absent" } else { "" };
        let alter = format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'");
        sqlx::raw_sql(AssertSqlSafe(alter)).execute(&mut admin).await?;
        sqlx::raw_sql("SELECT pg_reload_conf()").execute(&mut admin).await?;
        until_true(&mut admin, &format!("current_setting('synchronous_standby_names') = '{names}'")).await?;
        // The postmaster accepts another connection only after it has signalled all its processes.
        let mut admin = PgConnection::connect(&self.url("postgres")).await?;
        // Commits follow the checkpointer's view of the setting. It has read the new value after a checkpoint.
        sqlx::raw_sql("CHECKPOINT").execute(&mut admin).await?;
        Ok(())
    }

    fn signal_and_wait(&self, signal: Signal) -> anyhow::Result<()> {
        let pids = self.processes()?;
        let targets = if signal == Signal::KILL { &pids[..] } else { &pids[..1] };
        for &pid in targets {
            let _ = kill_process(pid, signal);
        }
        let has_stopped = || {
            // The server still starts a process to reject each new connection, and waits for it. If the client is
            // suspended, that process would wait a minute for the client's first message.
            if signal == Signal::QUIT {
                for pid in self.processes().into_iter().flatten().skip(1) {
                    let _ = kill_process(pid, signal);
                }
            }
            pids.iter().all(|&pid| has_exited(pid))
        };
        wait_until("PostgreSQL to exit", HANG_TIMEOUT, has_stopped).with_context(|| describe_running(&pids))
    }

    /// Returns the process IDs of the server, starting with the postmaster.
    fn processes(&self) -> anyhow::Result<Vec<Pid>> {
        let pid_file =
            fs::read_to_string(self.dir.join("data/postmaster.pid")).context("PostgreSQL is not running")?;
        let postmaster: i32 = pid_file.lines().next().context("empty pid file")?.parse()?;
        let children = fs::read_to_string(format!("/proc/{postmaster}/task/{postmaster}/children"))?;
        let pids =
            std::iter::once(postmaster).chain(children.split_whitespace().filter_map(|pid| pid.parse().ok()));
        Ok(pids.filter_map(Pid::from_raw).collect())
    }

    /// Returns the CPU time used by all server processes, including those that have exited.
    ///
    /// # Errors
    /// Returns an error if the server is not running.
    pub fn cpu_time(&self) -> anyhow::Result<Duration> {
        cpu_time(&self.processes()?)
    }

    /// Returns the server's port on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the URL for connecting to `database` over TCP.
    #[must_use]
    pub fn url(&self, database: &str) -> String {
        format!("postgres://postgres@127.0.0.1:{}/{database}", self.port)
    }

    /// Returns the URL for connecting to `database` over the Unix socket.
    #[must_use]
    pub fn socket_url(&self, database: &str) -> String {
        format!("postgres:///{database}?host={}&port={}&user=postgres", self.dir.display(), self.port)
    }

    /// Creates an empty database and returns its URL. The database is dropped when the calling test ends.
    ///
    /// # Errors
    /// Returns an error if the connection or `CREATE DATABASE` fails.
    pub async fn create_database(&self) -> anyhow::Result<String> {
        self.create_database_with_encoding("UTF8").await
    }

    /// Works like [`Postgres::create_database`], with another encoding.
    ///
    /// # Errors
    /// Returns an error if the connection or `CREATE DATABASE` fails.
    pub async fn create_database_with_encoding(&self, encoding: &str) -> anyhow::Result<String> {
        self.create_test_database(
            &self.next_database_name(),
            &format!("TEMPLATE template0 ENCODING '{encoding}'"),
        )
        .await
    }

    /// Works like [`Postgres::create_database`], with a name that no other test uses.
    ///
    /// # Errors
    /// Returns an error if the connection or `CREATE DATABASE` fails.
    pub async fn create_database_named(&self, name: &str) -> anyhow::Result<String> {
        self.create_test_database(name, "TEMPLATE template0").await
    }

    fn next_database_name(&self) -> String {
        format!("t{}", self.databases.fetch_add(1, Ordering::Relaxed))
    }

    async fn create_test_database(&self, name: &str, options: &str) -> anyhow::Result<String> {
        self.create_lasting_database(name, options).await?;
        test_databases::drop_when_test_ends(&self.dir, self.url("postgres"), name.to_owned());
        Ok(self.url(name))
    }

    async fn create_lasting_database(&self, name: &str, options: &str) -> anyhow::Result<()> {
        let mut admin = PgConnection::connect(&self.url("postgres")).await?;
        // Copying the files takes half the time of the default since PostgreSQL 15.
        let strategy = if admin.server_version_num() >= Some(150_000) { "STRATEGY FILE_COPY" } else { "" };
        let create = format!("CREATE DATABASE {name} {options} {strategy}");
        sqlx::raw_sql(AssertSqlSafe(create)).execute(&mut admin).await?;
        Ok(admin.close().await?)
    }

    /// Works like [`Postgres::create_database`], and adds the current schema. Only the first call runs the migrations.
    ///
    /// # Errors
    /// Returns an error if the database cannot be created or migrated.
    pub async fn create_migrated_database(&self) -> anyhow::Result<String> {
        let migrate = async || {
            self.create_lasting_database("migrated", "TEMPLATE template0").await?;
            let store = PostgresStore::connect(PostgresOptions::from_url(&self.url("migrated"))?).await?;
            store.migrate().await?;
            store.close().await;
            anyhow::Ok(())
        };
        self.template.get_or_try_init(migrate).await?;
        self.create_test_database(&self.next_database_name(), "TEMPLATE migrated").await
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        let supervisor = self.supervisor.get_mut().unwrap_or_else(PoisonError::into_inner);
        drop(supervisor.stdin.take());
        let _ = supervisor.wait();
    }
}

fn has_exited(pid: Pid) -> bool {
    // Count a zombie process as exited, because it is only waiting to be reaped.
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).unwrap_or_default();
    test_kill_process(pid).is_err()
        || stat.rsplit(')').next().is_some_and(|rest| rest.trim_start().starts_with('Z'))
}

/// Describes the processes that are still running, for use in an error message.
fn describe_running(pids: &[Pid]) -> String {
    let read = |pid: Pid, name: &str| {
        let text = fs::read_to_string(format!("/proc/{}/{name}", pid.as_raw_nonzero())).unwrap_or_default();
        text.replace('\0', " ").trim().to_owned()
    };
    let running = pids.iter().filter(|&&pid| !has_exited(pid));
    running
        .map(|&pid| format!("{}\n{}\n{}", read(pid, "cmdline"), read(pid, "stat"), read(pid, "wchan")))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns the UID and GID of the `postgres` user, or `None` if the tests are not running as root. PostgreSQL
/// refuses to run as root.
pub(crate) fn server_user() -> anyhow::Result<Option<(u32, u32)>> {
    if !rustix::process::geteuid().is_root() {
        return Ok(None);
    }
    let passwd = fs::read_to_string("/etc/passwd")?;
    let fields =
        passwd.lines().map(|line| line.split(':').collect::<Vec<_>>()).find(|fields| fields[0] == "postgres");
    let Some(fields) = fields.filter(|fields| fields.len() > 3) else {
        bail!("cannot run PostgreSQL as root: create a postgres user with `useradd --system postgres`");
    };
    Ok(Some((fields[2].parse()?, fields[3].parse()?)))
}

/// Makes the server's user the owner of `file`, as PostgreSQL requires for a TLS private key.
///
/// # Errors
/// Returns an error if the owner cannot be changed.
pub fn chown_to_server(file: &Path) -> anyhow::Result<()> {
    if let Some((uid, gid)) = server_user()? {
        chown(file, Some(uid), Some(gid))?;
    }
    Ok(())
}

pub(crate) fn as_user(user: Option<(u32, u32)>) -> Vec<String> {
    user.map_or_else(Vec::new, |(uid, gid)| {
        let ids = [format!("--reuid={uid}"), format!("--regid={gid}")];
        ["setpriv".to_owned()]
            .into_iter()
            .chain(ids)
            .chain(["--clear-groups".to_owned(), "--".to_owned()])
            .collect()
    })
}

fn create_data_directory(
    command: &[&str],
    bin: &Path,
    dir: &Path,
    user: Option<(u32, u32)>,
) -> anyhow::Result<()> {
    let (program, mut args) = (command[0], as_user(user));
    args.push(bin.join(program).to_string_lossy().into_owned());
    let mut create = Command::new(&args[0]);
    create.args(&args[1..]).args(&command[1..]).arg("--no-sync").arg("-D").arg(dir.join("data"));
    let output = create
        .current_dir("/")
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot run {program}"))?;
    ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn settings(options: &Options, dir: &Path, port: u16) -> Vec<String> {
    let mut settings = vec![
        format!("port={port}"),
        "listen_addresses=127.0.0.1".to_owned(),
        format!("unix_socket_directories={}", dir.display()),
        "wal_level=logical".to_owned(),
        "max_connections=300".to_owned(),
        "max_prepared_transactions=2".to_owned(),
        // The default uses /dev/shm, which has only 64 MB in a container.
        "dynamic_shared_memory_type=mmap".to_owned(),
    ];
    if !options.fsync {
        settings.extend(["fsync=off".to_owned(), "full_page_writes=off".to_owned()]);
    }
    settings.extend(options.settings.iter().cloned());
    settings
}
