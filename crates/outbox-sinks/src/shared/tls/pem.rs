//! Validates PEM files when they are loaded.
//!
//! Client libraries report invalid files inconsistently, and most do so only when they connect. The error
//! messages here, such as "is empty", have no subject because the caller prepends the file name.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};

use crate::shared::error::OptionError;

const UTF8_BOM: &[u8] = b"\xEF\xBB\xBF";
const UTF16_BOMS: [&[u8]; 2] = [b"\xFF\xFE", b"\xFE\xFF"];
/// The tag of an ASN.1 SEQUENCE, which is the first byte of every DER certificate and key.
const DER_SEQUENCE_TAG: &[u8] = b"\x30";

/// Parses the certificates in a PEM file.
///
/// # Errors
/// Returns an error with a suggested fix if the file is malformed or contains no certificate.
pub(crate) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, OptionError> {
    check_encoding(pem, "x509")?;
    let found = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) if contains(pem, "BEGIN TRUSTED CERTIFICATE") => Err(
            "contains a TRUSTED CERTIFICATE, which only OpenSSL supports; convert it: `openssl x509 -in FILE -out FILE.pem`".into(),
        ),
        Ok(_) => Err("contains no certificate; expected a block that begins with -----BEGIN CERTIFICATE-----".into()),
        Err(_) => Err("contains a damaged certificate; copy the whole file again".into()),
    }
}

/// Parses the private key in a PEM file.
///
/// # Errors
/// Returns an error with a suggested fix if the key is missing, malformed or encrypted.
pub(crate) fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, OptionError> {
    check_encoding(pem, "pkey")?;
    if contains(pem, "BEGIN ENCRYPTED PRIVATE KEY") || contains(pem, "4,ENCRYPTED") {
        return Err("is encrypted; remove the passphrase: `openssl pkey -in FILE -out FILE.pem`".into());
    }
    Ok(PrivateKeyDer::from_pem_slice(pem).map_err(
        |_| "contains no complete private key; expected a block that begins with -----BEGIN PRIVATE KEY-----",
    )?)
}

/// Returns `true` if the private key does not match the certificate.
///
/// Returns `false` if rustls cannot load the key. The sink's client library then has to check the key.
pub(crate) fn is_key_mismatch(
    key: PrivateKeyDer<'static>,
    certificates: Vec<CertificateDer<'static>>,
) -> bool {
    let both = CertifiedKey::from_der(certificates, key, &super::crypto_provider());
    matches!(both, Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)))
}

fn check_encoding(pem: &[u8], command: &str) -> Result<(), OptionError> {
    if pem.trim_ascii().is_empty() {
        return Err("is empty; replace it with a valid PEM file".into());
    }
    // A byte order mark hides the BEGIN line from the parser, which would skip the first certificate.
    let after_mark = pem.strip_prefix(UTF8_BOM).is_some_and(|rest| rest.starts_with(b"-----BEGIN"));
    if after_mark || UTF16_BOMS.iter().any(|mark| pem.starts_with(mark)) {
        return Err("begins with a byte order mark; save it as plain ASCII".into());
    }
    if pem.starts_with(DER_SEQUENCE_TAG) {
        return Err(format!(
            "is binary (DER); convert it to PEM: `openssl {command} -inform der -in FILE -out FILE.pem`"
        )
        .into());
    }
    Ok(())
}

fn contains(pem: &[u8], words: &str) -> bool {
    pem.windows(words.len()).any(|window| window == words.as_bytes())
}
