//! Runs temporary Kafka clusters in KRaft mode. Each node acts as both a broker and a controller.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, ensure};

use super::{Directory, free_port, kill, wait_for_port};
use crate::kerberos::Realm;
use crate::process::{STARTUP_TIMEOUT, child_command, spawn, wait_until};

/// An arbitrary cluster ID. Kafka requires 16 bytes, encoded as base64.
const CLUSTER_ID: &str = "b3V0Ym94LXRlc3RzLTAwMQ";

/// The message that a node logs when it is ready to serve requests.
const READY_MESSAGE: &str = "Kafka Server started";

/// Enables OAUTHBEARER on the listener `TOKEN`.
const TOKEN_PROPERTIES: &str = "listener.name.token.sasl.enabled.mechanisms=OAUTHBEARER\n\
    listener.name.token.oauthbearer.sasl.jaas.config=\
    org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
    unsecuredLoginStringClaim_sub=\"broker\";\n";

/// A temporary Kafka cluster. Dropping it kills its nodes.
#[derive(Debug)]
pub struct Kafka {
    nodes: Vec<Node>,
    extra_listeners: Vec<Listener>,
    // Declared last, so that the nodes stop before their data is removed.
    _directory: Directory,
}

#[derive(Debug)]
struct Node {
    id: usize,
    port: u16,
    directory: PathBuf,
    /// Extra JVM arguments.
    java: Vec<String>,
    child: Mutex<Option<Child>>,
}

/// An additional listener for a single-node cluster.
#[derive(Debug)]
struct Listener {
    name: &'static str,
    protocol: &'static str,
    /// The host name advertised to clients.
    host: &'static str,
    port: u16,
    /// Extra lines that this listener needs in `server.properties`.
    properties: String,
}

/// Returns the directory of Kafka's JAR files from `OUTBOX_TEST_KAFKA_LIBS`, which `scripts/test --full` sets.
fn libs() -> Result<PathBuf> {
    let libs = std::env::var_os("OUTBOX_TEST_KAFKA_LIBS").map(PathBuf::from).context(
        "set OUTBOX_TEST_KAFKA_LIBS to the directory of Kafka's JAR files. To download them, run: \
         mvn -f tests/kafka/pom.xml dependency:copy-dependencies -DoutputDirectory=DIR",
    )?;
    ensure!(libs.is_dir(), "OUTBOX_TEST_KAFKA_LIBS is not a directory: {}", libs.display());
    Ok(libs)
}

fn java(heap_mib: u32) -> Result<Command> {
    let mut command = child_command("java");
    command.arg(format!("-Xmx{heap_mib}m")).args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
    // Skip bytecode verification, so that the JVM starts faster.
    command.args(["-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"]);
    // Log4j logs only errors by default, but the readiness check needs an INFO message.
    command.arg("-Dorg.apache.logging.log4j.level=INFO");
    command.arg("-cp").arg(libs()?.join("*"));
    command.stdin(Stdio::null());
    Ok(command)
}

impl Kafka {
    /// Starts a cluster of `nodes` nodes. In a three-node cluster, topics have three replicas, two of which
    /// must be in sync.
    ///
    /// # Errors
    /// Returns an error if Java or the JAR files are missing, or a node does not start.
    pub fn start(nodes: usize) -> Result<Self> {
        Self::launch(nodes, Vec::new(), &[], &[])
    }

    /// Starts one node with two additional listeners. One uses TLS, with the certificates that
    /// `make_certificates` wrote to the directory `files`. The other requires an unsigned OAUTHBEARER token.
    ///
    /// # Errors
    /// Returns an error if Java or the JAR files are missing, or the node does not start.
    pub fn start_with_tls(files: &Path) -> Result<Self> {
        let file = |name: &str| files.join(name).display().to_string();
        let tls = format!(
            "ssl.keystore.type=PEM\nssl.keystore.location={}\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
             ssl.client.auth=required\n",
            file("server.pem"),
            file("clients.pem")
        );
        let extra_listeners = vec![
            Listener { name: "SSL", protocol: "SSL", host: "localhost", port: free_port()?, properties: tls },
            Listener {
                name: "TOKEN",
                protocol: "SASL_PLAINTEXT",
                host: "127.0.0.1",
                port: free_port()?,
                properties: TOKEN_PROPERTIES.to_owned(),
            },
        ];
        Self::launch(1, extra_listeners, &[], &[])
    }

