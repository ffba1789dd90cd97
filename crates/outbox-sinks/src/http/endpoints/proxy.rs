//! Tells a failure of the relay's proxy from a failure of the endpoint behind it.
//!
//! A customer can cause a timeout, a closed connection or the status 407 too, and must not be able to stop
//! the sink. Such a failure is therefore the proxy's only if a request that involves no customer also fails.

use std::time::Duration;

use reqwest::header::PROXY_AUTHENTICATE;
use reqwest::{Client, StatusCode, Url};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use crate::PROXY_IS_DOWN;
use crate::http::errors::{causes, is_connect_failure};

/// The name is reserved, so the proxy has to respond by itself.
const CHECK_URL: &str = "http://outbox-proxy-check.invalid/";

/// Extra time after `connect_timeout`, so that the client can report its own timeout first.
const CONNECT_TIMEOUT_MARGIN: Duration = Duration::from_millis(100);

/// The client does not export the type of these errors.
const TUNNEL_NOT_CONNECTED: &str = "tunnel error: failed to create underlying connection";
const TUNNEL_DENIED: &str = "tunnel error: unsuccessful";

pub(super) struct Proxy {
    /// The scheme, host and port, without the credentials.
    origin: String,
    check_timeout: Duration,
    checks: Mutex<Checks>,
}

#[derive(Default)]
struct Checks {
    /// When the latest check ended, and its error.
    latest: Option<(Instant, Option<String>)>,
    /// A proxy that only opens tunnels may never respond to a check, so its silence proves nothing.
    has_responded: bool,
}

impl Proxy {
    pub(super) fn new(url: &Url, connect_timeout: Duration) -> Self {
        Self {
            origin: url.origin().ascii_serialization(),
            check_timeout: connect_timeout.saturating_add(CONNECT_TIMEOUT_MARGIN),
            checks: Mutex::default(),
        }
    }

    /// Returns the proxy's error if it has caused the failure of a request. `error` is `None` after a timeout
    /// or the status 407.
    pub(super) async fn fault(
        &self,
        client: &Client,
        error: Option<&reqwest::Error>,
        deadline: Instant,
    ) -> Option<String> {
        if let Some(error) = error {
            let causes = causes(error);
            // Only the start counts, because the rest can quote a customer's certificate.
            let cause = causes.trim_start_matches(": client error (Connect): ");
            let is_plain = error.url().is_some_and(|url| url.scheme() == "http");
            if is_plain && error.is_connect() || cause.starts_with(TUNNEL_NOT_CONNECTED) {
                return Some(self.error(cause));
            }
            if cause.starts_with(TUNNEL_DENIED) {
                return None;
            }
        }
        timeout_at(deadline, self.shared_check(client)).await.ok()?
    }

    /// Checks that the proxy accepts connections and the relay's credentials.
    pub(super) async fn check(&self, client: &Client, deadline: Instant) -> Result<(), String> {
        let error = timeout_at(deadline, self.shared_check(client)).await;
        error.unwrap_or_else(|_| Some(self.error("timed out"))).map_or(Ok(()), Err)
    }

    /// Returns the error of the check that is in progress, or else of a new one.
    async fn shared_check(&self, client: &Client) -> Option<String> {
        let began = Instant::now();
        let mut checks = self.checks.lock().await;
        if let Some((_, error)) = checks.latest.as_ref().filter(|(ended, _)| *ended > began) {
            return error.clone();
        }
        let error = match timeout(self.check_timeout, client.head(CHECK_URL).send()).await {
            Ok(Ok(response)) => {
                checks.has_responded = true;
                // Smokescreen denies a host with 407 too, but without this header.
                let needs_login = response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED
                    && response.headers().contains_key(PROXY_AUTHENTICATE);
                needs_login.then(|| self.error("HTTP 407: check the user name and password in `proxy`"))
            }
            Ok(Err(error)) => (is_connect_failure(&error) || checks.has_responded)
                .then(|| self.error(causes(&error).trim_start_matches(": "))),
            Err(_) => checks.has_responded.then(|| self.error("timed out")),
        };
        checks.latest = Some((Instant::now(), error.clone()));
        error
    }

    fn error(&self, cause: &str) -> String {
        format!("{PROXY_IS_DOWN} {}: {cause}", self.origin)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    const HOUR: Duration = Duration::from_hours(1);
    const LOGIN: &str = "HTTP/1.1 407 No\r\nProxy-Authenticate: Basic\r\n\r\n";
    const DENIED: &str = "HTTP/1.1 407 No\r\n\r\n";
    const UNREACHABLE: &str = "HTTP/1.1 502 No\r\n\r\n";
    const CLOSE: &str = "";

    /// Starts a proxy that gives each connection the next response.
    fn start(scheme: &'static str, responses: &'static [&str]) -> (Proxy, Client) {
        crate::install_crypto_provider();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = Url::parse(&format!("{scheme}://me:hunter2@{}", listener.local_addr().unwrap())).unwrap();
        std::thread::spawn(move || {
            for (stream, response) in listener.incoming().zip(responses) {
                let mut stream = stream.unwrap();
                if scheme == "http" {
                    BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                }
                stream.write_all(response.as_bytes()).unwrap();
            }
        });
        let client = Client::builder().proxy(reqwest::Proxy::all(url.clone()).unwrap()).tls_certs_only([]);
        (Proxy::new(&url, HOUR), client.pool_max_idle_per_host(0).build().unwrap())
    }

    #[tokio::test]
    async fn only_failures_that_no_customer_can_cause_are_the_proxys() {
        let cases: [(_, _, &[&str], _); 9] = [
            ("https", "http", &[CLOSE], true),
            ("https", "https", &[CLOSE], true),
            ("http", "http", &[LOGIN, LOGIN], true),
            ("http", "https", &[LOGIN, LOGIN], true),
            ("http", "http", &[LOGIN, UNREACHABLE], false),
            ("http", "https", &[DENIED, DENIED], false),
            ("http", "https", &[UNREACHABLE], false),
            ("http", "https", &["HTTP/1.1 200 OK\r\n\r\n", UNREACHABLE], false),
            ("http", "https", &[CLOSE, CLOSE], false),
        ];
        for case @ (proxy_scheme, scheme, responses, is_fault) in cases {
            let (proxy, client) = start(proxy_scheme, responses);
            let error = client.post(format!("{scheme}://customer.invalid/")).send().await.err();
            let fault = proxy.fault(&client, error.as_ref(), Instant::now() + HOUR).await;
            assert_eq!(fault.is_some(), is_fault, "{case:?}: {fault:?}");
            assert_eq!(proxy.checks.lock().await.latest.is_some(), responses.len() > 1, "{case:?}");
            assert!(!fault.unwrap_or_default().contains("hunter2"));
        }
    }

    #[tokio::test]
    async fn a_proxy_that_stops_responding_is_down_until_it_responds_again() {
        let (proxy, client) = start("http", &[UNREACHABLE, CLOSE, UNREACHABLE]);
        for is_up in [true, false, true] {
            assert_eq!(proxy.check(&client, Instant::now() + HOUR).await.is_ok(), is_up);
        }
    }
}
