//! The HTTP client of the OTLP exporter. It decides which headers leave the process, and records the result of each request.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flate2::read::GzDecoder;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use parking_lot::Mutex;
use prost::Message;
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER, USER_AGENT};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};

use crate::environment::exporter_names;
use crate::settings::ExportSettings;

/// Many servers close a connection after 5 idle seconds, and a request at that moment would fail.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

const MAX_RESPONSE_BYTES: usize = 64 * 1024;

#[derive(Clone)]
pub(crate) struct Transport {
    client: Client,
    url: Url,
    headers: HeaderMap,
    sends_environment_headers: bool,
    /// The library has its own rules for the compression variables. Only selecting gzip overrides them, so the
    /// transport may have to undo that compression.
    takes_gzip: bool,
    sends_gzip: bool,
    is_shutting_down: Arc<AtomicBool>,
    /// The library returns neither the cause of an error nor the number of rejected spans.
    last_result: Arc<Mutex<Option<Result<usize, String>>>>,
}

impl Transport {
    pub(crate) fn new(settings: &ExportSettings) -> Result<Self, String> {
        // This fails only if a provider is already installed.
        #[expect(deprecated, reason = "all TLS clients share ring")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        // A redirect would take the headers to another server.
        let builder = Client::builder()
            .no_proxy()
            .redirect(Policy::none())
            .timeout(settings.timeout)
            .pool_idle_timeout(IDLE_TIMEOUT);
        // Plain HTTP must also work on a system without CA certificates.
        let builder = if settings.url.scheme() == "http" { builder.tls_certs_only([]) } else { builder };
        let client = builder
            .build()
            .map_err(|error| format!("tracing.endpoint: cannot set up TLS: {}", cause(&error)))?;
        Ok(Self {
            client,
            url: settings.url.clone(),
            headers: settings.headers.clone(),
            sends_environment_headers: settings.sends_environment_headers,
            takes_gzip: exporter_names("COMPRESSION").iter().any(|name| std::env::var_os(name).is_some()),
            sends_gzip: settings.is_compressed,
            is_shutting_down: Arc::default(),
            last_result: Arc::default(),
        })
    }

    pub(crate) fn takes_gzip(&self) -> bool {
        self.takes_gzip
    }

    /// Stops retrying requests that get no response, so that a collector that has gone does not delay the exit.
    pub(crate) fn begin_shutdown(&self) {
        self.is_shutting_down.store(true, Ordering::Relaxed);
    }

    /// Returns the number of spans that the latest response rejected, or the error of the latest request.
    pub(crate) fn take_last_result(&self) -> Option<Result<usize, String>> {
        self.last_result.lock().take()
    }

    fn prepare(&self, request: Request<Bytes>) -> Result<reqwest::Request, HttpError> {
        let (parts, mut body) = request.into_parts();
        if self.takes_gzip && !self.sends_gzip {
            let mut plain = Vec::new();
            GzDecoder::new(&*body).read_to_end(&mut plain)?;
            body = plain.into();
        }
        let mut request = self.client.post(self.url.clone()).body(body).build()?;
        // The library always adds the environment's headers, and they can replace any of its own.
        let mut headers = if self.sends_environment_headers { parts.headers } else { HeaderMap::new() };
        headers.insert(USER_AGENT, HeaderValue::from_static(concat!("outbox/", env!("CARGO_PKG_VERSION"))));
        headers.extend(self.headers.clone());
        // These are the credentials from the URL.
        headers.extend(std::mem::take(request.headers_mut()));
        headers.values_mut().for_each(|value| value.set_sensitive(true));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        match self.sends_gzip {
            true => headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip")),
            false => headers.remove(CONTENT_ENCODING),
        };
        *request.headers_mut() = headers;
        Ok(request)
    }
}

#[async_trait::async_trait]
impl HttpClient for Transport {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let mut reply = Response::builder();
        let (status, result) = match self.client.execute(self.prepare(request)?).await {
            Ok(response) if response.status().is_success() => {
                (StatusCode::OK, Ok(rejected_spans(response).await))
            }
            Ok(response) => {
                if let Some(delay) = response.headers().get(RETRY_AFTER) {
                    reply = reply.header(RETRY_AFTER, delay);
                }
                (response.status(), Err(format!("HTTP {}", response.status())))
            }
            Err(error) => {
                // The library retries only the second of these.
                let status = match self.is_shutting_down.load(Ordering::Relaxed) {
                    true => StatusCode::BAD_REQUEST,
                    false => StatusCode::BAD_GATEWAY,
                };
                (status, Err(cause(&error.without_url())))
            }
        };
        *self.last_result.lock() = Some(result);
        Ok(reply.status(status).body(Bytes::new())?)
    }
}

impl std::fmt::Debug for Transport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}

/// Reads the count of a partial success. The collector's message is not used, because it could quote a header.
async fn rejected_spans(mut response: reqwest::Response) -> usize {
    let mut body = Vec::new();
    while body.len() < MAX_RESPONSE_BYTES
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend_from_slice(&chunk);
    }
    let partial =
        ExportTraceServiceResponse::decode(&*body).ok().and_then(|response| response.partial_success);
    partial.and_then(|partial| partial.rejected_spans.try_into().ok()).unwrap_or(0)
}

/// Returns the innermost error, because the outer ones only say that a request has failed.
fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}
