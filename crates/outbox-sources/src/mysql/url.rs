//! Parses a source's URL. sqlx's own parser ignores the parameters that it does not know, including those that demand TLS.

use std::collections::BTreeMap;

use outbox_store::percent_decoded;
use sqlx::ConnectOptions;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};
use url::Url;

use crate::connections::SourceUrl;
use crate::names::Pattern;

const FORM: &str = "mysql://USER:PASSWORD@HOST:PORT/DATABASE";
const ESCAPING_HINT: &str =
    "percent-encode characters such as # / ? @ and % in the password, for example # as %23";
const DEFAULT_PORT: u16 = 3306;

/// The parameters that are used, in the spelling of [`normalized`].
const PARAMETERS: [&str; 5] = ["socket", "sslmode", "sslca", "sslcert", "sslkey"];

/// A parameter of another driver may demand security if its name contains one of these.
const SECURITY_WORDS: [&str; 4] = ["ssl", "tls", "cert", "encrypt"];

/// From the least to the most secure. There is no `verify_ca`, because sqlx adds `ssl-ca` to the system's certificate
/// authorities, so that only the host name identifies a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SslMode {
    Disabled,
    Preferred,
    Required,
    VerifyIdentity,
}

/// It does not implement `Debug`, so that the password cannot be logged.
pub(super) struct MySqlUrl {
    user: String,
    password: Option<String>,
    host: String,
    port: u16,
    database: String,
    pub(super) pattern: Option<Pattern>,
    ssl_mode: SslMode,
    parameters: BTreeMap<String, String>,
    pub(super) warnings: Vec<String>,
}

impl SourceUrl for MySqlUrl {
    fn parse_again(&self, text: &str) -> Result<Self, String> {
        Self::parse(text)
    }

    fn is_pattern(&self) -> bool {
        self.pattern.is_some()
    }
}

impl MySqlUrl {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        // A URL with a socket needs no host.
        let url = Url::parse(text).or_else(|_| Url::parse(&text.replacen("@/", "@localhost/", 1)));
        let url =
            url.map_err(|error| format!("the URL is invalid ({error}): write {FORM}, and {ESCAPING_HINT}"))?;
        let decode = |part| {
            percent_decoded(part).ok_or_else(|| format!("the URL has an invalid escape: {ESCAPING_HINT}"))
        };
        let path = url.path().trim_matches('/');
        // These are signs that a character in the password has ended the host early.
        if url.fragment().is_some()
            || path.contains(['/', '@'])
            || url.query().is_some_and(|query| query.contains('@'))
        {
            return Err(format!("the URL is invalid: write {FORM}, and {ESCAPING_HINT}"));
        }
        if path.is_empty() {
            return Err(format!("the URL must name one database or a pattern: write {FORM}"));
        }
        let database = decode(path)?;
        let (parameters, warnings) = parameters(&url)?;
        let ssl_mode = ssl_mode(&parameters)?;
        Ok(Self {
            user: match url.username() {
                "" => whoami::username().map_err(|_| format!("the URL names no user: write {FORM}"))?,
                user => decode(user)?,
            },
            password: url.password().map(decode).transpose()?,
            host: url.host_str().unwrap_or("localhost").to_owned(),
            port: url.port().unwrap_or(DEFAULT_PORT),
            pattern: Pattern::parse(&database)?,
            database,
            ssl_mode,
            parameters,
            warnings,
        })
    }

    /// Reads the certificates, and returns the driver's options.
    pub(super) fn options(&self) -> Result<MySqlConnectOptions, String> {
        let mut options = MySqlConnectOptions::new()
            .host(&self.host)
            .port(self.port)
            .username(&self.user)
            .ssl_mode(match self.ssl_mode {
                SslMode::Disabled => MySqlSslMode::Disabled,
                SslMode::Preferred => MySqlSslMode::Preferred,
                SslMode::Required => MySqlSslMode::Required,
                SslMode::VerifyIdentity => MySqlSslMode::VerifyIdentity,
            })
            .found_rows(true)
            // Proxies reject the statement that these options would send.
            .pipes_as_concat(false)
            .no_engine_substitution(false)
            .timezone(None)
            .set_names(false)
            .disable_statement_logging();
        if self.pattern.is_none() {
            options = options.database(&self.database);
        }
        if let Some(password) = &self.password {
            options = options.password(password);
        }
        for (name, value) in &self.parameters {
            options = match name.as_str() {
                "socket" => options.socket(value),
                "sslca" => options.ssl_ca_from_pem(read_pem("ssl-ca", value, "CERTIFICATE")?),
                "sslcert" => options.ssl_client_cert_from_pem(read_pem("ssl-cert", value, "CERTIFICATE")?),
                "sslkey" => options.ssl_client_key_from_pem(read_pem("ssl-key", value, "PRIVATE KEY")?),
                _ => options,
            };
        }
        Ok(options)
    }
}

