//! Runs the exporter of `opentelemetry-otlp`, which encodes, compresses and retries the exports.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry_otlp::{Compression, Protocol, RetryPolicy, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use tokio::runtime::Runtime;

use crate::dropped::SpanCounts;
use crate::settings::{DEFAULT_ENDPOINT, ExportSettings};
use crate::transport::Transport;

pub(crate) struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    transport: Transport,
    counts: Arc<SpanCounts>,
    /// With a runtime of its own, the export cannot occupy the threads that deliver events. A DNS lookup that hangs
    /// cannot delay the exit either.
    runtime: Runtime,
}

impl Exporter {
    pub(crate) fn start(
        transport: &Transport,
        resource: &Resource,
        counts: &Arc<SpanCounts>,
    ) -> Result<Self, String> {
        // The pauses add up to about 8 seconds, which covers a restart of the collector.
        let retry = RetryPolicy::recommended()
            .with_max_retries(6)
            .with_initial_delay(Duration::from_millis(250))
            .with_max_delay(Duration::from_secs(2))
            .with_max_jitter(Duration::from_millis(250));
        let mut otlp = otlp_exporter(transport, retry)?;
        otlp.set_resource(resource);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("outbox-tracing")
            .enable_all()
            .build()
            .map_err(|error| format!("cannot start the thread that exports spans: {error}"))?;
        let reporter = Arc::clone(counts);
        runtime.spawn(async move { reporter.keep_reporting().await });
        Ok(Self { otlp, transport: transport.clone(), counts: Arc::clone(counts), runtime })
    }
}

impl SpanExporter for Exporter {
    /// The SDK calls this on a thread of its own, which may block.
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        let count = spans.len();
        let result = self.runtime.block_on(export(&self.otlp, &self.transport, spans));
        self.counts.finish_export(count, result);
        Ok(())
    }
}

impl std::fmt::Debug for Exporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Exporter").finish_non_exhaustive()
    }
}

/// Sends one export without spans.
pub(crate) async fn probe(settings: &ExportSettings) -> Result<(), String> {
    let transport = Transport::new(settings)?;
    let otlp = otlp_exporter(&transport, RetryPolicy::disabled())?;
    export(&otlp, &transport, Vec::new()).await.map(drop)
}

/// Returns the number of spans that the collector rejected.
async fn export(
    otlp: &opentelemetry_otlp::SpanExporter,
    transport: &Transport,
    spans: Vec<SpanData>,
) -> Result<usize, String> {
    let result = otlp.export(spans).await;
    transport.take_last_result().unwrap_or_else(|| result.map(|()| 0).map_err(|error| error.to_string()))
}

fn otlp_exporter(
    transport: &Transport,
    retry: RetryPolicy,
) -> Result<opentelemetry_otlp::SpanExporter, String> {
    let mut builder = opentelemetry_otlp::SpanExporter::builder()
        .with_http()
        .with_protocol(Protocol::HttpBinary)
        // The transport has the real URL. The library would quote it in errors, with any password.
        .with_endpoint(DEFAULT_ENDPOINT)
        // This bounds all attempts together. The transport bounds each one.
        .with_timeout(Duration::MAX)
        .with_retry_policy(retry)
        .with_http_client(transport.clone());
    if transport.takes_gzip() {
        builder = builder.with_compression(Compression::Gzip);
    }
    builder.build().map_err(|error| format!("cannot set up the export of spans: {error}"))
}
