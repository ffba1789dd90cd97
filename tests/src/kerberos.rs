//! Runs a temporary Kerberos key distribution centre (KDC) and creates keytabs for its principals.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::brokers::{Directory, free_port, kill, wait_for_port};
use crate::process::{STARTUP_TIMEOUT, child_command, spawn};

const REALM: &str = "OUTBOX.TEST";

/// The exit code of `setpriv` when the program does not exist.
const NOT_FOUND_EXIT_CODE: i32 = 127;

/// A Kerberos realm that is isolated from the machine's own Kerberos configuration.
#[derive(Debug)]
pub struct Realm {
    server: Child,
    // Declared last, so that the server stops before its data is removed.
    directory: Directory,
}

impl Realm {
    /// Starts the KDC. Returns `None` if MIT Kerberos is not installed.
    ///
    /// # Errors
    /// Returns an error if the realm's database cannot be created or the KDC does not start.
    pub fn start() -> Result<Option<Self>> {
        if program("krb5kdc").arg("-h").output()?.status.code() == Some(NOT_FOUND_EXIT_CODE) {
            return Ok(None);
        }
        let (directory, port) = (Directory::new("outbox-kerberos")?, free_port()?);
        let home = directory.path().display();
        fs::write(
            directory.path().join("krb5.conf"),
            format!(
                "[libdefaults]\ndefault_realm = {REALM}\ndns_lookup_kdc = false\ndns_lookup_realm = false\n\
                 dns_canonicalize_hostname = false\nrdns = false\nudp_preference_limit = 1\n\
                 [realms]\n{REALM} = {{\nkdc = 127.0.0.1:{port}\n}}\n"
            ),
        )?;
        fs::write(
            directory.path().join("kdc.conf"),
            format!(
                "[kdcdefaults]\nkdc_listen = 127.0.0.1:{port}\nkdc_tcp_listen = 127.0.0.1:{port}\n\
                 [realms]\n{REALM} = {{\ndatabase_name = {home}/principals\nkey_stash_file = {home}/stash\n}}\n\
                 [logging]\nkdc = FILE:{home}/log\n"
            ),
        )?;
        let mut create = program("kdb5_util");
        create.args(["create", "-s", "-r", REALM, "-P", "master"]);
        run(with_realm_config(create, &directory))?;
        let mut server = with_realm_config(program("krb5kdc"), &directory);
        server.arg("-n").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let server = spawn(server).context("cannot start krb5kdc")?;
        let realm = Self { server, directory };
        wait_for_port(port, STARTUP_TIMEOUT)?;
        Ok(Some(realm))
    }

    /// Returns the path to use for `KRB5_CONFIG` or Java's `java.security.krb5.conf`.
    #[must_use]
    pub fn config(&self) -> PathBuf {
        self.directory.path().join("krb5.conf")
    }

    /// Generates new keys for `principal` and writes them to a keytab. The principal's older keytabs stop
    /// working. Creates the principal if it does not exist.
    ///
    /// # Errors
    /// Returns an error if `kadmin.local` fails. The error includes its output.
    pub fn keytab(&self, principal: &str, file: &str) -> Result<PathBuf> {
        let path = self.directory.path().join(file);
        let kadmin = |query: &str| {
            let mut command = program("kadmin.local");
            command.args(["-r", REALM, "-q", query]);
            run(with_realm_config(command, &self.directory))
        };
        // If the principal already exists, `addprinc` only prints a message.
        kadmin(&format!("addprinc -randkey {principal}"))?;
        kadmin(&format!("ktadd -k {} {principal}", path.display()))?;
        ensure!(path.exists(), "kadmin.local did not create a keytab for {principal}");
        Ok(path)
    }
}

impl Drop for Realm {
    fn drop(&mut self) {
        // Cleanup is best effort.
        let _ = kill(&mut self.server);
    }
}

/// Returns a command for a Kerberos server tool. Adds the `sbin` directories to `PATH`, because they are
/// usually only on root's `PATH`.
fn program(name: &str) -> Command {
    let mut command = child_command(name);
    let path = std::env::var("PATH").unwrap_or_default();
    command.env("PATH", format!("{path}:/usr/sbin:/sbin"));
    command
}

fn with_realm_config(mut command: Command, directory: &Directory) -> Command {
    command.env("KRB5_CONFIG", directory.path().join("krb5.conf"));
    command.env("KRB5_KDC_PROFILE", directory.path().join("kdc.conf"));
    command
}

fn run(mut command: Command) -> Result<()> {
    let output = command.stdin(Stdio::null()).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {stderr}");
    Ok(())
}
