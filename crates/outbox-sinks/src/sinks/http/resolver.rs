//! Resolves host names, and blocks non-public addresses to protect against server-side request forgery (SSRF).

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::{fmt, io, thread};

use futures_util::FutureExt;
use futures_util::future::Shared;
use parking_lot::Mutex;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::oneshot;

/// Bounds the threads of one resolver. By default, a sink starts at most 256 hanging lookups per 5 s, and glibc gives up on each
/// within about 30 s, so slow names do not reach this limit.
const MAX_LOOKUPS: usize = 2048;

/// The result of a lookup in progress.
type Lookup = Shared<oneshot::Receiver<Result<Vec<SocketAddr>, String>>>;

/// The error for a host that is, or resolves to, a non-public address.
#[derive(Debug)]
pub(super) struct PrivateAddress(String);

impl PrivateAddress {
    /// Creates the error for a host that is known to be private without a DNS lookup.
    pub(super) fn of_host(host: &str) -> Self {
        Self(format!("{host} is a private address"))
    }

    fn of_name(name: &str, address: IpAddr) -> Self {
        Self(format!("{name} resolves to the private address {address}"))
    }
}

impl fmt::Display for PrivateAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, which is blocked; set `allow_private_addresses = true` to allow it", self.0)
    }
}

impl std::error::Error for PrivateAddress {}

/// The error of a failed lookup while non-public addresses are blocked.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unresolved(String);

/// A DNS resolver that filters out non-public addresses unless they are allowed.
///
/// The client connects to exactly the returned addresses, so DNS rebinding cannot bypass the filter.
///
/// A lookup cannot be cancelled, and a customer's name server decides how long it takes. Each name therefore gets a thread of its
/// own, instead of waiting for a pool that other names and SQLite need too.
#[derive(Clone)]
pub(super) struct Resolver {
    allow_private: bool,
    look_up: fn(&str) -> io::Result<Vec<SocketAddr>>,
    lookups: Arc<Mutex<HashMap<String, Lookup>>>,
}

impl Resolver {
    pub(super) fn new(allow_private: bool) -> Self {
        let look_up = |host: &str| Ok((host, 0).to_socket_addrs()?.collect());
        Self { allow_private, look_up, lookups: Arc::default() }
    }

    /// Starts a lookup, or joins the one that is in progress for the name.
    fn start(&self, name: &str) -> io::Result<Lookup> {
        let mut lookups = self.lookups.lock();
        if let Some(lookup) = lookups.get(name) {
            return Ok(lookup.clone());
        }
        if lookups.len() >= MAX_LOOKUPS {
            return Err(io::Error::other("too many DNS lookups are in progress"));
        }
        let (sender, receiver) = oneshot::channel();
        let (resolver, host) = (self.clone(), name.to_owned());
        thread::Builder::new().name("dns-lookup".to_owned()).spawn(move || {
            let found = (resolver.look_up)(&host).map_err(|error| error.to_string());
            resolver.lookups.lock().remove(&host);
            let _ = sender.send(found);
        })?;
        Ok(lookups.entry(name.to_owned()).or_insert(receiver.shared()).clone())
    }
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let (allow_private, lookup) = (self.allow_private, self.start(name.as_str()));
        Box::pin(async move {
            let found = match lookup?.await? {
                Ok(found) => found,
                Err(error) if allow_private => return Err(error.into()),
                Err(error) => return Err(Unresolved(error).into()),
            };
            let usable: Vec<SocketAddr> =
                found.iter().copied().filter(|at| allow_private || !is_private(at.ip())).collect();
            match found.first() {
                Some(first) if usable.is_empty() => {
                    Err(PrivateAddress::of_name(name.as_str(), first.ip()).into())
                }
                _ => Ok(Box::new(usable.into_iter()) as Addrs),
            }
        })
    }
}

/// Returns whether a URL's host is a private IP address or a localhost name.
///
/// This separate check is needed because the client skips the DNS resolver when the host is an IP address.
pub(super) fn is_private_host(host: &str) -> bool {
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    match bare.parse::<IpAddr>() {
        Ok(address) => is_private(address),
        Err(_) => {
            let name = host.trim_end_matches('.').to_ascii_lowercase();
            name == "localhost" || name.ends_with(".localhost")
        }
    }
}

/// Returns whether `address` is anything other than a public unicast address.
pub(super) fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => is_private_v4(address),
        IpAddr::V6(address) => is_private_v6(address),
    }
}

fn is_private_v4(address: Ipv4Addr) -> bool {
    let [a, b, c, _] = address.octets();
    address.is_private()
        || address.is_loopback()
        || address.is_link_local()
        || address.is_documentation()
        || a == 0
        || (a == 100 && (64..128).contains(&b)) // carrier-grade NAT
        || (a == 192 && b == 0 && c == 0) // reserved for IETF protocols
        || (a == 198 && (18..20).contains(&b)) // reserved for benchmarking
        || address == Ipv4Addr::new(168, 63, 129, 16) // Azure's host service, which only its own machines reach
        || a >= 224 // multicast, reserved, broadcast
}

fn is_private_v6(address: Ipv6Addr) -> bool {
    if let Some(inner) = embedded_v4(address) {
        return is_private_v4(inner);
    }
    let [first, second, ..] = address.segments();
    // Only 2000::/3 is global unicast. Within that prefix, reject the ranges reserved for special protocols
    // (such as Teredo) and for documentation.
    first & 0xe000 != 0x2000
        || (first == 0x2001 && second < 0x200)
        || (first == 0x2001 && second == 0xdb8)
        || (first == 0x3fff && second < 0x1000)
}

