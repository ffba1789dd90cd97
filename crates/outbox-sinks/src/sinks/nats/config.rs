//! NATS sink options, including authentication, TLS and stream creation.

use std::iter;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_nats::{ConnectOptions, ServerAddr};
use nkeys::KeyPair;
use parking_lot::Mutex;
use rustls::{ClientConfig, RootCertStore};
use serde::Deserialize;

use super::JetStream;
use super::connection::{ConnectSettings, Servers};
use super::new_stream::NewStream;
use crate::interface::Sink;
use crate::shared::error::{OptionError, read_error};
use crate::shared::options::{self, decoded};
use crate::shared::secrets::reload::{ReloadableConfig, Reloading};
use crate::shared::secrets::secret::{self, Secret, SecretUrl};
use crate::shared::sending::pool::Pool;
use crate::shared::tls::files::{TlsFiles, TlsPem};
use crate::shared::tls::{crypto_provider, install_crypto_provider};

/// The default for `ack_timeout`.
const ACK_TIMEOUT: Duration = Duration::from_secs(5);

/// The advice shown when the server requires authentication and no credentials are configured.
const NO_CREDENTIALS_HINT: &str = "set one of: `username` (with `password`), `token`, `credentials_file`, or \
     a `cert_file` that the server maps to a user";

/// Options for the NATS sink.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// Comma-separated server URLs: `nats://host:port` or `tls://host:port`.
    ///
    /// Add `?tls_first=true` for servers with `handshake_first`, which expect the TLS handshake before they
    /// send their greeting.
    pub(crate) url: SecretUrl,
    /// The username for password authentication.
    pub(crate) username: Option<String>,
    /// The password for `username`.
    pub(crate) password: Option<Secret>,
    /// The token for token authentication.
    pub(crate) token: Option<Secret>,
    /// A `.creds` file with the user's JWT and seed, or a file with only a seed for NKey authentication.
    pub(crate) credentials_file: Option<PathBuf>,
    /// PEM file with the CA certificates used to verify the server. Defaults to the system CAs.
    pub(crate) ca_file: Option<PathBuf>,
    /// PEM file with the client certificate.
    pub(crate) cert_file: Option<PathBuf>,
    /// PEM file with the client's private key.
    pub(crate) key_file: Option<PathBuf>,
    /// The JetStream domain to use. Defaults to the domain of the connected server.
    pub(crate) domain: Option<String>,
    /// How long to wait for an acknowledgement before checking whether a stream captures the subject.
    #[serde(default = "ack_timeout", with = "outbox_store::duration")]
    pub(crate) ack_timeout: Duration,
    /// Whether to create `stream` when no stream captures a subject. If `false`, events for that subject wait
    /// until a matching stream exists.
    #[serde(default, deserialize_with = "options::lenient")]
    pub(crate) create: bool,
    /// The name of the stream to create.
    pub(crate) stream: Option<String>,
    /// Comma-separated subjects for the created stream. Wildcards are allowed.
    pub(crate) subjects: Option<String>,
    /// The replica count of the created stream.
    #[serde(default = "replicas", deserialize_with = "options::lenient")]
    pub(crate) replicas: usize,
    /// How long the created stream retains messages. Unlimited by default.
    #[serde(default, with = "outbox_store::duration::optional")]
    pub(crate) max_age: Option<Duration>,
}

fn ack_timeout() -> Duration {
    ACK_TIMEOUT
}

fn replicas() -> usize {
    1
}

impl ReloadableConfig for Config {
    fn secrets(&mut self) -> Vec<&mut Secret> {
        iter::once(self.url.as_secret()).chain(&mut self.password).chain(&mut self.token).collect()
    }

    fn files(&self) -> Vec<&Path> {
        self.credentials_file.iter().map(PathBuf::as_path).chain(self.tls_files().paths()).collect()
    }
}

