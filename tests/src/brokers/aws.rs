//! Runs temporary emulators of AWS services: ElasticMQ for SQS, and moto for SNS.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};

use super::{Directory, free_port, kill};
use crate::process::{STARTUP_TIMEOUT, child_command, python, spawn, wait_until};

/// Runs moto's server with two pure functions cached. Every request calls them so often that they take half of its time.
/// It also collects garbage less often.
const MOTO_SERVER: &str = "
import functools, gc, moto.backends, moto.core.utils
moto.core.utils.camelcase_to_underscores = functools.cache(moto.core.utils.camelcase_to_underscores)
modules = tuple(moto.backends.list_of_moto_modules())
moto.backends.list_of_moto_modules = lambda: modules
import moto.server
gc.set_threshold(100_000)
moto.server.main()";

/// The region in which the tests create queues and topics.
pub const REGION: &str = "eu-west-1";

/// An emulator on 127.0.0.1. It keeps its messages in memory, and accepts any credentials.
#[derive(Debug)]
pub struct Emulator {
    port: u16,
    child: Child,
    _directory: Directory,
}

impl Emulator {
    /// Starts ElasticMQ.
    ///
    /// # Errors
    /// Returns an error if Java or the JAR files are missing, or the server does not start.
    pub fn elasticmq() -> Result<Self> {
        let libs = std::env::var_os("OUTBOX_TEST_ELASTICMQ_LIBS").map(PathBuf::from).context(
            "set OUTBOX_TEST_ELASTICMQ_LIBS to the directory of ElasticMQ's JAR files. To download them, run: \
             mvn -f tests/elasticmq/pom.xml dependency:copy-dependencies -DoutputDirectory=DIR",
        )?;
        let (mut command, port) = (child_command("java"), free_port()?);
        command.args(["-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]).arg(libs.join("*"));
        command.args([
            "-Drest-sqs.bind-hostname=127.0.0.1",
            "-Dnode-address.host=127.0.0.1",
            "-Drest-stats.enabled=false",
        ]);
        command.args([format!("-Drest-sqs.bind-port={port}"), format!("-Dnode-address.port={port}")]);
        command.arg("org.elasticmq.server.Main");
        Self::start(command, port)
    }

    /// Starts moto, which also emulates SQS and STS. With the directory that `make_certificates` wrote, it uses TLS.
    ///
    /// # Errors
    /// Returns an error if moto is not installed or does not start.
    pub fn moto(certificates: Option<&Path>) -> Result<Self> {
        let (mut command, port) = (child_command(python()), free_port()?);
        command.args(["-c", MOTO_SERVER, "-H", "127.0.0.1", "-p", &port.to_string()]);
        if let Some(files) = certificates {
            command.arg("-c").arg(files.join("server.crt")).arg("-k").arg(files.join("server.key"));
        }
        Self::start(command, port)
    }

    fn start(mut command: Command, port: u16) -> Result<Self> {
        let directory = Directory::new("outbox-aws")?;
        let log_path = directory.path().join("log");
        let log = File::create(&log_path)?;
        command
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let mut emulator = Self { port, child: spawn(command)?, _directory: directory };
        let mut has_exited = false;
        wait_until("the AWS emulator", STARTUP_TIMEOUT, || {
            has_exited = !matches!(emulator.child.try_wait(), Ok(None));
            has_exited || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        })?;
        if has_exited {
            bail!("the AWS emulator exited: {}", fs::read_to_string(log_path)?);
        }
        Ok(emulator)
    }

    /// Returns the port that the emulator listens on.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the emulator's `http://` URL.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

impl Drop for Emulator {
    fn drop(&mut self) {
        // The emulator may already have exited.
        let _ = kill(&mut self.child);
    }
}
