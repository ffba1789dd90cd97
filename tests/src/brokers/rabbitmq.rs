//! Runs temporary RabbitMQ nodes. Each cluster has its own Erlang port mapper (`epmd`) and cookie.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};

use anyhow::{Context, Result, ensure};

use super::{Directory, free_port, kill, wait_for_port};
use crate::certificates::make_certificates;
use crate::process::{STARTUP_TIMEOUT, child_command, spawn};

/// The server's start script. The wrapper on `PATH` is unsuitable because it switches to another user.
const SERVER: &str = "/usr/lib/rabbitmq/bin/rabbitmq-server";

const RABBITMQCTL: &str = "/usr/lib/rabbitmq/bin/rabbitmqctl";

/// The number of virtual hosts on the shared node.
const SHARED_VHOSTS: usize = 40;

/// The number of virtual hosts on a node that one test owns. The number is small because each virtual host
/// makes the node slower to start.
const PRIVATE_VHOSTS: usize = 2;

/// The maximum message size that a node accepts, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 1_000_000;

/// A temporary node on 127.0.0.1. The user `guest` has all permissions. The user `limited` can write only to
/// resources whose names start with `open`.
#[derive(Debug)]
pub struct RabbitMq {
    directory: Directory,
    port: u16,
    /// The TLS port, which requires a client certificate. `None` if `openssl` is not installed.
    tls_port: u16,
    dist_port: u16,
    mapper_port: u16,
    server: Mutex<Child>,
    /// The port mapper process. The first node of a cluster owns it, and the other nodes share it.
    mapper: Option<Mutex<Child>>,
    vhosts: usize,
    next_vhost: AtomicUsize,
}

/// Returns the node shared by all tests in this binary. Tests must use their own virtual hosts and must not
/// stop the node.
///
/// # Panics
/// Panics if the node cannot be started.
pub fn shared() -> &'static RabbitMq {
    static NODE: LazyLock<RabbitMq> =
        LazyLock::new(|| RabbitMq::with_vhosts(SHARED_VHOSTS).expect("cannot start RabbitMQ"));
    &NODE
}

impl RabbitMq {
    /// Starts a node and waits until it accepts connections.
    ///
    /// # Errors
    /// Returns an error if RabbitMQ is not installed or the node does not start. The error includes the
    /// node's log.
    pub fn start() -> Result<Self> {
        Self::with_vhosts(PRIVATE_VHOSTS)
    }

    fn with_vhosts(vhosts: usize) -> Result<Self> {
        ensure!(
            Path::new(SERVER).exists(),
            "no RabbitMQ at {SERVER}: install it (Debian: apt-get install rabbitmq-server)"
        );
        let directory = Directory::new("outbox-rabbitmq")?;
        let mapper_port = free_port()?;
        // Start the Erlang port mapper (`epmd`) here. A port mapper started by RabbitMQ would outlive the
        // tests and be shared with unrelated Erlang nodes.
        let mut mapper = child_command("epmd");
        mapper.args(["-port", &mapper_port.to_string()]).env("ERL_EPMD_ADDRESS", "127.0.0.1");
        let mapper =
            spawn(redirect_output(mapper, &directory.path().join("out"))?).context("cannot start epmd")?;
        wait_for_port(mapper_port, STARTUP_TIMEOUT)?;
        Self::start_in(directory, mapper_port, Some(mapper), vhosts)
    }

    /// Starts another node and joins it to this node's cluster. Drop the new node before this one.
    ///
    /// # Errors
    /// Returns an error if the new node does not start or cannot join the cluster.
    pub fn start_second(&self) -> Result<Self> {
        let directory = Directory::new("outbox-rabbitmq")?;
        let cookie = |directory: &Directory| directory.path().join(".erlang.cookie");
        // `fs::copy` keeps the cookie file private, which matters because Erlang rejects a cookie that other
        // users can read.
        fs::copy(cookie(&self.directory), cookie(&directory))?;
        let node = Self::start_in(directory, self.mapper_port, None, self.vhosts)?;
        node.control(&["stop_app"])?;
        node.control(&["join_cluster", &name(self.port)])?;
        node.control(&["start_app"])?;
        node.wait_until_ready()?;
        Ok(node)
    }

