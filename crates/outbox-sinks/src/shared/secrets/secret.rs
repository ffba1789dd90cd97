//! Types and functions that keep secrets out of logs and other output.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use encoding_rs::UTF_8;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The placeholder that is printed instead of a secret.
pub const HIDDEN: &str = "***";

/// A shorter secret is not replaced in free text, where it would match ordinary words and numbers.
#[doc(hidden)]
pub const MIN_SECRET_BYTES: usize = 6;

/// The URL schemes that allow a token in place of the user name.
const TOKEN_SCHEMES: [&str; 2] = ["nats", "tls"];

/// The query parameters to redact in addition to those that match [`is_secret_key`].
const SECRET_PARAMETERS: [&str; 5] = ["api_key", "apikey", "key", "sig", "signature"];

/// The maximum size of a secret file.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// A password, key or token, optionally with the file it came from. `Debug` and `Serialize` print `***`.
///
/// Deserializes from a string, or from a table with the keys `text` and `file`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    text: String,
    file: Option<PathBuf>,
}

impl Secret {
    /// Wraps a secret.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), file: None }
    }

    /// Records the file that the secret came from, so that it can be reloaded.
    #[must_use]
    pub fn kept_in(self, file: impl Into<PathBuf>) -> Self {
        Self { file: Some(file.into()), ..self }
    }

    /// Returns the file that the secret came from, if any.
    #[must_use]
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Returns the secret in plain text. Never log the result.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.text
    }

    /// Reloads the secret from its file, if it has one.
    ///
    /// # Errors
    /// Returns an error and keeps the old value if the file is unreadable or has become empty. An empty file
    /// is rejected because another process may be in the middle of rewriting it.
    pub fn read_again(&mut self) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let text = read(file)?;
        if text.is_empty() && !self.text.is_empty() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file is empty"));
        }
        self.text = text;
        Ok(())
    }
}

/// Reads a secret from a file and trims the surrounding whitespace.
///
/// # Errors
/// Returns an error if the file is unreadable, is larger than 1 MiB or does not contain valid text.
pub fn read(file: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(file)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "the file is larger than 1.0 MiB"));
    }
    // `decode` switches to UTF-16 if the file starts with a UTF-16 byte order mark.
    match UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.trim().to_owned()),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the file is not valid UTF-8")),
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct FileSecret {
            text: String,
            file: PathBuf,
        }

        struct SecretVisitor;

        impl<'de> Visitor<'de> for SecretVisitor {
            type Value = Secret;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Secret, E> {
                Ok(Secret::new(text))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Secret, A::Error> {
                let FileSecret { text, file } = FileSecret::deserialize(MapAccessDeserializer::new(map))?;
                Ok(Secret::new(text).kept_in(file))
            }
        }

        deserializer.deserialize_any(SecretVisitor)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(HIDDEN)
    }
}

/// A URL that may contain a password. `Debug`, `Display` and `Serialize` replace the password, and the path and query of an
/// HTTP URL, with `***`.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct SecretUrl(Secret);

impl SecretUrl {
    /// Wraps a URL.
    #[must_use]
    pub fn new(url: impl Into<String>) -> Self {
        Self(Secret::new(url))
    }

    /// Records the file that the URL came from, so that it can be reloaded.
    #[must_use]
    pub fn kept_in(self, file: impl Into<PathBuf>) -> Self {
        Self(self.0.kept_in(file))
    }

    /// Returns the file that the URL came from, if any.
    #[must_use]
    pub fn file(&self) -> Option<&Path> {
        self.0.file()
    }

    /// Returns the URL including its password. Never log the result.
    #[must_use]
    pub fn expose(&self) -> &str {
        self.0.expose()
    }

    /// Returns the underlying [`Secret`], which contains the whole URL.
    pub fn as_secret(&mut self) -> &mut Secret {
        &mut self.0
    }
}

impl fmt::Display for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&redact("url", self.expose()))
    }
}

impl fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&redact("url", self.expose()), f)
    }
}

impl Serialize for SecretUrl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&redact("url", self.expose()))
    }
}

/// Returns whether the entire value of the configuration key `key` is a secret.
#[must_use]
pub fn is_secret_key(key: &str) -> bool {
    !key.ends_with("_file") && ["password", "secret", "token"].iter().any(|word| key.contains(word))
}

/// Returns a configuration value with its secrets redacted.
#[must_use]
pub fn redact(key: &str, value: &str) -> String {
    match key {
        _ if is_secret_key(key) => HIDDEN.to_owned(),
        "url" => redact_http_path(&redact_url(value)),
        _ => redact_url(value),
    }
}

/// Redacts the path and the query of an HTTP URL, either of which can be the secret of a webhook. A URL whose scheme is
/// missing may be one too.
fn redact_http_path(url: &str) -> String {
    let (is_http, rest) = match url.split_once("://") {
        Some((scheme, rest)) => (scheme.starts_with(['h', 'H']), rest),
        None => (!url.starts_with("sqlite:"), url),
    };
    match rest.split_once(['/', '?']) {
        Some((server, path)) if is_http && !server.is_empty() && !path.is_empty() => {
            format!("{}{server}/{HIDDEN}", &url[..url.len() - rest.len()])
        }
        _ => url.to_owned(),
    }
}