fn normalized(name: &str) -> String {
    name.to_lowercase().replace(['-', '_'], "")
}

/// Returns the parameters that are used, and a warning for each of the others.
fn parameters(url: &Url) -> Result<(BTreeMap<String, String>, Vec<String>), String> {
    let (mut used, mut warnings) = (BTreeMap::new(), Vec::new());
    for (spelling, value) in url.query_pairs() {
        let name = normalized(&spelling);
        // With another separator, a parameter would be taken for a part of the previous value.
        let value_has_parameter = value.contains('=') && value.contains(['?', ';']);
        if value_has_parameter {
            return Err(format!(
                "the value of {spelling:?} contains another parameter: separate parameters with &"
            ));
        } else if PARAMETERS.contains(&name.as_str()) {
            if value.is_empty() || used.insert(name, value.into_owned()).is_some() {
                return Err(format!("the parameter {spelling:?} is empty or repeated: give it one value"));
            }
        } else if SECURITY_WORDS.iter().any(|word| name.contains(word)) {
            return Err(format!(
                "the parameter {spelling:?} is not supported, and ignoring it could weaken the connection: use ssl-mode, ssl-ca, \
                 ssl-cert and ssl-key, as in ssl-mode=verify_identity"
            ));
        } else if (name.as_str(), &*value) != ("charset", "utf8mb4") {
            warnings.push(format!(
                "the parameter {spelling:?} is ignored: only socket, ssl-mode, ssl-ca, ssl-cert and ssl-key are used"
            ));
        }
    }
    Ok((used, warnings))
}

/// Returns the mode that the URL names, or a more secure one if its certificates would otherwise be ignored.
fn ssl_mode(parameters: &BTreeMap<String, String>) -> Result<SslMode, String> {
    let named = match parameters.get("sslmode").map(|mode| normalized(mode)).as_deref() {
        Some("disabled") => SslMode::Disabled,
        Some("preferred") | None => SslMode::Preferred,
        Some("required") => SslMode::Required,
        Some("verifyca" | "verifyidentity") => SslMode::VerifyIdentity,
        Some(_) => {
            return Err(
                "ssl-mode must be disabled, preferred, required, verify_ca or verify_identity".to_owned()
            );
        }
    };
    let implied = match ["sslca", "sslcert", "sslkey"].map(|name| parameters.contains_key(name)) {
        [_, has_certificate, has_key] if has_certificate != has_key => {
            return Err("ssl-cert and ssl-key belong together: set both or neither".to_owned());
        }
        [true, ..] => SslMode::VerifyIdentity,
        [false, true, _] => SslMode::Required,
        [false, false, _] => return Ok(named),
    };
    if named == SslMode::Disabled {
        return Err("ssl-mode is disabled, but the URL names a certificate: remove one of them".to_owned());
    }
    Ok(named.max(implied))
}

/// The driver's own error would not name the file.
fn read_pem(parameter: &str, file: &str, label: &str) -> Result<Vec<u8>, String> {
    let pem = std::fs::read(file)
        .map_err(|error| format!("{parameter}={file} cannot be read: {error}; check path and permissions"))?;
    let text = String::from_utf8_lossy(&pem);
    if !text.contains(&format!("{label}-----")) || text.contains("ENCRYPTED") {
        return Err(format!(
            "{parameter}={file} must contain an unencrypted {} in PEM format",
            label.to_lowercase()
        ));
    }
    Ok(pem)
}

#[cfg(test)]
#[path = "url_tests.rs"]
mod tests;
