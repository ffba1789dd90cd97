//! Posts spans to the collector.
//!
//! The crate `opentelemetry-otlp` would also read `OTEL_*` variables. It could then send another collector's credentials to this
//! one, or keep the relay from starting.

use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use outbox_store::LogLimit;
use parking_lot::Mutex;
use prost::Message;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use tokio::runtime::Handle;
use tracing::warn;

use crate::TracingOptions;

const TRACES_PATH: &str = "/v1/traces";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Many servers close a connection after 5 idle seconds, and a request at that moment would lose its spans.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// The validated address and headers of the collector.
pub(crate) struct Target {
    url: Url,
    headers: HeaderMap,
}

impl Target {
    pub(crate) fn new(options: &TracingOptions) -> Result<Self, String> {
        let url =
            Url::parse(options.endpoint.expose()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let mut url = url.ok_or_else(|| {
            format!(
                "tracing.endpoint = \"{}\" is not an HTTP URL: use the collector's OTLP/HTTP address, such as \
                 \"http://127.0.0.1:4318\", or \"off\"",
                options.endpoint
            )
        })?;
        let path = format!("{}{TRACES_PATH}", url.path().trim_end_matches('/').trim_end_matches(TRACES_PATH));
        url.set_path(&path);
        let mut headers = HeaderMap::new();
        for (name, value) in &options.headers {
            let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value.expose()).ok());
            let (name, mut value) = header.ok_or_else(|| {
                format!("tracing.headers: {name:?} is not a valid HTTP header; remove spaces from the name, and line breaks from the value")
            })?;
            value.set_sensitive(true);
            headers.insert(name, value);
        }
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        Ok(Self { url, headers })
    }
}

pub(crate) struct Collector {
    client: Client,
    url: Url,
    resource: ResourceAttributesWithSchema,
    /// The SDK exports on a thread of its own, which cannot drive the client.
    runtime: Handle,
    failure_log: Mutex<LogLimit>,
}

impl Collector {
    pub(crate) fn new(Target { url, headers }: Target, resource: &Resource) -> Result<Self, String> {
        // This fails only if a provider is already installed.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let builder = Client::builder()
            .default_headers(headers)
            .no_proxy()
            .redirect(Policy::none())
            .timeout(REQUEST_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT);
        // Plain HTTP must also work on a system without CA certificates.
        let builder = if url.scheme() == "http" { builder.tls_certs_only([]) } else { builder };
        let client = builder
            .build()
            .map_err(|error| format!("tracing.endpoint: cannot set up TLS: {}", cause(&error)))?;
        Ok(Self {
            client,
            url,
            resource: resource.into(),
            runtime: Handle::current(),
            failure_log: Mutex::default(),
        })
    }
}

impl SpanExporter for Collector {
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        let resource_spans = group_spans_by_resource_and_scope(spans, &self.resource);
        let request = self
            .client
            .post(self.url.clone())
            .body(ExportTraceServiceRequest { resource_spans }.encode_to_vec());
        let error = match self.runtime.spawn(async { request.send().await }).await {
            Ok(Ok(response)) if response.status().is_success() => return Ok(()),
            Ok(Ok(response)) => format!("HTTP {}", response.status()),
            Ok(Err(error)) => cause(&error.without_url()),
            Err(_) => return Err(OTelSdkError::AlreadyShutdown),
        };
        if self.failure_log.lock().is_due() {
            let collector = self.url.origin().ascii_serialization();
            warn!(
                collector,
                error, "cannot export spans; check that tracing.endpoint accepts OTLP over HTTP"
            );
        }
        Err(OTelSdkError::InternalFailure(error))
    }
}

impl std::fmt::Debug for Collector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Collector").finish_non_exhaustive()
    }
}

/// Returns the innermost error, because the outer ones only say that a request has failed.
fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}
