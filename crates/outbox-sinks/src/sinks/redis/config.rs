//! Redis sink options and their validation.

use std::iter;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ::redis::{Client, ClientTlsConfig, ConnectionAddr, ConnectionInfo, IntoConnectionInfo, TlsCertificates};
use parking_lot::Mutex;
use serde::Deserialize;

use super::Streams;
use super::confirmation::Durability;
use super::connection::{Requirement, Server};
use super::message::Trim;
use crate::interface::Sink;
use crate::shared::error::OptionError;
use crate::shared::options;
use crate::shared::secrets::reload::{ReloadableConfig, Reloading};
use crate::shared::secrets::secret::{Secret, SecretUrl};
use crate::shared::sending::pool::Pool;
use crate::shared::tls::files::TlsFiles;
use crate::shared::tls::install_crypto_provider;

/// The default for `wait_timeout`. With `appendfsync everysec`, the flush alone can take more than a second.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Options for the Redis sink.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// The server URL: `redis://host:port/db`, `rediss://host:port/db` for TLS, or `unix:///path?db=0`.
    pub(crate) url: SecretUrl,
    /// The ACL username. Overrides the username in the URL. If neither is set, Redis uses `default`.
    pub(crate) username: Option<String>,
    /// Overrides the password in the URL.
    pub(crate) password: Option<Secret>,
    /// PEM file with the CA certificates used to verify the server. Defaults to the system CAs.
    pub(crate) ca_file: Option<PathBuf>,
    /// PEM file with the client certificate.
    pub(crate) cert_file: Option<PathBuf>,
    /// PEM file with the client's private key.
    pub(crate) key_file: Option<PathBuf>,
    /// Whether `XADD` creates missing streams. If `false`, events for a missing stream wait until it is
    /// created.
    #[serde(default, deserialize_with = "options::lenient")]
    pub(crate) create: bool,
    /// Trims the stream to approximately this many entries on each `XADD`. By default, streams are not
    /// trimmed.
    #[serde(default, deserialize_with = "options::lenient_option")]
    pub(crate) max_length: Option<u64>,
    /// Whether to trim streams to exactly `max_length` entries. This is slower than approximate trimming.
    #[serde(default, deserialize_with = "options::lenient")]
    pub(crate) max_length_exact: bool,
    /// The number of replicas that must acknowledge a batch before it counts as delivered. By default, all
    /// online replicas must.
    #[serde(default, deserialize_with = "options::lenient_option")]
    pub(crate) wait_replicas: Option<u32>,
    /// Whether a batch must be flushed to the append-only file before it counts as delivered. The flush must
    /// happen on the master and on as many replicas as `wait_replicas` specifies. Requires Redis 7.2 or
    /// newer.
    #[serde(default, deserialize_with = "options::lenient")]
    pub(crate) wait_aof: bool,
    /// Timeout for the confirmations that `wait_replicas` and `wait_aof` require.
    #[serde(default = "wait_timeout", with = "outbox_store::duration")]
    pub(crate) wait_timeout: Duration,
}

fn wait_timeout() -> Duration {
    WAIT_TIMEOUT
}

impl ReloadableConfig for Config {
    fn secrets(&mut self) -> Vec<&mut Secret> {
        iter::once(self.url.as_secret()).chain(&mut self.password).collect()
    }

    fn files(&self) -> Vec<&Path> {
        self.tls_files().paths()
    }
}

