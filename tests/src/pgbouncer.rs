//! Runs PgBouncer in front of a temporary PostgreSQL server.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::chown;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::brokers::free_port;
use crate::postgres::{Postgres, as_user, server_user};
use crate::process::{STARTUP_TIMEOUT, spawn, wait_until};

/// A running pgbouncer on 127.0.0.1.
#[derive(Debug)]
pub struct Pgbouncer {
    child: Child,
    port: u16,
    directory: TempDir,
}

impl Pgbouncer {
    /// Starts PgBouncer. `settings` holds extra configuration lines, such as `pool_mode = transaction`.
    ///
    /// # Errors
    /// Returns an error if PgBouncer is not installed or does not start listening. The error includes its
    /// log.
    pub fn start(server: &Postgres, settings: &str) -> Result<Self> {
        let directory = TempDir::new()?;
        let (port, user) = (free_port()?, server_user()?);
        let file = |name: &str| directory.path().join(name);
        let text = format!(
            "[databases]\n* = host=127.0.0.1 port={} user=postgres\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n\
             unix_socket_dir =\nauth_type = any\nauth_file = {}\n{settings}\n",
            server.port(),
            file("users").display()
        );
        fs::write(file("users"), "\"postgres\" \"\"\n")?;
        fs::write(file("pgbouncer.ini"), text)?;
        if let Some((uid, gid)) = user {
            chown(directory.path(), Some(uid), Some(gid))?;
        }
        // Changing the user clears the parent-death signal, so change the user before setting that signal.
        let mut arguments = as_user(user);
        arguments.extend(["setpriv", "--pdeathsig", "KILL", "--", "pgbouncer"].map(str::to_owned));
        let log = fs::File::create(file("log"))?;
        let mut command = Command::new(&arguments[0]);
        command.args(&arguments[1..]).arg(file("pgbouncer.ini")).current_dir("/");
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = spawn(command).context("cannot start pgbouncer")?;
        let mut pooler = Self { child, port, directory };
        let listens = || TcpStream::connect(("127.0.0.1", port)).is_ok();
        wait_until("pgbouncer to listen", STARTUP_TIMEOUT, || {
            listens() || !matches!(pooler.child.try_wait(), Ok(None))
        })
        .with_context(|| pooler.log())?;
        ensure!(listens(), "pgbouncer exited: {}", pooler.log());
        Ok(pooler)
    }

    /// Converts the direct URL of a database into a URL that connects through PgBouncer.
    #[must_use]
    pub fn url(&self, direct: &str) -> String {
        let database = direct.rsplit('/').next().unwrap_or_default();
        format!("postgres://postgres@127.0.0.1:{}/{database}", self.port)
    }

    /// Returns the log output so far.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Pgbouncer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
