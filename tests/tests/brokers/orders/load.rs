//! Simulates customers that place orders over HTTP, and records the orders that the service confirmed.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

const CUSTOMERS: u64 = 4;

/// The minimum number of orders per customer. This keeps orders arriving after the test has stopped killing
/// processes.
const MIN_ORDERS: i64 = 50;

const ACCOUNTS: u32 = 8;

/// The pause between a customer's orders. It keeps the load low enough for a debug build on two cores.
const PAUSE: Duration = Duration::from_millis(30);

/// The number of confirmed orders and their total in cents, by account.
pub(super) type OrderTotals = BTreeMap<String, (i64, i64)>;

/// Places orders for random accounts until `stop` is cancelled and each customer has placed [`MIN_ORDERS`].
///
/// # Errors
/// Returns an error if the service does not confirm an order.
pub(super) async fn place_orders(service: String, stop: CancellationToken) -> Result<OrderTotals> {
    let mut customers = JoinSet::new();
    for number in 0..CUSTOMERS {
        customers.spawn(customer(number, service.clone(), stop.clone()));
    }
    let mut ordered = OrderTotals::new();
    while let Some(totals) = customers.join_next().await {
        for (account, (orders, cents)) in totals?? {
            let sum = ordered.entry(account).or_default();
            *sum = (sum.0 + orders, sum.1 + cents);
        }
    }
    Ok(ordered)
}

async fn customer(number: u64, service: String, stop: CancellationToken) -> Result<OrderTotals> {
    let mut ordered = OrderTotals::new();
    let (mut placed, mut rng) = (0, StdRng::seed_from_u64(outbox_tests::seed() ^ number));
    while placed < MIN_ORDERS || !stop.is_cancelled() {
        let account = format!("a{}", rng.random_range(0..ACCOUNTS));
        let cents = rng.random_range(1..=10_000);
        let body = format!("{{\"amount_cents\": {cents}}}");
        let (status, response) =
            request(&service, "POST", &format!("/accounts/{account}/orders"), &body).await?;
        ensure!(status == 201 && response["amount_cents"] == cents, "{status}: {response}");
        let sum = ordered.entry(account).or_default();
        *sum = (sum.0 + 1, sum.1 + cents);
        placed += 1;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(ordered)
}

/// Sends an HTTP request, and returns the response's status and JSON body.
pub(super) async fn request(service: &str, method: &str, path: &str, body: &str) -> Result<(u16, Value)> {
    let mut stream = TcpStream::connect(service).await?;
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: {service}\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(head.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let status = response.split(' ').nth(1).context("the response has no status line")?.parse()?;
    let body = response.split_once("\r\n\r\n").context("the response headers are incomplete")?.1;
    Ok((status, serde_json::from_str(body).with_context(|| response.clone())?))
}