    /// Starts one node with an additional listener that requires TLS and a token that `TokenValidator.java`
    /// accepts. A session ends with its token, or after three seconds. `files` is the directory that
    /// `make_certificates` wrote to.
    ///
    /// # Errors
    /// Returns an error if the validator does not compile without warnings, or the node does not start.
    pub fn start_with_tokens(files: &Path) -> Result<Self> {
        let class_path = format!("{}/*:{}", libs()?.display(), files.display());
        let mut javac = child_command("javac");
        javac.args([
            "-J-XX:TieredStopAtLevel=1",
            "-Xlint:all,-path",
            "-Werror",
            "-proc:none",
            "-cp",
            &class_path,
        ]);
        javac.arg("-d").arg(files).args(
            ["NameAuthorizer", "TokenValidator"]
                .map(|class| format!("{}/kafka/{class}.java", env!("CARGO_MANIFEST_DIR"))),
        );
        let output = javac.output().context("cannot start javac: install Java 25")?;
        ensure!(output.status.success(), "javac: {}", String::from_utf8_lossy(&output.stderr));
        let properties = format!(
            "{TOKEN_PROPERTIES}ssl.keystore.type=PEM\nssl.keystore.location={}\n\
             listener.name.token.oauthbearer.sasl.server.callback.handler.class=TokenValidator\n\
             authorizer.class.name=NameAuthorizer\n\
             connections.max.reauth.ms=3000\n",
            files.join("server.pem").display()
        );
        let listener = Listener {
            name: "TOKEN",
            protocol: "SASL_SSL",
            host: "localhost",
            port: free_port()?,
            properties,
        };
        Self::launch(1, vec![listener], &["-cp".to_owned(), class_path], &[])
    }

    /// Starts one node with an additional listener for Kerberos (GSSAPI) authentication.
    ///
    /// # Errors
    /// Returns an error if the keytab cannot be created or the node does not start.
    pub fn start_with_kerberos(realm: &Realm) -> Result<Self> {
        let principal = "kafka/localhost";
        let keytab = realm.keytab(principal, "broker.keytab")?;
        let properties = format!(
            "sasl.kerberos.service.name=kafka\n\
             listener.name.kerberos.sasl.enabled.mechanisms=GSSAPI\n\
             listener.name.kerberos.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required \
             useKeyTab=true storeKey=true keyTab=\"{}\" principal=\"{principal}\";\n",
            keytab.display()
        );
        let listener = Listener {
            name: "KERBEROS",
            protocol: "SASL_PLAINTEXT",
            host: "localhost",
            port: free_port()?,
            properties,
        };
        Self::launch(
            1,
            vec![listener],
            &[format!("-Djava.security.krb5.conf={}", realm.config().display())],
            &[],
        )
    }

    /// Starts one node with an additional listener that requires TLS and SCRAM-SHA-512. It uses the server certificate
    /// that `make_certificates` wrote to the directory `files`.
    ///
    /// # Errors
    /// Returns an error if Java or the JAR files are missing, or the node does not start.
    pub fn start_with_scram(files: &Path, user: &str, password: &str) -> Result<Self> {
        let properties = format!(
            "ssl.keystore.type=PEM\nssl.keystore.location={}\n\
             listener.name.scram.sasl.enabled.mechanisms=SCRAM-SHA-512\n\
             listener.name.scram.scram-sha-512.sasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required;\n",
            files.join("server.pem").display()
        );
        let listener = Listener {
            name: "SCRAM",
            protocol: "SASL_SSL",
            host: "localhost",
            port: free_port()?,
            properties,
        };
        let credentials = format!("SCRAM-SHA-512=[name={user},password={password}]");
        Self::launch(1, vec![listener], &[], &["--add-scram", &credentials])
    }

    /// `java` and `format` are extra arguments for the JVM and for formatting the storage.
    fn launch(
        nodes: usize,
        extra_listeners: Vec<Listener>,
        java: &[String],
        format: &[&str],
    ) -> Result<Self> {
        let directory = Directory::new("outbox-kafka")?;
        let ports: Vec<(u16, u16)> =
            (0..nodes).map(|_| Ok((free_port()?, free_port()?))).collect::<Result<_>>()?;
        let mut cluster = Vec::with_capacity(nodes);
        for id in 1..=nodes {
            let home = directory.path().join(format!("node{id}"));
            fs::create_dir(&home)?;
            fs::write(home.join("server.properties"), properties(id, &ports, &home, &extra_listeners))?;
            let (port, java) = (ports[id - 1].0, java.to_vec());
            cluster.push(Node { id, port, directory: home, java, child: Mutex::new(None) });
        }
        for node in &cluster {
            node.format(format)?;
        }
        for node in &cluster {
            node.spawn()?;
        }
        for node in &cluster {
            node.wait_until_ready()?;
        }
        Ok(Self { nodes: cluster, extra_listeners, _directory: directory })
    }