/// Redacts the passwords and tokens in a URL. Text that is not a URL is replaced with `***` if it appears to
/// contain credentials.
///
/// The credentials are assumed to end at the last `@`. This covers passwords with an unescaped `/`, `?` or
/// `@`. A URL with such a password is invalid, but still needs redacting because an error message may quote
/// it.
#[must_use]
pub fn redact_url(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else {
        return if contains_credentials(text) { HIDDEN.to_owned() } else { text.to_owned() };
    };
    let rest = match rest.rsplit_once('@') {
        // Hide everything before the last `@`. NATS allows a token in place of the user name, and a server
        // list can contain several credentials.
        Some((user, host))
            if TOKEN_SCHEMES.contains(&scheme) && (!user.contains(':') || user.contains('@')) =>
        {
            format!("{HIDDEN}@{}", redact_query(host))
        }
        Some((user, host)) if user.contains(':') => {
            let name = user.split(':').next().unwrap_or_default();
            format!("{name}:{HIDDEN}@{}", redact_query(host))
        }
        _ => redact_query(rest),
    };
    format!("{scheme}://{rest}")
}

/// Returns whether text that is not a URL appears to contain credentials.
///
/// Examples are `user:password@host`, `postgres:/user:password@host` and `host=h password=p`.
fn contains_credentials(text: &str) -> bool {
    let names_user = text.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'));
    (names_user && !text.starts_with("sqlite:")) || text.to_ascii_lowercase().contains("password=")
}

fn redact_query(rest: &str) -> String {
    let Some((path, query)) = rest.split_once('?') else {
        return rest.to_owned();
    };
    let is_secret = |key: &str| is_secret_key(key) || SECRET_PARAMETERS.contains(&key);
    let shown = query.split('&').map(|pair| match pair.split_once('=') {
        Some((key, _)) if is_secret(&key.to_ascii_lowercase()) => format!("{key}={HIDDEN}"),
        _ => pair.to_owned(),
    });
    format!("{path}?{}", shown.collect::<Vec<_>>().join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_of_an_http_url_is_hidden() {
        assert_eq!(redact("url", "https://hooks.example/T0/hunter2?v=1"), "https://hooks.example/***");
        assert_eq!(redact("url", "hooks.example/T0/hunter2"), "hooks.example/***");
        assert_eq!(redact("url", "https:/hooks.example/hunter2"), "https:/***");
        for url in ["https://hooks.example/", "redis://cache/3", "sqlite:data/outbox.db", "/data/outbox.db"] {
            assert_eq!(redact("url", url), url);
        }
    }

    #[test]
    fn passwords_are_hidden_wherever_a_url_may_carry_them() {
        for (url, shown) in [
            ("postgres://u:hunter2@h:5432/db", "postgres://u:***@h:5432/db"),
            ("postgres://u:hun/ter@2@h/db", "postgres://u:***@h/db"),
            ("postgres://u:hun?ter2@h/db", "postgres://u:***@h/db"),
            (
                "postgres:///db?host=/run&user=x&password=hunter2",
                "postgres:///db?host=/run&user=x&password=***",
            ),
            ("https://h/hook?room=7&key=hunter2&sig=x", "https://h/hook?room=7&key=***&sig=***"),
            ("postgres://u@h/db?sslmode=disable", "postgres://u@h/db?sslmode=disable"),
            ("sqlite:///home/a@b/outbox.db", "sqlite:///home/a@b/outbox.db"),
            ("nats://hunter2@n1:4222", "nats://***@n1:4222"),
            ("tls://hunter2@a,tls://hunter2@b", "tls://***@b"),
            ("nats://u:hunter2@h", "nats://u:***@h"),
            ("sqlite://outbox.db", "sqlite://outbox.db"),
            ("plain", "plain"),
            ("orders@example", "orders@example"),
            ("sqlite:/home/a@b/outbox.db", "sqlite:/home/a@b/outbox.db"),
            ("u:hunter2@h/db", HIDDEN),
            ("postgres:/u:hunter2@h/db", HIDDEN),
            ("host=h user=u Password=hunter2", HIDDEN),
        ] {
            assert_eq!(redact_url(url), shown);
        }
    }

    #[test]
    fn formatting_and_serializing_redact_secrets() {
        let url = SecretUrl::new("postgres://u:hunter2@h/db");
        assert!(!format!("{url:?} {url} {}", serde_json::to_string(&url).unwrap()).contains("hunter2"));
        let secret = Secret::new("hunter2");
        assert!(!format!("{secret:?} {}", serde_json::to_string(&secret).unwrap()).contains("hunter2"));
    }

    #[test]
    fn a_secret_is_reloaded_from_its_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let json = format!(r#"{{"text":"first","file":{:?}}}"#, file.path());
        let mut secret: Secret = serde_json::from_str(&json).unwrap();
        assert_eq!(secret.expose(), "first");
        std::fs::write(&file, b"\xFF\xFEn\0e\0w\0\n\0").unwrap();
        secret.read_again().unwrap();
        assert_eq!(secret.expose(), "new", "UTF-16, as written by PowerShell, is decoded");
        for invalid in [&b" \n"[..], b"\xFC", &[b'x'; (1 << 20) + 1]] {
            std::fs::write(&file, invalid).unwrap();
            assert!(secret.read_again().is_err());
            assert_eq!(secret.expose(), "new");
        }
        let mut plain: Secret = serde_json::from_str(r#""hunter2""#).unwrap();
        plain.read_again().unwrap();
        assert_eq!(plain, Secret::new("hunter2"));
    }

    #[test]
    fn secret_values_are_redacted_but_file_paths_are_not() {
        assert_eq!(redact("sasl_password", "hunter2"), HIDDEN);
        assert_eq!(redact("password_file", "/run/secrets/p"), "/run/secrets/p");
    }
}
