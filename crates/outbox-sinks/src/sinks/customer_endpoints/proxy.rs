//! Tells a failure of the relay's proxy from a failure of the endpoint behind it.
//!
//! Only a failure to connect counts. A customer can cause any status, a timeout or a closed connection, and
//! must not be able to stop the sink. There is also no test request that every working proxy responds to.

use std::fmt::Display;
use std::io;
use std::time::Duration;

use futures_util::future::select_ok;
use outbox_store::stored_error::PROXY_IS_DOWN;
use reqwest::Url;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

pub(super) struct Proxy {
    /// The host and port.
    address: String,
    connect_timeout: Duration,
}

impl Proxy {
    pub(super) fn new(url: &str, connect_timeout: Duration) -> Option<Self> {
        let url = Url::parse(url).ok()?;
        let address = format!("{}:{}", url.host_str()?, url.port_or_known_default()?);
        Some(Self { address, connect_timeout })
    }

    /// Checks that the proxy accepts a connection.
    pub(super) async fn check(&self) -> Result<(), String> {
        timeout(self.connect_timeout, self.connect())
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|error| self.error(error))
    }

    pub(super) fn error(&self, cause: impl Display) -> String {
        format!("{PROXY_IS_DOWN} {}: {cause}", self.address)
    }

    /// Tries all addresses at once, because the HTTP client needs only one of them to work.
    async fn connect(&self) -> io::Result<()> {
        let addresses = lookup_host(self.address.as_str()).await?;
        let attempts: Vec<_> = addresses.map(TcpStream::connect).map(Box::pin).collect();
        if attempts.is_empty() {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        select_ok(attempts).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn a_proxy_is_available_once_it_listens_even_if_it_never_responds() {
        let (socket, hour) = (TcpSocket::new_v4().unwrap(), Duration::from_hours(1));
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let proxy = Proxy::new(&format!("http://me:hunter2@{}", socket.local_addr().unwrap()), hour).unwrap();
        let error = proxy.check().await.unwrap_err();
        assert!(error.starts_with(PROXY_IS_DOWN) && !error.contains("hunter2"), "{error}");
        let _listener = socket.listen(1).unwrap();
        assert_eq!(proxy.check().await, Ok(()));
    }
}