/// Returns the IPv4 address embedded in an IPv4-mapped, NAT64 or 6to4 address.
fn embedded_v4(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let [a, b, c, d, e, f, g, h] = address.segments();
    let v4 = |high: u16, low: u16| Ipv4Addr::from((u32::from(high) << 16) | u32::from(low));
    match (a, b) {
        (0, 0) if c == 0 && d == 0 && e == 0 && f == 0xffff => Some(v4(g, h)),
        (0x64, 0xff9b) if c == 0 && d == 0 && e == 0 && f == 0 => Some(v4(g, h)),
        (0x2002, _) => Some(v4(b, c)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use parking_lot::RwLock;
    use tokio::time::timeout;

    use super::*;

    #[test]
    fn private_addresses_are_recognized_in_every_notation() {
        for private in [
            "127.0.0.1",
            "127.8.9.1",
            "10.0.0.1",
            "172.16.0.1",
            "172.31.255.255",
            "192.168.1.1",
            "169.254.169.254",
            "168.63.129.16",
            "::ffff:168.63.129.16",
            "64:ff9b::a83f:8110",
            "0.0.0.0",
            "100.64.0.1",
            "192.0.0.1",
            "198.18.0.1",
            "224.0.0.1",
            "255.255.255.255",
            "203.0.113.7",
            "::",
            "::1",
            "fe80::1",
            "fc00::1",
            "fd12:3456::1",
            "ff02::1",
            "fec0::1",
            "::ffff:127.0.0.1",
            "::ffff:10.1.2.3",
            "64:ff9b::7f00:1",
            "64:ff9b:1::1",
            "2002:7f00:1::",
            "2001:0:1::1",
            "2001:db8::1",
            "::127.0.0.1",
        ] {
            assert!(is_private(private.parse().unwrap()), "{private}");
        }
        for public in [
            "1.1.1.1",
            "8.8.8.8",
            "100.63.0.1",
            "100.128.0.1",
            "168.63.129.17",
            "172.15.0.1",
            "172.32.0.1",
            "192.0.1.1",
            "198.20.0.1",
            "223.255.255.254",
            "2606:4700:4700::1111",
            "2a00:1450::1",
            "::ffff:8.8.8.8",
            "64:ff9b::808:808",
            "2002:808:808::",
            "2001:200::1",
        ] {
            assert!(!is_private(public.parse().unwrap()), "{public}");
        }
    }

    #[test]
    fn private_hosts_are_recognized_without_dns() {
        for private in ["127.0.0.1", "[::1]", "localhost", "LOCALHOST.", "a.localhost"] {
            assert!(is_private_host(private), "{private}");
        }
        for unknown in ["example.com", "localhost.example.com", "1.1.1.1", "[2606:4700:4700::1111]"] {
            assert!(!is_private_host(unknown), "{unknown}");
        }
    }

    #[tokio::test]
    async fn the_resolver_rejects_private_addresses_unless_allowed() {
        let resolve = |allow_private| Resolver::new(allow_private).resolve("localhost".parse().unwrap());
        let error = resolve(false).await.err().expect("localhost is private");
        assert!(
            error.is::<PrivateAddress>() && error.to_string().contains("allow_private_addresses"),
            "{error}"
        );
        assert!(resolve(true).await.unwrap().all(|at| at.ip().is_loopback()));
    }

    #[tokio::test]
    async fn a_private_name_and_an_unknown_name_both_lack_a_public_address() {
        crate::shared::tls::install_crypto_provider();
        // The addresses are filtered out or missing, so the client never connects.
        let look_up = |host: &str| match host {
            "private.test" => Ok(vec![(Ipv4Addr::LOCALHOST, 0).into()]),
            _ => Err(io::Error::other("no such name")),
        };
        for (host, allow_private) in
            [("private.test", false), ("unknown.test", false), ("unknown.test", true)]
        {
            let resolver = Resolver { look_up, ..Resolver::new(allow_private) };
            let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).dns_resolver(resolver);
            let error = client.build().unwrap().get(format!("http://{host}/")).send().await.unwrap_err();
            assert_eq!(crate::sinks::http::errors::lacks_public_address(&error), !allow_private, "{error:?}");
        }
    }

    #[tokio::test]
    #[allow(clippy::await_holding_lock, reason = "the lock makes the lookups hang")]
    async fn hanging_lookups_delay_no_other_name_and_take_one_thread_per_name() {
        static GATE: RwLock<()> = RwLock::new(());
        static SLOW_LOOKUPS: AtomicUsize = AtomicUsize::new(0);
        let look_up = |host: &str| {
            if host.starts_with("slow") {
                SLOW_LOOKUPS.fetch_add(1, Ordering::Relaxed);
                drop(GATE.read());
            }
            Ok(vec![(Ipv4Addr::LOCALHOST, 0).into()])
        };
        let (resolver, closed) = (Resolver { look_up, ..Resolver::new(true) }, GATE.write());
        let resolve = |name: &str| resolver.resolve(name.parse().unwrap());
        let slow: Vec<_> =
            (0..900).map(|n| tokio::spawn(resolve(&format!("slow{}.test", n % 300)))).collect();
        assert!(timeout(Duration::from_secs(60), resolve("fast.test")).await.unwrap().is_ok());
        drop(closed);
        for lookup in slow {
            assert!(lookup.await.unwrap().is_ok());
        }
        assert_eq!(SLOW_LOOKUPS.load(Ordering::Relaxed), 300);
        assert!(resolver.lookups.lock().is_empty(), "results must not be cached");
    }
}
