//! Reads the certificates and the key that a sink's options name.

use std::path::{Path, PathBuf};

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::pem;
use crate::shared::error::{OptionError, read_error};

/// The configured paths of a sink's PEM files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TlsFiles<'a> {
    /// The certificate authorities (CAs) to verify the server with, if it does not use a public CA.
    pub(crate) ca_file: Option<&'a PathBuf>,
    /// The client certificate.
    pub(crate) cert_file: Option<&'a PathBuf>,
    /// The private key of the client certificate.
    pub(crate) key_file: Option<&'a PathBuf>,
}

/// The contents of the [`TlsFiles`].
#[derive(Debug, Default)]
pub(crate) struct TlsPem {
    /// The CA certificates.
    pub(crate) ca: Option<Vec<u8>>,
    /// The client certificate and its private key.
    pub(crate) client: Option<(Vec<u8>, Vec<u8>)>,
}

impl TlsPem {
    /// Returns the parsed CA certificates.
    pub(crate) fn authorities(&self) -> Vec<CertificateDer<'static>> {
        self.ca.as_deref().and_then(|pem| pem::certificates(pem).ok()).unwrap_or_default()
    }

    /// Returns the parsed client certificate chain and its private key.
    pub(crate) fn identity(&self) -> Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let (certificate, key) = self.client.as_ref()?;
        Some((pem::certificates(certificate).ok()?, pem::private_key(key).ok()?))
    }
}

impl<'a> TlsFiles<'a> {
    /// Groups references to a sink's three TLS file paths.
    pub(crate) fn new(
        ca_file: &'a Option<PathBuf>,
        cert_file: &'a Option<PathBuf>,
        key_file: &'a Option<PathBuf>,
    ) -> Self {
        Self { ca_file: ca_file.as_ref(), cert_file: cert_file.as_ref(), key_file: key_file.as_ref() }
    }

    /// Returns the paths that are set.
    pub(crate) fn paths(&self) -> Vec<&'a Path> {
        [self.ca_file, self.cert_file, self.key_file].into_iter().flatten().map(PathBuf::as_path).collect()
    }

    /// Returns whether any path is set.
    pub(crate) fn any(&self) -> bool {
        !self.paths().is_empty()
    }

    /// Rejects certificate and key files when TLS is disabled, because the files would be silently ignored.
    ///
    /// # Errors
    /// Returns an error if a file is set and `tls` is false. The error suggests using `scheme` in the URL.
    pub(crate) fn require_tls(&self, sink: &str, tls: bool, scheme: &str) -> Result<(), OptionError> {
        if tls || !self.any() {
            return Ok(());
        }
        Err(format!(
            "sinks.{sink}: `ca_file`, `cert_file` and `key_file` need a `url` that begins with {scheme}"
        )
        .into())
    }

    /// Reads and validates the configured files.
    ///
    /// # Errors
    /// Returns an error if a file is unreadable or invalid, or if the certificate and key do not form a pair.
    pub(crate) fn read(&self, sink: &str) -> Result<TlsPem, OptionError> {
        let pem = self.read_encrypted(sink)?;
        if let (Some(path), Some((certificate, key))) = (self.key_file, &pem.client) {
            let key_error = |what: OptionError| unusable(sink, "key_file", path, &what);
            let key = pem::private_key(key).map_err(key_error)?;
            if pem::certificates(certificate)
                .is_ok_and(|certificates| pem::is_key_mismatch(key, certificates))
            {
                let what =
                    "is not the key of the certificate in `cert_file`; use a matching certificate and key";
                return Err(key_error(what.into()));
            }
        }
        Ok(pem)
    }

    /// Reads the configured files without validating the private key, which may be encrypted.
    ///
    /// # Errors
    /// Returns an error if a file is unreadable, a certificate is invalid, or only one of `cert_file` and
    /// `key_file` is set.
    pub(crate) fn read_encrypted(&self, sink: &str) -> Result<TlsPem, OptionError> {
        let client = match (self.cert_file, self.key_file) {
            (Some(cert), Some(key)) => {
                Some((read_certificates(sink, "cert_file", cert)?, read(sink, "key_file", key)?))
            }
            (None, None) => None,
            (Some(_), None) => {
                return Err(format!("sinks.{sink}: `cert_file` needs `key_file`, its private key").into());
            }
            (None, Some(_)) => {
                return Err(format!("sinks.{sink}: `key_file` needs `cert_file`, its certificate").into());
            }
        };
        let ca = self.ca_file.map(|path| read_certificates(sink, "ca_file", path)).transpose()?;
        Ok(TlsPem { ca, client })
    }
}

