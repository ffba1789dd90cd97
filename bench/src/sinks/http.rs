//! The `http` benchmark: compares the HTTP sink with plain reqwest. The receiver runs in this process and
//! responds immediately.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use outbox_store::Event;
use serde_json::json;

use super::harness::{BATCHES_IN_FLIGHT, Batches, Runs, events, sink, time_sink};
use crate::http_receiver::HttpReceiver;
use crate::report::Report;
use crate::workload::Workload;

/// The maximum number of requests in flight across all batches. This matches the sink's default.
const CONCURRENCY: usize = 16;

pub(crate) async fn run(work: Workload) -> Result<Report> {
    let receiver = HttpReceiver::start(|_| Duration::ZERO).await?;
    let url = format!("http://127.0.0.1:{}/hook", receiver.port());
    let events = events(&work);
    let sink = sink(
        json!({ "type": "http", "url": url, "allow_private_addresses": true, "concurrency": CONCURRENCY }),
    )?;
    let client = reqwest::Client::builder().http1_only().no_proxy().build()?;
    let mut runs = Runs::default();
    for _ in 0..work.runs {
        let baseline = Batches::new(&events, &work).send(async |batches: Batches| {
            while let Some(batch) = batches.next() {
                post_all(&client, &url, batch).await?;
            }
            Ok(())
        });
        let baseline = baseline.await?;
        runs.add(&work, baseline, time_sink(&sink, &events, &work, "orders").await?);
    }
    sink.close().await;
    Ok(runs.report("HTTP", &work))
}

/// Posts a batch and waits for every response. Unlike the sink, this baseline does not preserve per-key
/// order.
async fn post_all(client: &reqwest::Client, url: &str, batch: &[Event]) -> Result<()> {
    let post = |event: &Event| {
        let body = event.payload.bytes().cloned().unwrap_or_default();
        let request = client.post(url).header("webhook-id", event.id.to_string()).body(body);
        async move {
            let response = request.send().await?;
            ensure!(response.status().is_success(), "the receiver returned an error status");
            response.bytes().await?;
            Ok(())
        }
    };
    let mut waiting = batch.iter();
    let mut running: FuturesUnordered<_> =
        waiting.by_ref().take(CONCURRENCY / BATCHES_IN_FLIGHT).map(post).collect();
    while let Some(done) = running.next().await {
        done?;
        running.extend(waiting.next().map(post));
    }
    Ok(())
}
