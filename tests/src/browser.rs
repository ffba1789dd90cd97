//! Runs a headless browser for the web console tests.

use std::process::{Child, Stdio};

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::brokers::free_port;
use crate::process::{STARTUP_TIMEOUT, child_command, spawn, wait_until};

/// A `chromedriver` process and a temporary browser profile. Both are cleaned up on drop.
pub struct Browser {
    /// The URL of the WebDriver server.
    pub driver: String,
    /// The command-line arguments to start Chromium with.
    pub arguments: Vec<String>,
    child: Child,
    _profile: TempDir,
}

impl Browser {
    /// Starts `chromedriver`.
    ///
    /// # Errors
    /// Returns an error if `chromedriver` does not start. On Debian, install the `chromium` and
    /// `chromium-driver` packages.
    pub fn start(width: u32, height: u32) -> Result<Self> {
        // The WebDriver client requires a crypto provider even though it does not use TLS here.
        outbox_sinks::install_crypto_provider();
        let profile = TempDir::new()?;
        let port = free_port()?;
        let mut command = child_command("chromedriver");
        command.arg(format!("--port={port}")).stdout(Stdio::null()).stderr(Stdio::null());
        let child = spawn(command).context("chromedriver: is the package chromium-driver installed?")?;
        let listens = || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
        wait_until("chromedriver to listen", STARTUP_TIMEOUT, listens)?;
        let flags = [
            "headless=new",
            "no-sandbox",
            "disable-gpu",
            "disable-dev-shm-usage",
            "no-first-run",
            "disable-quic",
            "disable-background-networking",
            "disable-component-update",
            "disable-sync",
            // Chromium exits when this pipe closes. With a port, it would outlive a killed driver.
            "remote-debugging-pipe",
        ];
        let mut arguments: Vec<String> = flags.iter().map(|flag| format!("--{flag}")).collect();
        arguments.push(format!("--window-size={width},{height}"));
        arguments.push(format!("--user-data-dir={}", profile.path().display()));
        Ok(Self { driver: format!("http://127.0.0.1:{port}"), arguments, child, _profile: profile })
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