impl Config {
    /// Builds the sink. It does not connect until it is first used.
    ///
    /// # Errors
    /// Returns a one-line message that identifies the sink and the invalid option.
    pub(crate) fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        install_crypto_provider();
        let settings = Reloading::new(name, self, Self::settings)?;
        let servers = Servers { settings, domain: self.domain.clone() };
        let create = self.new_stream(name)?;
        let (pool, ack_timeout) = (Pool::new(servers), self.ack_timeout);
        Ok(Arc::new(JetStream {
            pool,
            ack_timeout,
            create,
            no_ack: Mutex::default(),
            duplicates: Default::default(),
        }))
    }

    fn tls_files(&self) -> TlsFiles<'_> {
        TlsFiles::new(&self.ca_file, &self.cert_file, &self.key_file)
    }

    fn settings(&self, name: &str) -> Result<ConnectSettings, OptionError> {
        let addresses = self.addresses(name)?;
        let files = self.tls_files();
        let pem = files.read(name)?;
        files.require_tls(name, addresses.iter().any(ServerAddr::tls_required), "tls://")?;
        let (mut options, auth_hint) = self.login(name, &addresses)?;
        if addresses.iter().any(is_tls_first) {
            options = options.tls_first();
        }
        if files.any() {
            options = options.tls_client_config(tls(&pem).map_err(|error| {
                format!("sinks.{name}: `ca_file`, `cert_file` or `key_file` cannot be used: {error}")
            })?);
        }
        Ok(ConnectSettings { addresses, options, auth_hint })
    }

    fn addresses(&self, name: &str) -> Result<Vec<ServerAddr>, OptionError> {
        let invalid = || {
            format!(
                "sinks.{name}: `url` = \"{}\" is invalid; use nats://host:port or tls://host:port, and \
                 separate multiple servers with commas",
                self.url
            )
        };
        let parse =
            |url: &str| url.trim().parse::<ServerAddr>().ok().filter(|address| !address.is_websocket());
        let addresses: Option<Vec<_>> = self.url.expose().split(',').map(parse).collect();
        Ok(addresses.ok_or_else(invalid)?)
    }

    /// Returns the authentication options and the advice to show if authentication fails. Credentials in the
    /// URL are used only if no other credentials are configured.
    fn login(&self, name: &str, addresses: &[ServerAddr]) -> Result<(ConnectOptions, String), OptionError> {
        let options = ConnectOptions::new();
        let expose = |secret: &Secret| secret.expose().to_owned();
        let check = |what: &str| format!("check {what}");
        match (&self.username, &self.password, &self.token, &self.credentials_file) {
            (None, None, None, None) => {
                let Some(address) = addresses.iter().find(|address| address.has_user_pass()) else {
                    return Ok((options, NO_CREDENTIALS_HINT.to_owned()));
                };
                let user = decoded(address.username().unwrap_or_default());
                let options = match address.password() {
                    Some(password) => options.user_and_password(user, decoded(password)),
                    // Like the NATS tools, treat a username without a password as a token.
                    None => options.token(user),
                };
                Ok((options, check("the credentials in `url`")))
            }
            (Some(user), Some(password), None, None) => {
                let options = options.user_and_password(user.clone(), expose(password));
                Ok((options, check("`username` and `password`")))
            }
            (None, None, Some(token), None) => Ok((options.token(expose(token)), check("`token`"))),
            (None, None, None, Some(path)) => {
                let credentials = secret::read(path)
                    .map_err(|error| read_error(name, "`credentials_file` =", path, &error))?;
                if let Ok(pair) = KeyPair::from_seed(&credentials) {
                    let auth_hint =
                        format!("check that the server is configured with the nkey {}", pair.public_key());
                    return Ok((options.nkey(credentials), auth_hint));
                }
                let options = options.credentials(&credentials).map_err(|_| {
                    format!(
                        "sinks.{name}: `credentials_file` = \"{}\" is invalid; it must contain either a JWT \
                         and seed from `nsc generate creds`, or an nkey seed starting with SU",
                        path.display()
                    )
                })?;
                Ok((options, check("`credentials_file`: its user may be unknown, revoked or expired")))
            }
            _ => Err(format!(
                "sinks.{name}: authenticate with exactly one of: `username` and `password`, `token`, \
                 `credentials_file`"
            )
            .into()),
        }
    }

    fn new_stream(&self, name: &str) -> Result<Option<NewStream>, OptionError> {
        let (stream, subjects) = match (self.create, &self.stream, &self.subjects) {
            (true, Some(stream), Some(subjects)) => (stream, subjects),
            (true, ..) => {
                return Err(format!(
                    "sinks.{name}: `create = true` requires `stream` and `subjects`, for example `stream = \
                     \"ORDERS\"` and `subjects = \"orders.>\"`"
                )
                .into());
            }
            (false, None, None) => return Ok(None),
            (false, ..) => {
                return Err(format!("sinks.{name}: `stream` and `subjects` need `create = true`").into());
            }
        };
        if stream.is_empty() || stream.contains(|c: char| c.is_whitespace() || ".*>/\\".contains(c)) {
            return Err(format!(
                "sinks.{name}: `stream` = \"{stream}\" must not be empty or contain white space or any of . \
                 * > / \\"
            )
            .into());
        }
        if !(1..=5).contains(&self.replicas) {
            return Err(format!("sinks.{name}: `replicas` = {} must be from 1 to 5", self.replicas).into());
        }
        Ok(Some(NewStream {
            name: stream.clone(),
            subjects: subjects.split(',').map(|subject| subject.trim().to_owned()).collect(),
            replicas: self.replicas,
            max_age: self.max_age.unwrap_or_default(),
        }))
    }
}

fn is_tls_first(address: &ServerAddr) -> bool {
    let url = address.clone().into_inner();
    url.query_pairs().any(|(name, value)| name == "tls_first" && value != "false")
}