fn read(sink: &str, option: &str, path: &Path) -> Result<Vec<u8>, OptionError> {
    std::fs::read(path).map_err(|error| read_error(sink, &format!("`{option}` ="), path, &error))
}

fn read_certificates(sink: &str, option: &str, path: &Path) -> Result<Vec<u8>, OptionError> {
    let pem = read(sink, option, path)?;
    match pem::certificates(&pem) {
        Ok(_) => Ok(pem),
        Err(what) => Err(unusable(sink, option, path, &what)),
    }
}

fn unusable(sink: &str, option: &str, path: &Path, what: &OptionError) -> OptionError {
    format!("sinks.{sink}: `{option}` = \"{}\" {what}", path.display()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_certificate_requires_a_key_file() {
        let path = PathBuf::from("/nowhere/at/all.pem");
        let files = TlsFiles { ca_file: None, cert_file: Some(&path), key_file: None };
        assert!(files.any());
        assert!(files.read("orders").unwrap_err().contains("`key_file`"));
        let files = TlsFiles { ca_file: Some(&path), cert_file: None, key_file: None };
        let error = files.read("orders").unwrap_err();
        assert!(error.contains("sinks.orders") && error.contains("/nowhere/at/all.pem"), "{error}");
    }

    /// Generates a self-signed certificate and its private key.
    fn pair() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    #[test]
    fn pem_errors_give_the_file_cause_and_fix() {
        let directory = tempfile::TempDir::new().unwrap();
        let file = |name: &str, bytes: &[u8]| {
            let path = directory.path().join(name);
            std::fs::write(&path, bytes).unwrap();
            Some(path)
        };
        let ((certificate, key), (_, other_key)) = (pair(), pair());
        let der = pem::certificates(certificate.as_bytes()).unwrap().remove(0);
        let marked = |text: &str| format!("\u{feff}{text}");
        let utf16: Vec<u8> = marked(&certificate).encode_utf16().flat_map(u16::to_le_bytes).collect();
        let trusted = certificate.replace("CERTIFICATE", "TRUSTED CERTIFICATE");

        let good = (file("good.crt", certificate.as_bytes()), file("good.key", key.as_bytes()));
        let text_around = format!("Issuer: me\r\n{}", certificate.repeat(2).replace('\n', "\r\n"));
        let ca = file("ca.crt", text_around.as_bytes());
        assert!(TlsFiles::new(&ca, &good.0, &good.1).read("orders").is_ok());

        for (bytes, words) in [
            (&b" \n"[..], "is empty"),
            (&der[..], "openssl x509 -inform der"),
            (marked(&certificate).as_bytes(), "byte order mark"),
            (&utf16, "byte order mark"),
            (trusted.as_bytes(), "TRUSTED CERTIFICATE"),
            (key.as_bytes(), "-----BEGIN CERTIFICATE-----"),
            (&certificate.as_bytes()[..200], "damaged"),
        ] {
            let bad = file("bad.crt", bytes);
            for (option, files) in [
                ("ca_file", TlsFiles::new(&bad, &None, &None)),
                ("cert_file", TlsFiles::new(&None, &bad, &good.1)),
            ] {
                let error = files.read("orders").unwrap_err();
                let named = format!("sinks.orders: `{option}` = \"{}/bad.crt\" ", directory.path().display());
                assert!(error.starts_with(&named) && error.contains(words), "{error}");
            }
        }
        let old_form = key.replacen('\n', "\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n", 1);
        for (bytes, words) in [
            (key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "`openssl pkey -in"),
            (old_form, "`openssl pkey -in"),
            (other_key, "is not the key of the certificate in `cert_file`"),
            (certificate, "-----BEGIN PRIVATE KEY-----"),
            (String::new(), "is empty"),
        ] {
            let bad = file("bad.key", bytes.as_bytes());
            let error = TlsFiles::new(&None, &good.0, &bad).read("orders").unwrap_err();
            assert!(error.contains("`key_file`") && error.contains(words), "{error}");
        }
    }
}
