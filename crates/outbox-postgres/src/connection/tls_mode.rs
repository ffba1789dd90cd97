//! Computes one TLS mode from the parameters of a URL and from libpq's variables, in the spellings of common drivers.
//!
//! The strictest demand wins. A demand that sqlx cannot meet is raised to one that implies it, or else refused.

use outbox_store::Refused;
use sqlx::postgres::{PgConnectOptions, PgSslMode};

/// The variables that libpq reads, each with the name of its parameter in the spelling of [`normalized`].
const VARIABLES: [(&str, &str); 10] = [
    ("PGSSLMODE", "sslmode"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGSSLNEGOTIATION", "sslnegotiation"),
    ("PGSSLCRL", "sslcrl"),
    ("PGSSLCRLDIR", "sslcrldir"),
    ("PGREQUIRESSL", "requiressl"),
    ("PGCHANNELBINDING", "channelbinding"),
    ("PGGSSENCMODE", "gssencmode"),
    ("PGREQUIREAUTH", "requireauth"),
    ("PGREQUIREPEER", "requirepeer"),
];

/// From the least to the most secure. There is no `verify-ca`, because sqlx adds `sslrootcert` to the system's
/// certificate authorities, so that only the host name identifies a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mode {
    Disable,
    Prefer,
    Require,
    VerifyFull,
}

#[derive(Default)]
pub(super) struct TlsDemands {
    mode: Option<Mode>,
    has_root_file: bool,
}

/// Returns one name for all drivers' spellings of a parameter, in lower case and without separators.
pub(super) fn normalized(name: &str) -> String {
    match name.to_ascii_lowercase().replace(['-', '_'], "").as_str() {
        "sslca" => "sslrootcert",
        "tls" | "usessl" | "encrypt" => "ssl",
        name => name,
    }
    .to_owned()
}

impl TlsDemands {
    pub(super) fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Result<Self, Refused> {
        let mut demands = Self::default();
        for (name, parameter) in VARIABLES {
            let value = variable(name).unwrap_or_default();
            demands
                .add(parameter, &value)
                .map_err(|problem| Refused(format!("the variable {name} {problem}")))?;
        }
        Ok(demands)
    }

    /// Records a parameter, and returns whether it concerns the connection's security. The error follows its name.
    pub(super) fn add(&mut self, name: &str, value: &str) -> Result<bool, &'static str> {
        let demand = match (name, value.to_ascii_lowercase().as_str()) {
            (_, "") => return Ok(name == "ssl" || VARIABLES.iter().any(|(_, parameter)| *parameter == name)),
            ("sslmode" | "ssl", "disable") | ("ssl", "false" | "0") => Mode::Disable,
            ("sslmode" | "ssl", "allow" | "prefer") => Mode::Prefer,
            ("sslmode" | "ssl", "require" | "no-verify")
            | ("ssl" | "requiressl", "true" | "1")
            | ("sslnegotiation", "direct") => Mode::Require,
            ("sslmode" | "ssl", "verify-ca" | "verify-full")
            | ("sslrootcert", "system")
            | ("sslaccept", "strict")
            | ("channelbinding", "require") => Mode::VerifyFull,
            ("sslrootcert", _) => {
                self.has_root_file = true;
                return Ok(true);
            }
            ("requiressl", "false" | "0")
            | ("sslnegotiation", "postgres")
            | ("sslaccept", "accept_invalid_certs")
            | ("channelbinding" | "gssencmode", "disable" | "allow" | "prefer") => return Ok(true),
            ("gssencmode", "require") | ("requireauth" | "requirepeer" | "sslcrl" | "sslcrldir", _) => {
                return Err(
                    "is not supported, and ignoring it would weaken the connection: remove it, and verify the server \
                     with sslmode=verify-full or through a proxy",
                );
            }
            ("sslmode" | "ssl", _) => return Err("is invalid: use disable, prefer, require or verify-full"),
            ("requiressl" | "sslnegotiation" | "sslaccept" | "channelbinding" | "gssencmode", _) => {
                return Err("has an unknown value: remove it, and set sslmode instead");
            }
            (_, "require" | "verify-ca" | "verify-full") if name.contains("ssl") => {
                return Err("is not supported: remove it, and set sslmode instead");
            }
            _ => return Ok(false),
        };
        self.mode = self.mode.max(Some(demand));
        Ok(true)
    }

    pub(super) fn apply(self, mut options: PgConnectOptions) -> PgConnectOptions {
        if !self.has_root_file {
            // sqlx would take `PGSSLROOTCERT=system` for the name of a file.
            options = options.ssl_root_cert_from_pem(Vec::new());
        }
        options.ssl_mode(match self.mode.unwrap_or(Mode::Prefer) {
            Mode::Disable => PgSslMode::Disable,
            Mode::Prefer => PgSslMode::Prefer,
            // libpq verifies the certificate in this mode if it has a root certificate.
            Mode::Require if !self.has_root_file => PgSslMode::Require,
            Mode::Require | Mode::VerifyFull => PgSslMode::VerifyFull,
        })
    }
}
