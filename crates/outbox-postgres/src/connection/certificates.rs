//! Validates the certificate files in a connection URL.

use std::path::Path;

use outbox_store::Refused;
use sqlx::ConnectOptions;
use sqlx::postgres::PgSslMode;

use super::options::PostgresOptions;

impl PostgresOptions {
    /// Checks the certificate and key files given in the URL. A connection attempt would also fail on a bad
    /// file, but its error would not name the file.
    ///
    /// # Errors
    /// Returns an error if a file is unreadable, encrypted or not in PEM format. The error names the URL
    /// parameter, the file and the problem.
    pub fn check_certificates(&self) -> Result<(), Refused> {
        let is_used = |parameter: &str| match self.connect.get_ssl_mode() {
            PgSslMode::Disable | PgSslMode::Allow | PgSslMode::Prefer => false,
            PgSslMode::Require => parameter != "sslrootcert",
            _ => true,
        };
        // sqlx exposes these settings only through the URL. In that URL, paths start with "file: ", which
        // distinguishes them from inline certificates.
        let url = self.url_safe_options().to_url_lossy();
        for (parameter, value) in url.query_pairs() {
            if let Some(file) = value.strip_prefix("file: ").filter(|_| is_used(&parameter)) {
                check(&parameter, Path::new(file))
                    .map_err(|error| Refused(format!("{parameter}={file} in the URL {error}")))?;
            }
        }
        Ok(())
    }
}

fn check(parameter: &str, file: &Path) -> Result<(), Refused> {
    let pem = std::fs::read(file)
        .map_err(|error| Refused(format!("cannot be read: {error}; check path and permissions")))?;
    let has = |text: &str| pem.windows(text.len()).any(|window| window == text.as_bytes());
    let problem = match parameter {
        "sslkey" if has("ENCRYPTED") => {
            "is encrypted: save the key without a passphrase (openssl pkey -in FILE -out FILE)"
        }
        "sslkey" if !has("PRIVATE KEY-----") => "contains no private key in PEM format",
        "sslcert" | "sslrootcert" if !has("-----BEGIN CERTIFICATE-----") => {
            "contains no certificate in PEM format"
        }
        _ => return Ok(()),
    };
    Err(Refused(problem.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_errors_name_the_file_and_url_parameter() {
        let directory = std::env::temp_dir().join(format!("outbox-certificates-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let file = |name: &str, text: &str| {
            let path = directory.join(name);
            std::fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let good = file("ca.crt", "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n");
        let empty = file("empty.crt", "");
        let encrypted = file("locked.key", "-----BEGIN ENCRYPTED PRIVATE KEY-----\n");
        for (parameter, file, problem) in [
            ("sslrootcert", good.as_str(), None),
            ("sslrootcert", "/no/such.crt", Some("cannot be read")),
            ("sslrootcert", empty.as_str(), Some("no certificate")),
            ("sslkey", encrypted.as_str(), Some("without a passphrase")),
        ] {
            let url = format!("postgres://a%2Fb@db/shop?hostaddr=::1&sslmode=verify-full&{parameter}={file}");
            let checked = PostgresOptions::from_url(&url).unwrap().check_certificates();
            match problem {
                None => assert!(checked.is_ok(), "{checked:?}"),
                Some(problem) => {
                    let text = checked.unwrap_err().to_string();
                    assert!(text.contains(problem) && text.contains(parameter), "{text}");
                }
            }
        }
        std::fs::remove_dir_all(directory).unwrap();
    }
}
