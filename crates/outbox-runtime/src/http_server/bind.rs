//! Opens a listening socket.

use std::io;

use rustix::io::Errno;
use tokio::net::TcpListener;

/// Binds a listener to `address`. On a system without IPv6, `[::]` falls back to `0.0.0.0`.
///
/// # Errors
///
/// Returns an error if the address is invalid or cannot be bound.
pub async fn bind(address: &str) -> io::Result<TcpListener> {
    match TcpListener::bind(address).await {
        Err(error) => TcpListener::bind(ipv4_fallback(address, &error).ok_or(error)?).await,
        bound => bound,
    }
}

/// Returns the IPv4 wildcard address if binding `[::]` failed because the system does not support IPv6.
fn ipv4_fallback(address: &str, error: &io::Error) -> Option<String> {
    let port = address.strip_prefix("[::]:")?;
    let unknown = error.raw_os_error() == Some(Errno::AFNOSUPPORT.raw_os_error());
    unknown.then(|| format!("0.0.0.0:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ipv6_wildcard_falls_back_to_ipv4() {
        let unknown = io::Error::from(Errno::AFNOSUPPORT);
        assert_eq!(ipv4_fallback("[::]:9464", &unknown).as_deref(), Some("0.0.0.0:9464"));
        assert_eq!(ipv4_fallback("[::1]:9464", &unknown), None);
        assert_eq!(ipv4_fallback("[::]:9464", &io::Error::from(Errno::ADDRINUSE)), None);
    }
}
