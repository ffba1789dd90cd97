//! Runs a temporary NATS server.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{free_port, kill};
use crate::process::{STARTUP_TIMEOUT, child_command, spawn, wait_until};

/// A `nats-server` with JetStream on 127.0.0.1.
#[derive(Debug)]
pub struct Nats {
    directory: TempDir,
    port: u16,
    child: Mutex<Child>,
}

impl Nats {
    /// Starts a server. `settings` holds extra configuration lines. Set `OUTBOX_TEST_NATS_SERVER` to use a
    /// binary other than the installed one.
    ///
    /// # Errors
    /// Returns an error if `nats-server` is not installed or does not start.
    pub fn start(settings: &str) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("outbox-nats").tempdir()?;
        let port = free_port()?;
        let store = directory.path().join("data");
        let config = format!(
            "listen: \"127.0.0.1:{port}\"\njetstream {{ store_dir: \"{}\" }}\n{settings}\n",
            store.display()
        );
        fs::write(directory.path().join("nats.conf"), config)?;
        let child = Mutex::new(launch(&directory, port)?);
        Ok(Self { directory, port, child })
    }

    /// Returns the port that the server listens on.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Sends SIGKILL and waits for the server to exit.
    ///
    /// # Errors
    /// Returns an error if killing or waiting for the process fails.
    pub fn kill(&self) -> Result<()> {
        kill(&mut self.child.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Suspends the server with SIGSTOP. Connections stay open but get no responses.
    ///
    /// # Errors
    /// Returns an error if the server has exited.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Resumes the server with SIGCONT.
    ///
    /// # Errors
    /// Returns an error if the server has exited.
    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self.child.lock().unwrap_or_else(PoisonError::into_inner).id();
        let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).context("invalid process ID")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Restarts a killed server with the same data and port.
    ///
    /// # Errors
    /// Returns an error if the server does not start.
    pub fn restart(&self) -> Result<()> {
        let child = launch(&self.directory, self.port)?;
        *self.child.lock().unwrap_or_else(PoisonError::into_inner) = child;
        Ok(())
    }

    /// Creates a JetStream stream, using `name` as both its name and its subject. `overrides` holds extra
    /// stream settings.
    ///
    /// # Errors
    /// Returns an error if the server rejects the request.
    pub fn create_stream(&self, name: &str, overrides: Value) -> Result<()> {
        self.set_stream("CREATE", name, overrides)
    }

    /// Replaces a stream's settings with the defaults plus `overrides`.
    ///
    /// # Errors
    /// Returns an error if the server rejects the request.
    pub fn edit_stream(&self, name: &str, overrides: Value) -> Result<()> {
        self.set_stream("UPDATE", name, overrides)
    }

    fn set_stream(&self, operation: &str, name: &str, overrides: Value) -> Result<()> {
        let mut config = json!({"name": name, "subjects": [name], "storage": "file", "num_replicas": 1,
            "retention": "limits", "discard": "old", "max_msgs": -1, "max_bytes": -1, "max_age": 0, "max_consumers": -1});
        if let (Some(config), Value::Object(overrides)) = (config.as_object_mut(), overrides) {
            config.extend(overrides);
        }
        let response =
            request(self.port, &format!("$JS.API.STREAM.{operation}.{name}"), &config.to_string())?;
        ensure!(response.get("error").is_none(), "stream {name}: {response}");
        Ok(())
    }

    /// Returns the server's `STREAM.INFO` response for a stream.
    ///
    /// # Errors
    /// Returns an error if the stream does not exist.
    pub fn stream_info(&self, name: &str) -> Result<Value> {
        let response = request(self.port, &format!("$JS.API.STREAM.INFO.{name}"), "")?;
        ensure!(response.get("error").is_none(), "stream {name}: {response}");
        Ok(response)
    }
}

impl Drop for Nats {
    fn drop(&mut self) {
        // The test may already have killed the server.
        let _ = self.kill();
    }
}

fn launch(directory: &TempDir, port: u16) -> Result<Child> {
    let log = File::options().create(true).append(true).open(directory.path().join("log"))?;
    let program = std::env::var_os("OUTBOX_TEST_NATS_SERVER").map_or_else(program, PathBuf::from);
    let mut command = child_command(program);
    command.arg("-c").arg(directory.path().join("nats.conf"));
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let mut child =
        spawn(command).context("cannot start nats-server (Debian: apt-get install nats-server)")?;
    let ready = wait_until("nats-server", STARTUP_TIMEOUT, || connect(port).is_ok());
    if let Err(error) = ready {
        kill(&mut child)?;
        return Err(error.context(fs::read_to_string(directory.path().join("log"))?));
    }
    Ok(child)
}

/// Returns the path of `nats-server`. Debian installs it in `/usr/sbin`, which is only on root's `PATH`.
fn program() -> PathBuf {
    let debian = PathBuf::from("/usr/sbin/nats-server");
    if debian.exists() { debian } else { "nats-server".into() }
}

/// Connects and returns the server's greeting.
fn connect(port: u16) -> Result<(BufReader<TcpStream>, String)> {
    let stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(STARTUP_TIMEOUT))?;
    let mut reader = BufReader::new(stream);
    let mut info = String::new();
    reader.read_line(&mut info)?;
    ensure!(info.starts_with("INFO "), "expected a NATS INFO greeting, got: {info}");
    Ok((reader, info))
}

/// Sends an unauthenticated API request and returns the response.
fn request(port: u16, subject: &str, body: &str) -> Result<Value> {
    let (mut reader, _) = connect(port)?;
    let length = body.len();
    let lines = format!(
        "CONNECT {{\"verbose\":false}}\r\nSUB answer 1\r\nPUB {subject} answer {length}\r\n{body}\r\n"
    );
    reader.get_mut().write_all(lines.as_bytes())?;
    loop {
        let mut line = String::new();
        ensure!(reader.read_line(&mut line)? > 0, "{subject}: the server closed the connection");
        ensure!(!line.starts_with("-ERR"), "{subject}: {line}");
        if line.starts_with("MSG ") {
            let length: usize =
                line.split_whitespace().next_back().context("MSG line has no length")?.parse()?;
            let mut response = vec![0; length];
            reader.read_exact(&mut response)?;
            return Ok(serde_json::from_slice(&response)?);
        }
    }
}
