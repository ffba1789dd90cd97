//! Reads a sink's certificates, and explains TLS errors.

#[cfg(feature = "_network")]
pub(crate) mod files;
pub(crate) mod hints;
#[cfg(feature = "_network")]
mod pem;

/// Installs *ring* as the process-wide rustls cryptography provider, unless one is already installed.
///
/// Call this at the start of `main`, before you build a sink that uses TLS.
pub fn install_crypto_provider() {
    // This fails only if a provider is already installed.
    #[cfg(feature = "_crypto-provider")]
    let _ = crypto_provider().install_default();
}

#[cfg(feature = "_crypto-provider")]
#[expect(deprecated, reason = "all TLS clients share ring, although it has no post-quantum key exchange")]
pub(crate) fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