/// Builds a TLS configuration that trusts the CAs in `ca_file`. Without `ca_file`, the system CAs are used.
fn tls(pem: &TlsPem) -> Result<ClientConfig, rustls::Error> {
    let mut trusted = RootCertStore::empty();
    trusted.add_parsable_certificates(match &pem.ca {
        Some(_) => pem.authorities(),
        None => rustls_native_certs::load_native_certs().certs,
    });
    let config = ClientConfig::builder_with_provider(crypto_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(trusted);
    match pem.identity() {
        Some((certificate, key)) => config.with_client_auth_cert(certificate, key),
        None => Ok(config.with_no_client_auth()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use rustls::{ServerConfig, ServerConnection, StreamOwned};

    use super::*;
    use crate::shared::sending::pool::Connector;

    fn build(json: &str) -> Result<Arc<dyn Sink>, String> {
        serde_json::from_str::<Config>(json).map_err(|error| error.to_string())?.build("orders")
    }

    #[test]
    fn errors_name_the_invalid_option() {
        for (json, expected) in [
            (r#"{"url":"http://h"}"#, "tls://host:port"),
            (r#"{"url":"nats://u:hunter2@h:port"}"#, "u:***@"),
            (r#"{"url":"ws://h"}"#, "tls://host:port"),
            (r#"{"url":"nats://h","username":"u"}"#, "one of: `username` and `password`"),
            (r#"{"url":"nats://h","token":"hunter2","credentials_file":"/x"}"#, "one of:"),
            (r#"{"url":"nats://h","credentials_file":"/nowhere/x.creds"}"#, "/nowhere/x.creds"),
            (r#"{"url":"nats://h","ca_file":"/nowhere/ca.pem"}"#, "/nowhere/ca.pem"),
            (r#"{"url":"nats://h","credentials_file":"/dev/null"}"#, "`nsc generate creds`"),
            (r#"{"url":"nats://h","create":true,"stream":"S"}"#, "`subjects`"),
            (r#"{"url":"nats://h","stream":"S"}"#, "`create = true`"),
            (r#"{"url":"nats://h","create":"true","stream":"a.b","subjects":"a.>"}"#, "white space"),
            (r#"{"url":"nats://h","create":true,"stream":"S","subjects":"a","replicas":"9"}"#, "from 1 to 5"),
            (r#"{"url":"nats://h","passwrd":"x"}"#, "`password`"),
        ] {
            let error = build(json).err().expect(json);
            assert!(error.contains(expected) && !error.contains("hunter2"), "{json}: {error}");
        }
    }

    #[test]
    fn building_the_sink_does_not_connect() {
        for json in [
            r#"{"url":"nats://nowhere.invalid:1"}"#,
            r#"{"url":"tls://a.invalid, tls://b.invalid:4223","token":"t","domain":"hub"}"#,
            r#"{"url":"nats://u:p@nowhere.invalid","create":true,"stream":"S","subjects":"a.>, b","max_age":"1day"}"#,
        ] {
            assert_eq!(build(json).expect(json).kind(), "nats");
        }
    }

    /// Starts a fake `handshake_first` server that accepts one client, and returns its port.
    fn tls_first(certificate: CertificateDer<'static>, key: PrivateKeyDer<'static>) -> u16 {
        crate::shared::tls::install_crypto_provider();
        let config = ServerConfig::builder_with_provider(crypto_provider().into());
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = config.with_single_cert(vec![certificate], key).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            let session = ServerConnection::new(Arc::new(config)).unwrap();
            let mut stream = StreamOwned::new(session, listener.accept().unwrap().0);
            stream.write_all(b"INFO {\"max_payload\":1000,\"headers\":true}\r\n").unwrap();
            let mut received = Vec::new();
            while !received.ends_with(b"PING\r\n") {
                let mut byte = [0];
                stream.read_exact(&mut byte).unwrap();
                received.extend(byte);
            }
            stream.write_all(b"PONG\r\n").unwrap();
            // Keep the connection open until the client disconnects.
            let _ = stream.read_to_end(&mut received);
        });
        port
    }

    #[tokio::test]
    async fn connects_with_a_tls_first_handshake() {
        let generated = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let key = PrivateKeyDer::try_from(generated.signing_key.serialize_der()).unwrap();
        let port = tls_first(generated.cert.der().clone(), key);
        let ca = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&ca, generated.cert.pem()).unwrap();
        let json = format!(r#"{{"url":"tls://localhost:{port}?tls_first=true","ca_file":{:?}}}"#, ca.path());
        let config: Config = serde_json::from_str(&json).unwrap();
        let settings = Reloading::new("orders", &config, Config::settings).unwrap();
        let connected = Servers { settings, domain: None }.connect().await;
        assert!(connected.is_ok(), "{:?}", connected.err());
    }
}