    /// Returns the `host:port` of every node, separated by commas.
    #[must_use]
    pub fn brokers(&self) -> String {
        self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.port)).collect::<Vec<_>>().join(",")
    }

    /// Returns the `host:port` of the TLS listener. The listener's certificate is valid for that host name.
    #[must_use]
    pub fn tls_broker(&self) -> Option<String> {
        self.listener_address("SSL")
    }

    /// Returns the `host:port` of the OAUTHBEARER listener.
    #[must_use]
    pub fn token_broker(&self) -> Option<String> {
        self.listener_address("TOKEN")
    }

    /// Returns the `host:port` of the SCRAM listener.
    #[must_use]
    pub fn scram_broker(&self) -> Option<String> {
        self.listener_address("SCRAM")
    }

    /// Returns the `host:port` of the Kerberos listener.
    #[must_use]
    pub fn kerberos_broker(&self) -> Option<String> {
        self.listener_address("KERBEROS")
    }

    fn listener_address(&self, name: &str) -> Option<String> {
        let listener = self.extra_listeners.iter().find(|listener| listener.name == name);
        listener.map(|Listener { host, port, .. }| format!("{host}:{port}"))
    }

    /// Returns the output of the node at this index.
    #[must_use]
    pub fn log(&self, node: usize) -> String {
        fs::read_to_string(self.nodes[node].log()).unwrap_or_default()
    }

    /// Returns the number of nodes.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Sends SIGKILL to the node at this index and waits for it to exit.
    ///
    /// # Errors
    /// Returns an error if killing or waiting for the process fails.
    pub fn kill(&self, node: usize) -> Result<()> {
        match self.nodes[node].child().take() {
            Some(mut child) => kill(&mut child),
            None => Ok(()),
        }
    }

    /// Restarts a killed node with the same data and port, and waits until it is ready.
    ///
    /// # Errors
    /// Returns an error if the node does not start.
    pub fn restart(&self, node: usize) -> Result<()> {
        self.nodes[node].spawn()?;
        self.nodes[node].wait_until_ready()
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        for node in &self.nodes {
            if let Some(mut child) = node.child().take() {
                // Cleanup is best effort.
                let _ = kill(&mut child);
            }
        }
    }
}

impl Node {
    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    fn format(&self, arguments: &[&str]) -> Result<()> {
        let mut command = java(128)?;
        command.args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"]);
        command.arg(self.directory.join("server.properties")).args(arguments);
        let output = command.output().context("cannot start java: install default-jre-headless")?;
        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(
            output.status.success(),
            "cannot format Kafka storage: {text}{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }

    fn spawn(&self) -> Result<()> {
        let log = File::create(self.log())?;
        let mut command = java(384)?;
        command.args(&self.java).arg("kafka.Kafka").arg(self.directory.join("server.properties"));
        command.stdout(log.try_clone()?).stderr(log);
        *self.child() = Some(spawn(command)?);
        Ok(())
    }

    fn wait_until_ready(&self) -> Result<()> {
        let is_ready = || fs::read_to_string(self.log()).is_ok_and(|log| log.contains(READY_MESSAGE));
        let started = wait_until(&format!("Kafka node {}", self.id), STARTUP_TIMEOUT, is_ready);
        started.with_context(|| fs::read_to_string(self.log()).unwrap_or_default())?;
        wait_for_port(self.port, STARTUP_TIMEOUT)
    }
}

fn properties(id: usize, ports: &[(u16, u16)], home: &Path, extra_listeners: &[Listener]) -> String {
    let (port, controller) = ports[id - 1];
    let nodes = ports.len();
    let voters: Vec<String> = ports
        .iter()
        .enumerate()
        .map(|(index, (_, port))| format!("{}@127.0.0.1:{port}", index + 1))
        .collect();
    let in_sync = if nodes > 2 { 2 } else { 1 };
    let join_extra = |write: fn(&Listener) -> String| extra_listeners.iter().map(write).collect::<String>();
    let listeners = join_extra(|listener| format!(",{}://127.0.0.1:{}", listener.name, listener.port));
    let advertised =
        join_extra(|listener| format!(",{}://{}:{}", listener.name, listener.host, listener.port));
    let protocols = join_extra(|listener| format!(",{}:{}", listener.name, listener.protocol));
    let lines = [
        "process.roles=broker,controller".to_owned(),
        format!("node.id={id}"),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}{listeners}"),
        format!("advertised.listeners=PLAINTEXT://127.0.0.1:{port}{advertised}"),
        format!("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT{protocols}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("log.dirs={}", home.join("data").display()),
        format!("offsets.topic.replication.factor={nodes}"),
        format!("transaction.state.log.replication.factor={nodes}"),
        format!("transaction.state.log.min.isr={in_sync}"),
        format!("default.replication.factor={nodes}"),
        format!("min.insync.replicas={in_sync}"),
        "group.initial.rebalance.delay.ms=0".to_owned(),
        "auto.create.topics.enable=false".to_owned(),
        "num.partitions=4".to_owned(),
        // By default, each node allocates 128 MiB for log compaction at startup.
        "log.cleaner.dedupe.buffer.size=2097152".to_owned(),
        // Detect a killed node quickly, so that its partitions fail over during a short test.
        "broker.session.timeout.ms=3000".to_owned(),
        "broker.heartbeat.interval.ms=500".to_owned(),
    ];
    lines.join("\n") + "\n" + &join_extra(|listener| listener.properties.clone())
}
