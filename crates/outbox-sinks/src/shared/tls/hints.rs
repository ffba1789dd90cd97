//! Suggests a fix for a TLS error.

/// Fragments of rustls and OpenSSL error messages, and the hint to append to each.
const TLS_HINTS: &[(&[&str], &str)] = &[
    (
        &["UnknownIssuer", "certificate verify failed"],
        "; set `ca_file` to the certificate authority (CA) that signed the server certificate",
    ),
    // TLS alerts are sent by the server, so they refer to the client certificate. A problem with the server
    // certificate appears as "invalid peer certificate" instead.
    (
        &["alert: CertificateExpired", "alert certificate expired"],
        "; the client certificate has expired: replace the files that `cert_file` and `key_file` \
         point to (no restart needed)",
    ),
    (
        &[
            "alert: AccessDenied",
            "alert: BadCertificate",
            "alert: CertificateRequired",
            "alert: CertificateRevoked",
            "alert: CertificateUnknown",
            "alert: UnknownCA",
            "alert: UnsupportedCertificate",
            "alert access denied",
            "alert bad certificate",
            "alert certificate required",
            "alert certificate revoked",
            "alert certificate unknown",
            "alert unknown ca",
            "alert unsupported certificate",
        ],
        "; the server requires a trusted client certificate: check `cert_file` and `key_file`",
    ),
    (
        &["InvalidContentType", "wrong version number"],
        "; the server does not use TLS on this port: check the port, or connect without TLS",
    ),
];

/// Returns a hint to append to a TLS error, or an empty string if the error is not recognised.
pub(crate) fn tls_hint(error: &str) -> &'static str {
    let hint = TLS_HINTS.iter().find(|(words, _)| words.iter().any(|word| error.contains(word)));
    hint.map_or("", |(_, hint)| hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_errors_include_a_hint() {
        for (error, words) in [
            ("invalid peer certificate: UnknownIssuer", "`ca_file`"),
            ("invalid peer certificate: certificate expired", ""),
            ("received fatal alert: CertificateExpired", "client certificate has expired"),
            ("ssl/tls alert certificate expired", "client certificate has expired"),
            ("received fatal alert: CertificateRequired", "`cert_file`"),
            ("received corrupt message of type InvalidContentType", "does not use TLS"),
        ] {
            let hint = tls_hint(error);
            assert!(hint.contains(words) && hint.is_empty() == words.is_empty(), "{error}: {hint}");
        }
    }
}
