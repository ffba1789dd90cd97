//! Temporary MariaDB and MySQL servers. Each has its own data directory and port, and is removed when the tests
//! exit.
//!
//! The servers are the installed MariaDB, unless `OUTBOX_TEST_MYSQL_BIN` names the directory of MySQL's `mysqld`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use rustix::process::Pid;
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, Row};

use crate::brokers::{Directory, free_port};
use crate::process::{STARTUP_TIMEOUT, child_command, cpu_time, spawn, wait_until};

/// The kind of server that the tests run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Flavor {
    MariaDb,
    /// MySQL, with the directory of its programs.
    MySql(PathBuf),
}

impl Flavor {
    /// Returns the flavor that `OUTBOX_TEST_MYSQL_BIN` selects.
    #[must_use]
    pub fn selected() -> Self {
        std::env::var_os("OUTBOX_TEST_MYSQL_BIN").map_or(Self::MariaDb, |bin| Self::MySql(bin.into()))
    }

    /// Returns the path of the command-line client.
    #[must_use]
    pub fn client(&self) -> PathBuf {
        match self {
            Self::MariaDb => "mariadb".into(),
            Self::MySql(bin) => bin.join("mysql"),
        }
    }

    fn server(&self) -> PathBuf {
        match self {
            // An ordinary user's PATH lacks this directory.
            Self::MariaDb => "/usr/sbin/mariadbd".into(),
            Self::MySql(bin) => bin.join("mysqld"),
        }
    }

    /// Returns the options that both the initialization and the server need. They keep the data directory small.
    fn storage_options(&self, directory: &Path) -> Vec<String> {
        let log_size = match self {
            Self::MariaDb => "--innodb-log-file-size=32M",
            Self::MySql(_) => "--innodb-redo-log-capacity=32M",
        };
        let mut options = vec![
            // This must be the first option.
            "--no-defaults".to_owned(),
            format!("--datadir={}", directory.join("data").display()),
            // A starting server deletes the temporary tables that it finds, even those of another server.
            format!("--tmpdir={}", directory.display()),
            log_size.to_owned(),
            // Containers often forbid io_uring, and all servers would share the kernel's limit for libaio.
            "--innodb-use-native-aio=0".to_owned(),
            "--performance-schema=OFF".to_owned(),
        ];
        if rustix::process::geteuid().is_root() {
            options.push("--user=root".to_owned());
        }
        options
    }

    fn initialize(&self) -> Result<Directory> {
        ensure!(
            self.server().exists(),
            "there is no {}: install MariaDB (Debian: apt-get install mariadb-server-core mariadb-client-core), or \
             set OUTBOX_TEST_MYSQL_BIN to the directory of MySQL's mysqld",
            self.server().display()
        );
        let directory = Directory::new("outbox-mysql")?;
        let (program, options): (PathBuf, &[&str]) = match self {
            Self::MariaDb => (
                "mariadb-install-db".into(),
                &["--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve"],
            ),
            Self::MySql(_) => (self.server(), &["--initialize-insecure"]),
        };
        let mut command = child_command(program);
        command.args(self.storage_options(directory.path())).args(options);
        run(command.arg("--innodb-flush-log-at-trx-commit=0"))?;
        if *self != Self::MariaDb {
            // This file has the server's UUID, which a replica must not share with its primary.
            std::fs::remove_file(directory.path().join("data/auto.cnf"))?;
        }
        Ok(directory)
    }
}

/// Returns the server that a test binary's tests share. It starts on first use.
///
/// # Panics
/// Panics if the server cannot be started.
pub fn shared() -> &'static MySql {
    static SERVER: LazyLock<MySql> = LazyLock::new(|| MySql::start(&[]).expect("cannot start MySQL"));
    &SERVER
}

/// Runs one or more statements.
///
/// # Errors
/// Returns an error if a statement fails.
pub async fn execute(connection: &mut MySqlConnection, sql: &str) -> Result<()> {
    let statements = sqlx::raw_sql(AssertSqlSafe(sql.to_owned()));
    statements.execute(connection).await.with_context(|| format!("{sql:.300}"))?;
    Ok(())
}

/// Runs a query that returns a single signed integer.
///
/// # Errors
/// Returns an error if the query fails.
pub async fn number(connection: &mut MySqlConnection, sql: &str) -> Result<i64> {
    let query = sqlx::query_scalar(AssertSqlSafe(sql.to_owned()));
    query.fetch_one(connection).await.with_context(|| sql.to_owned())
}

/// A temporary server that listens on 127.0.0.1 and a Unix socket. The administrator is `root` and has no
/// password.
#[derive(Debug)]
pub struct MySql {
    flavor: Flavor,
    port: u16,
    options: Vec<String>,
    process: Mutex<Option<Child>>,
    databases: AtomicU32,
    directory: Directory,
}

