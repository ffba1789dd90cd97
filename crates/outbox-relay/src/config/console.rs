//! `[console]`

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Where `outbox console` listens when nothing else is said.
pub(crate) const DEFAULT_LISTEN: &str = "127.0.0.1:9465";

/// `[console]` as it is written.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ConsoleConfig {
    /// Address of the page in `outbox run`, or `"off"`.
    pub(crate) listen: String,
    /// The page has buttons that change events; without, it only shows.
    pub(crate) actions: bool,
    /// The page shows what events carry.
    pub(crate) payloads: bool,
    /// A file with the token that people need to see the page. Any address but the machine's own needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_file: Option<PathBuf>,
    /// Names under which a proxy serves the page.
    pub(crate) hosts: Vec<String>,
}

impl Default for ConsoleConfig {
    fn default() -> Self {
        Self { listen: "off".to_owned(), actions: false, payloads: true, token_file: None, hosts: Vec::new() }
    }
}

/// A console that can be served.
#[derive(Clone, Debug)]
pub(crate) struct ConsoleSettings {
    pub(crate) listen: String,
    pub(crate) actions: bool,
    pub(crate) payloads: bool,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) hosts: Vec<String>,
}

impl ConsoleConfig {
    /// What is to be served in `outbox run`; `None` when it is off.
    ///
    /// # Errors
    /// Why it cannot be.
    pub(crate) fn settings(&self) -> Result<Option<ConsoleSettings>, String> {
        if self.listen == "off" {
            return Ok(None);
        }
        self.at(&self.listen).map(Some)
    }

    /// The same at an address that was asked for.
    pub(crate) fn at(&self, listen: &str) -> Result<ConsoleSettings, String> {
        if self.token_file.is_none() && !(is_own(listen) && self.hosts.is_empty()) {
            let others = match self.hosts.is_empty() {
                true => format!("console.listen = {listen:?}"),
                false => "what console.hosts names".to_owned(),
            };
            return Err(format!(
                "{others} can be reached by others: set console.token_file to a file with a token that only \
                 operators know, or listen at {DEFAULT_LISTEN}"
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

/// Whether only this machine can connect to an address.
fn is_own(listen: &str) -> bool {
    match listen.parse::<SocketAddr>() {
        Ok(address) => address.ip().is_loopback(),
        Err(_) => listen.rsplit_once(':').is_some_and(|(host, _)| is_own_name(host)),
    }
}

/// Whether a name or an address in it is this machine's, for this machine.
pub(crate) fn is_own_name(host: &str) -> bool {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_need_a_token() {
        let mut config = ConsoleConfig::default();
        assert!(config.settings().unwrap().is_none());
        for own in ["127.0.0.1:1", "[::1]:1", "localhost:1"] {
            assert!(config.at(own).is_ok(), "{own}");
        }
        for open in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "example.com:1"] {
            assert!(config.at(open).unwrap_err().contains("console.token_file"), "{open}");
        }
        config.token_file = Some("/run/token".into());
        assert!(config.at("0.0.0.0:1").is_ok());
    }
}
