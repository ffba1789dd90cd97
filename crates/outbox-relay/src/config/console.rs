//! Parses and validates the `[console]` table, which configures the web console.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The default listen address of `outbox console`.
pub(crate) const DEFAULT_LISTEN: &str = "127.0.0.1:9465";

/// The `[console]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ConsoleConfig {
    /// The address at which `outbox run` serves the console, or `"off"`.
    pub(crate) listen: String,
    /// Whether users can change events. If false, the console is read-only.
    pub(crate) actions: bool,
    /// Whether the console shows event payloads.
    pub(crate) payloads: bool,
    /// The file that contains the sign-in token. It is required if other machines can reach the console.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_file: Option<PathBuf>,
    /// The host names under which a reverse proxy serves the console.
    pub(crate) hosts: Vec<String>,
}

impl Default for ConsoleConfig {
    fn default() -> Self {
        Self { listen: "off".to_owned(), actions: false, payloads: true, token_file: None, hosts: Vec::new() }
    }
}

/// The validated console settings.
#[derive(Clone, Debug)]
pub(crate) struct ConsoleSettings {
    pub(crate) listen: String,
    pub(crate) actions: bool,
    pub(crate) payloads: bool,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) hosts: Vec<String>,
}

impl ConsoleConfig {
    /// Returns the console settings for `outbox run`, or `None` if the console is disabled.
    ///
    /// # Errors
    /// Returns an error if other machines could reach the console and no token file is set.
    pub(crate) fn settings(&self) -> Result<Option<ConsoleSettings>, String> {
        if self.listen == "off" {
            return Ok(None);
        }
        self.settings_at(&self.listen).map(Some)
    }

    /// Like [`Self::settings`], but uses the given listen address.
    pub(crate) fn settings_at(&self, listen: &str) -> Result<ConsoleSettings, String> {
        if self.token_file.is_none() && !(is_loopback(listen) && self.hosts.is_empty()) {
            let setting = match self.hosts.is_empty() {
                true => format!("console.listen = {listen:?}"),
                false => "console.hosts".to_owned(),
            };
            return Err(format!(
                "{setting} exposes the console to other machines: set console.token_file to a file with a \
                 secret token, or listen on {DEFAULT_LISTEN} without console.hosts"
            ));
        }
        Ok(ConsoleSettings {
            listen: listen.to_owned(),
            actions: self.actions,
            payloads: self.payloads,
            token_file: self.token_file.clone(),
            hosts: self.hosts.clone(),
        })
    }
}

/// Returns whether a listen address accepts connections only from this machine.
pub(super) fn is_loopback(listen: &str) -> bool {
    match listen.parse::<SocketAddr>() {
        Ok(address) => address.ip().is_loopback(),
        Err(_) => listen.rsplit_once(':').is_some_and(|(host, _)| is_loopback_host(host)),
    }
}

/// Returns whether `host` is `localhost` or a loopback IP address.
pub(crate) fn is_loopback_host(host: &str) -> bool {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_non_loopback_address_requires_a_token() {
        let mut config = ConsoleConfig::default();
        assert!(config.settings().unwrap().is_none());
        for own in ["127.0.0.1:1", "[::1]:1", "localhost:1"] {
            assert!(config.settings_at(own).is_ok(), "{own}");
        }
        for open in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "example.com:1"] {
            assert!(config.settings_at(open).unwrap_err().contains("console.token_file"), "{open}");
        }
        config.token_file = Some("/run/token".into());
        assert!(config.settings_at("0.0.0.0:1").is_ok());
    }
}