    fn start_in(
        directory: Directory,
        mapper_port: u16,
        mapper: Option<Child>,
        vhosts: usize,
    ) -> Result<Self> {
        let (port, dist_port, tls_port) = (free_port()?, free_port()?, free_port()?);
        make_certificates(directory.path())?;
        write_files(directory.path(), port, tls_port, vhosts)?;
        let server = spawn(server(directory.path(), port, dist_port, mapper_port)?)?;
        let node = Self {
            directory,
            port,
            tls_port,
            dist_port,
            mapper_port,
            server: Mutex::new(server),
            mapper: mapper.map(Mutex::new),
            vhosts,
            next_vhost: AtomicUsize::new(0),
        };
        node.wait_until_ready()?;
        Ok(node)
    }

    fn wait_until_ready(&self) -> Result<()> {
        let log = || fs::read_to_string(self.directory.path().join("out")).unwrap_or_default();
        wait_for_port(self.port, STARTUP_TIMEOUT).with_context(log)
    }

    /// Sends SIGKILL and waits for the node to exit.
    ///
    /// # Errors
    /// Returns an error if killing or waiting for the process fails.
    pub fn kill(&self) -> Result<()> {
        kill(&mut self.server.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Restarts a killed node with the same port and data, and waits until it accepts connections.
    ///
    /// # Errors
    /// Returns an error if the node does not start. The error includes the node's log.
    pub fn restart(&self) -> Result<()> {
        let command = server(self.directory.path(), self.port, self.dist_port, self.mapper_port)?;
        *self.server.lock().unwrap_or_else(PoisonError::into_inner) = spawn(command)?;
        self.wait_until_ready()
    }

    /// Reserves a virtual host for the calling test.
    ///
    /// # Panics
    /// Panics if all virtual hosts are in use.
    #[must_use]
    pub fn vhost(&self) -> Vhost {
        let number = self.next_vhost.fetch_add(1, Ordering::Relaxed);
        assert!(
            number < self.vhosts,
            "all virtual hosts are in use: increase SHARED_VHOSTS or PRIVATE_VHOSTS"
        );
        Vhost { port: self.port, name: format!("v{number}") }
    }

    /// Returns the AMQP port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the TLS URL of `vhost` and the directory that contains `ca.crt`, `client.crt` and
    /// `client.key`.
    #[must_use]
    pub fn tls(&self, vhost: &Vhost) -> (String, &Path) {
        let url = format!("amqps://guest:guest@localhost:{}/{}", self.tls_port, vhost.name);
        (url, self.directory.path())
    }

    /// Runs `rabbitmqctl ARGUMENTS…` against this node.
    ///
    /// # Errors
    /// Returns an error if the command fails. The error includes the command's output.
    pub fn control(&self, arguments: &[&str]) -> Result<()> {
        let mut command = child_command(RABBITMQCTL);
        environment(&mut command, self.directory.path(), self.port, self.dist_port, self.mapper_port);
        let out = self.directory.path().join("control");
        command.args(arguments);
        let mut child = spawn(redirect_output(command, &out)?)?;
        let status = child.wait()?;
        ensure!(status.success(), "rabbitmqctl {arguments:?}: {}", fs::read_to_string(out)?);
        Ok(())
    }
}

impl Drop for RabbitMq {
    fn drop(&mut self) {
        for child in [Some(&self.server), self.mapper.as_ref()].into_iter().flatten() {
            // The process may already have exited.
            let _ = kill(&mut child.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }
}

/// A virtual host.
#[derive(Clone, Debug)]
pub struct Vhost {
    port: u16,
    name: String,
}

impl Vhost {
    /// Returns the URL for `guest`, the user with all permissions.
    #[must_use]
    pub fn url(&self) -> String {
        self.url_at("guest", self.port)
    }

    /// Returns the URL for connecting as `user` through `port`, which may belong to a proxy. The password
    /// equals the user name.
    #[must_use]
    pub fn url_at(&self, user: &str, port: u16) -> String {
        format!("amqp://{user}:{user}@127.0.0.1:{port}/{}", self.name)
    }
}

fn write_files(directory: &Path, port: u16, tls_port: u16, vhost_count: usize) -> Result<()> {
    let definitions = directory.join("definitions.json");
    fs::write(
        directory.join("rabbitmq.conf"),
        format!(
            "listeners.tcp.1 = 127.0.0.1:{port}\nload_definitions = {}\nmax_message_size = {MAX_MESSAGE_BYTES}\n\
             disk_free_limit.absolute = 10MB\n{}",
            definitions.display(),
            tls_settings(directory, tls_port)
        ),
    )?;
    fs::write(directory.join("enabled_plugins"), "[].\n")?;
    fs::write(directory.join("env"), "")?;
    let names = || (0..vhost_count).map(|number| format!("v{number}"));
    let vhosts: Vec<_> = names().map(|name| serde_json::json!({ "name": name })).collect();
    let permissions: Vec<_> = names()
        .flat_map(|vhost| {
            let all = |user, write| {
                serde_json::json!({ "user": user, "vhost": &vhost, "configure": ".*", "write": write, "read": ".*" })
            };
            [all("guest", ".*"), all("limited", "^open.*")]
        })
        .collect();
    let user = |name, tags| serde_json::json!({ "name": name, "password": name, "tags": tags });
    let content = serde_json::json!({
        "users": [user("guest", "administrator"), user("limited", "")],
        "vhosts": vhosts,
        "permissions": permissions,
    });
    Ok(fs::write(definitions, content.to_string())?)
}

fn tls_settings(directory: &Path, port: u16) -> String {
    let file = |name: &str| directory.join(name).display().to_string();
    format!(
        "listeners.ssl.1 = 127.0.0.1:{port}\nssl_options.cacertfile = {}\nssl_options.certfile = {}\n\
         ssl_options.keyfile = {}\nssl_options.verify = verify_peer\nssl_options.fail_if_no_peer_cert = true\n",
        file("ca.crt"),
        file("server.crt"),
        file("server.key")
    )
}

fn server(directory: &Path, port: u16, dist_port: u16, mapper_port: u16) -> Result<Command> {
    let mut command = child_command(SERVER);
    environment(&mut command, directory, port, dist_port, mapper_port);
    // This variable makes the start script `exec` the server instead of forking it, so signals reach the
    // server itself.
    command.env("RUNNING_UNDER_SYSTEMD", "true");
    redirect_output(command, &directory.join("out"))
}

fn name(port: u16) -> String {
    format!("outbox{port}@localhost")
}

fn environment(command: &mut Command, directory: &Path, port: u16, dist_port: u16, mapper_port: u16) {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("RABBITMQ_") {
            command.env_remove(name);
        }
    }
    let path = |name: &str| directory.join(name);
    let files: [(&str, PathBuf); 8] = [
        ("HOME", directory.to_owned()),
        ("RABBITMQ_PID_FILE", path("pid")),
        ("RABBITMQ_MNESIA_BASE", path("mnesia")),
        ("RABBITMQ_LOG_BASE", path("log")),
        ("RABBITMQ_CONFIG_FILE", path("rabbitmq.conf")),
        ("RABBITMQ_CONF_ENV_FILE", path("env")),
        ("RABBITMQ_ENABLED_PLUGINS_FILE", path("enabled_plugins")),
        ("RABBITMQ_GENERATED_CONFIG_DIR", path("generated")),
    ];
    command.envs(files);
    command.envs([
        ("RABBITMQ_NODENAME", name(port)),
        ("RABBITMQ_DIST_PORT", dist_port.to_string()),
        ("ERL_EPMD_PORT", mapper_port.to_string()),
        ("ERL_EPMD_ADDRESS", "127.0.0.1".to_owned()),
        // Make idle Erlang schedulers sleep instead of busy-waiting.
        ("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "+sbwt none +sbwtdcpu none +sbwtdio none".to_owned()),
    ]);
}

fn redirect_output(mut command: Command, out: &Path) -> Result<Command> {
    let file = fs::File::options().create(true).append(true).open(out)?;
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
    Ok(command)
}