impl MySql {
    /// Starts a server on a new data directory. `options`, such as `--log-bin`, override the defaults.
    ///
    /// # Errors
    /// Returns an error if the server is not installed or does not start. The error includes its log.
    pub fn start(options: &[&str]) -> Result<Self> {
        // Initializing a data directory takes seconds, so the servers get copies of one.
        static TEMPLATE: LazyLock<Result<Directory>> = LazyLock::new(|| Flavor::selected().initialize());
        let template = TEMPLATE.as_ref().map_err(|error| anyhow!("{error:#}"))?;
        let directory = Directory::new("outbox-mysql")?;
        run(Command::new("cp").arg("-a").arg(template.path().join("data")).arg(directory.path()))?;
        let server = Self {
            flavor: Flavor::selected(),
            port: free_port()?,
            options: options.iter().map(|&option| option.to_owned()).collect(),
            process: Mutex::new(None),
            databases: AtomicU32::new(0),
            directory,
        };
        server.launch()?;
        Ok(server)
    }

    /// Restarts the server with the same port, options and data after [`MySql::kill`].
    ///
    /// # Errors
    /// Returns an error if the server is running or does not start. The error includes its log.
    pub fn launch(&self) -> Result<()> {
        let mut process = self.process();
        ensure!(process.is_none(), "the server is already running");
        let mut command = child_command(self.flavor.server());
        command.args(self.flavor.storage_options(self.directory.path()));
        command.arg("--bind-address=127.0.0.1").arg(format!("--port={}", self.port));
        command.arg(format!("--socket={}", self.socket().display()));
        command.args(["--max-allowed-packet=64M", "--character-set-server=utf8mb4"]);
        // Another case of the same test can block a client in the middle of its login.
        command.arg(format!("--connect-timeout={}", crate::HANG_TIMEOUT.as_secs()));
        if self.flavor != Flavor::MariaDb {
            // The X Plugin would listen on a fixed port of every interface.
            command.args(["--mysqlx=OFF", "--collation-server=utf8mb4_0900_ai_ci"]);
        }
        let log = File::create(self.directory.path().join("log"))?;
        command.args(&self.options).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = process.insert(spawn(command)?);
        let is_ready = || self.log().contains("ready for connections");
        wait_until("MySQL to start", STARTUP_TIMEOUT, || is_ready() || !matches!(child.try_wait(), Ok(None)))
            .with_context(|| self.log())?;
        ensure!(is_ready(), "the server exited: {}", self.log());
        Ok(())
    }

    /// Simulates a crash: sends SIGKILL and waits for the server to exit.
    ///
    /// # Errors
    /// Returns an error if the server is not running.
    pub fn kill(&self) -> Result<()> {
        crate::brokers::kill(&mut self.process().take().context("the server is not running")?)
    }

    /// Kills the server and starts it again.
    ///
    /// # Errors
    /// Returns the errors of [`MySql::kill`] and [`MySql::launch`].
    pub fn restart(&self) -> Result<()> {
        self.kill()?;
        self.launch()
    }

    fn process(&self) -> MutexGuard<'_, Option<Child>> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the server's process ID.
    ///
    /// # Errors
    /// Returns an error if the server is not running.
    pub fn pid(&self) -> Result<Pid> {
        self.process().as_ref().map(Pid::from_child).context("the server is not running")
    }

    /// Returns the CPU time that the server has used since it last started.
    ///
    /// # Errors
    /// Returns an error if the server is not running.
    pub fn cpu_time(&self) -> Result<Duration> {
        cpu_time(&[self.pid()?])
    }

    /// Returns the server's output since it last started.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }

    #[must_use]
    pub fn flavor(&self) -> &Flavor {
        &self.flavor
    }

    /// Returns the server's port on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the path of the server's Unix socket.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.directory.path().join("socket")
    }

    /// Returns the URL for connecting to `database` as `root` over TCP.
    #[must_use]
    pub fn url(&self, database: &str) -> String {
        self.url_as("root", database)
    }

    /// Works like [`MySql::url`], with a `login` of the form `USER` or `USER:PASSWORD`.
    #[must_use]
    pub fn url_as(&self, login: &str, database: &str) -> String {
        format!("mysql://{login}@127.0.0.1:{}/{database}", self.port)
    }

    /// Connects to `database` as `root`, over TCP and without TLS.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
    pub async fn connect(&self, database: &str) -> Result<MySqlConnection> {
        Ok(MySqlConnection::connect(&format!("{}?ssl-mode=disabled", self.url(database))).await?)
    }

    /// Returns one of the server's global status counters.
    ///
    /// # Errors
    /// Returns an error if the connection fails or the counter does not exist.
    pub async fn status(&self, name: &str) -> Result<u64> {
        let mut admin = self.connect("mysql").await?;
        let row = sqlx::raw_sql(AssertSqlSafe(format!("SHOW GLOBAL STATUS LIKE '{name}'")))
            .fetch_one(&mut admin)
            .await?;
        admin.close().await?;
        Ok(row.try_get_unchecked::<&str, _>("Value")?.parse()?)
    }

    /// Creates an empty database, which lasts as long as the server, and returns its **name**.
    ///
    /// # Errors
    /// Returns an error if the connection or `CREATE DATABASE` fails.
    pub async fn create_database(&self) -> Result<String> {
        let name = format!("t{}", self.databases.fetch_add(1, Ordering::Relaxed));
        let mut admin = self.connect("mysql").await?;
        execute(&mut admin, &format!("CREATE DATABASE {name}")).await?;
        admin.close().await?;
        Ok(name)
    }
}

impl Drop for MySql {
    fn drop(&mut self) {
        // The test may already have killed the server.
        let _ = self.kill();
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("cannot run {command:?}"))?;
    let text = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&text));
    Ok(())
}
