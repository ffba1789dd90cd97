//! Adds network delay between the relay and a local server.

use std::time::Duration;

use anyhow::{Context, Result};
use outbox_tests::proxy::{Condition, Proxy};
use reqwest::Url;

/// A route to a server. It works until it is dropped.
pub(super) struct Route {
    pub(super) url: String,
    _proxy: Option<Proxy>,
}

impl Route {
    /// Returns a route that adds `delay` to each round trip to `url`. Without a delay, the route is direct.
    pub(super) async fn to(url: &str, delay: Duration) -> Result<Self> {
        if delay.is_zero() {
            return Ok(Self { url: url.to_owned(), _proxy: None });
        }
        let mut url = Url::parse(url)?;
        let proxy = Proxy::to(url.port().context("the server's URL has no port")?).await?;
        proxy.set_condition(Condition::Latency(delay / 2));
        url.set_port(Some(proxy.port())).ok().context("cannot change the port in the server's URL")?;
        Ok(Self { url: url.into(), _proxy: Some(proxy) })
    }
}