impl Config {
    /// Builds the sink. It does not connect until it is first used.
    ///
    /// # Errors
    /// Returns a one-line message that identifies the sink and the invalid option.
    pub(crate) fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        let invalid = |problem: &str| Err(format!("sinks.{name}: {problem}"));
        match (self.max_length, self.max_length_exact) {
            (Some(0), _) => {
                return invalid(
                    "`max_length` = 0 would delete every entry; remove the option to keep everything",
                );
            }
            (None, true) => {
                return invalid("`max_length_exact` needs `max_length`, the number of entries to keep");
            }
            _ => {}
        }
        if self.wait_timeout < Duration::from_millis(1) {
            return invalid("`wait_timeout` must be at least 1ms");
        }
        let client = Reloading::new(name, self, Self::client)?;
        Ok(Arc::new(Streams {
            pool: Pool::new(Server { client, requirements: self.requirements() }),
            trim: self.max_length.map(|length| Trim { length, exact: self.max_length_exact }),
            create: self.create,
            durability: Durability {
                wait_replicas: self.wait_replicas,
                wait_aof: self.wait_aof,
                timeout: self.wait_timeout,
                known: Mutex::default(),
            },
        }))
    }

    fn tls_files(&self) -> TlsFiles<'_> {
        TlsFiles::new(&self.ca_file, &self.cert_file, &self.key_file)
    }

    fn client(&self, name: &str) -> Result<Client, OptionError> {
        let invalid_url = |error: ::redis::RedisError| {
            format!(
                "sinks.{name}: `url` = \"{}\" is invalid: {error}; use redis://host:port/db, \
                 rediss://host:port/db or unix:///path?db=0",
                self.url
            )
        };
        let info = self.url.expose().into_connection_info().map_err(invalid_url)?;
        let info = self.log_in(name, info)?;
        let files = self.tls_files();
        let ConnectionAddr::TcpTls { insecure, .. } = info.addr() else {
            files.require_tls(name, false, "rediss://")?;
            return Ok(Client::open(info).map_err(invalid_url)?);
        };
        if *insecure {
            return Err(format!(
                "sinks.{name}: `url` ends in #insecure, which is not supported; set `ca_file` to the \
                 server's CA certificate"
            )
            .into());
        }
        install_crypto_provider();
        let pem = files.read(name)?;
        let client_tls =
            pem.client.map(|(client_cert, client_key)| ClientTlsConfig { client_cert, client_key });
        let client = Client::build_with_tls(info, TlsCertificates { client_tls, root_cert: pem.ca });
        Ok(client.map_err(|error| format!("sinks.{name}: `ca_file`, `cert_file` or `key_file`: {error}"))?)
    }

    fn log_in(&self, name: &str, info: ConnectionInfo) -> Result<ConnectionInfo, OptionError> {
        let tcp = info.tcp_settings().clone().set_nodelay(true);
        let mut login = info.redis_settings().clone();
        if let Some(username) = &self.username {
            login = login.set_username(username);
        }
        if let Some(password) = &self.password {
            login = login.set_password(password.expose());
        }
        if login.username().is_some() && login.password().is_none() {
            return Err(format!("sinks.{name}: a username requires `password` or `password_file`").into());
        }
        Ok(info.set_tcp_settings(tcp).set_redis_settings(login))
    }

    fn requirements(&self) -> Vec<Requirement> {
        let mut requirements = Vec::new();
        if !self.create {
            requirements.push(Requirement {
                version: (6, 2),
                feature: "NOMKSTREAM, which stops XADD from creating missing streams",
                workaround: "`create = true`",
            });
        }
        if self.wait_aof {
            requirements.push(Requirement {
                version: (7, 2),
                feature: "WAITAOF",
                workaround: "`wait_aof = false`",
            });
        }
        requirements
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(json: &str) -> Result<Arc<dyn Sink>, String> {
        serde_json::from_str::<Config>(json).map_err(|error| error.to_string())?.build("orders")
    }

    #[test]
    fn errors_name_the_invalid_option() {
        for (json, expected) in [
            (r#"{"url":"http://h"}"#, "rediss://host:port/db"),
            (r#"{"url":"redis://u:hunter2@h:port"}"#, "u:***@"),
            (r#"{"url":"redis://h","max_length":0}"#, "keep everything"),
            (r#"{"url":"redis://h","max_length_exact":"true"}"#, "needs `max_length`"),
            (r#"{"url":"redis://h","wait_timeout":"0s"}"#, "`wait_timeout`"),
            (r#"{"url":"redis://h","username":"u"}"#, "`password`"),
            (r#"{"url":"redis://h","ca_file":"/x"}"#, "rediss://"),
            (r#"{"url":"rediss://h/#insecure"}"#, "`ca_file`"),
            (r#"{"url":"rediss://h","ca_file":"/nowhere/ca.pem"}"#, "/nowhere/ca.pem"),
            (r#"{"url":"redis://h","maxlen":5}"#, "`max_length`"),
        ] {
            let error = build(json).err().expect(json);
            assert!(error.contains(expected) && !error.contains("hunter2"), "{json}: {error}");
        }
    }

    #[test]
    fn building_the_sink_does_not_connect() {
        for json in [
            r#"{"url":"redis://nowhere.invalid:1/3","password":"p","create":true}"#,
            r#"{"url":"rediss://u:p@nowhere.invalid"}"#,
            r#"{"url":"unix:///run/redis.sock?db=2","max_length":"1000","wait_replicas":"1","wait_aof":true}"#,
        ] {
            assert_eq!(build(json).expect(json).kind(), "redis");
        }
    }
}
