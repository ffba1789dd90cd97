//! Parses and validates the `[console]` table, which configures the web console.

use std::net::SocketAddr;
use std::path::PathBuf;

use axum::http::HeaderName;
use outbox_console::{AccessToken, ConsoleSettings, parse_base_path};
use serde::{Deserialize, Serialize};

use crate::text::expand_home;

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
    /// The file that contains the sign-in token. Only `outbox console` on a loopback address works without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_file: Option<PathBuf>,
    /// The host names under which a reverse proxy serves the console.
    pub(crate) hosts: Vec<String>,
    /// The path under which a reverse proxy serves the console, such as `/outbox`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base_path: Option<String>,
    /// The request header in which an authenticating proxy sends the user's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user_header: Option<String>,
}

impl Default for ConsoleConfig {
    fn default() -> Self {
        Self {
            listen: "off".to_owned(),
            actions: false,
            payloads: true,
            token_file: None,
            hosts: Vec::new(),
            base_path: None,
            user_header: None,
        }
    }
}

impl ConsoleConfig {
    /// Returns the console settings for `outbox run`, or `None` if the console is disabled.
    ///
    /// # Errors
    /// Returns an error if no token file is set, or if a setting is invalid.
    pub(crate) fn settings(&self) -> Result<Option<ConsoleSettings>, String> {
        if self.listen == "off" {
            return Ok(None);
        }
        if self.token_file.is_none() {
            // A relay cannot print a token, because its output goes to shared logs.
            return Err(token_required(&format!("console.listen = {:?} needs a token", self.listen)));
        }
        self.settings_at(&self.listen).map(Some)
    }

    /// Returns the settings for `outbox console`, which generates a token if only this machine can reach it.
    pub(crate) fn settings_at(&self, listen: &str) -> Result<ConsoleSettings, String> {
        if self.token_file.is_none() && !(is_loopback(listen) && self.hosts.is_empty()) {
            let setting = match self.hosts.is_empty() {
                true => format!("console.listen = {listen:?}"),
                false => "console.hosts".to_owned(),
            };
            return Err(token_required(&format!("{setting} exposes the console to other machines")));
        }
        let base_path = self.base_path.as_deref().map(|path| {
            parse_base_path(path).ok_or_else(|| {
                format!(
                    "console.base_path = {path:?} is not a valid path: start it with a slash and use only \
                     letters, digits and -._~ between slashes, as in \"/outbox\""
                )
            })
        });
        let user_header = self.user_header.as_deref().map(|name| {
            HeaderName::try_from(name).map_err(|_| {
                format!(
                    "console.user_header = {name:?} is not a valid header name: use a name such as \
                     \"X-Forwarded-User\""
                )
            })
        });
        Ok(ConsoleSettings {
            listen: listen.to_owned(),
            actions: self.actions,
            payloads: self.payloads,
            token: self.token_file.as_ref().map(expand_home).map(AccessToken::File).unwrap_or_default(),
            hosts: self.hosts.clone(),
            base_path: base_path.transpose()?.filter(|path| !path.is_empty()).map(str::to_owned),
            user_header: user_header.transpose()?,
        })
    }
}

fn token_required(cause: &str) -> String {
    format!(
        "{cause}: run `(umask 077; openssl rand -hex 32 > console-token)`, and set console.token_file to that file"
    )
}

/// Returns whether a listen address accepts connections only from this machine.
fn is_loopback(listen: &str) -> bool {
    match listen.parse::<SocketAddr>() {
        Ok(address) => address.ip().is_loopback(),
        Err(_) => listen.rsplit_once(':').is_some_and(|(host, _)| host.eq_ignore_ascii_case("localhost")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_or_a_non_loopback_address_requires_a_token_file() {
        let mut config = ConsoleConfig::default();
        assert!(config.settings().unwrap().is_none());
        for own in ["127.0.0.1:1", "[::1]:1", "localhost:1"] {
            assert!(config.settings_at(own).is_ok(), "{own}");
        }
        for open in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "example.com:1"] {
            assert!(
                config.settings_at(open).is_err_and(|error| error.contains("console.token_file")),
                "{open}"
            );
        }
        config.listen = DEFAULT_LISTEN.to_owned();
        assert!(config.settings().is_err_and(|error| error.contains("openssl rand")));
        config.token_file = Some("/run/token".into());
        assert!(config.settings_at("0.0.0.0:1").is_ok());
    }
}
