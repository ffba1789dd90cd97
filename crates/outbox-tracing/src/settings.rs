//! Combines the `[tracing]` table with the `OTEL_*` variables.
//!
//! The variables are often meant for the application next to the relay. An unusable one is therefore reported and
//! ignored, unless it is the endpoint that the configuration refers to.

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_otlp::{OTEL_EXPORTER_OTLP_PROTOCOL_HTTP_PROTOBUF, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, ResourceDetector};
use percent_encoding::percent_decode_str;
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use crate::TracingOptions;
use crate::environment::{Variable, exporter_variable, variable};
use crate::options::DEFAULT_SERVICE_NAME;

/// The value of `tracing.endpoint` that selects the environment's collector.
const FROM_ENVIRONMENT: &str = "env";
const TRACES_PATH: &str = "/v1/traces";

pub(crate) const DEFAULT_ENDPOINT: &str = "http://localhost:4318";
const DEFAULT_TIMEOUT_MILLIS: u32 = 10_000;
const DEFAULT_EXPORT_INTERVAL_MILLIS: u32 = 1000;
const DEFAULT_MAX_QUEUED_SPANS: u32 = 8192;
const DEFAULT_MAX_SPANS_PER_REQUEST: u32 = 512;

/// The SDK allocates its whole queue at startup, so a mistyped size could exhaust the memory.
const MAX_NUMBER: u32 = 1 << 20;

pub(crate) struct ExportSettings {
    pub(crate) url: Url,
    /// The headers in `tracing.headers`.
    pub(crate) headers: HeaderMap,
    /// Whether the environment's headers are meant for this collector.
    pub(crate) sends_environment_headers: bool,
    pub(crate) is_compressed: bool,
    pub(crate) timeout: Duration,
    pub(crate) export_interval: Duration,
    pub(crate) max_queued_spans: usize,
    pub(crate) max_spans_per_request: usize,
    /// One message for each variable that is set but not used. The messages contain no values.
    pub(crate) ignored: Vec<String>,
}

impl ExportSettings {
    pub(crate) fn new(options: &TracingOptions) -> Result<Self, String> {
        let url = match options.endpoint.expose() {
            FROM_ENVIRONMENT => environment_url()?,
            endpoint => with_traces_path(http_url(endpoint).ok_or_else(|| {
                format!(
                    "tracing.endpoint = \"{}\" is not an HTTP URL: use the collector's OTLP/HTTP address, such as \
                     \"http://127.0.0.1:4318\", or \"env\" or \"off\"",
                    options.endpoint
                )
            })?),
        };
        let mut ignored = Vec::new();
        let mut ignore = |variable: Option<Variable>, reason: &str| {
            ignored.extend(variable.map(|Variable { name, .. }| format!("{name} is ignored: {reason}")));
        };
        let is_same_collector = environment_url().is_ok_and(|other| other.origin() == url.origin());
        ignore(
            exporter_variable("HEADERS").filter(|_| !is_same_collector),
            "tracing.endpoint is not the environment's collector; set tracing.headers, or give \
             OTEL_EXPORTER_OTLP_ENDPOINT the same scheme, host and port",
        );
        ignore(
            exporter_variable("PROTOCOL").filter(|protocol| {
                is_same_collector && protocol.value != OTEL_EXPORTER_OTLP_PROTOCOL_HTTP_PROTOBUF
            }),
            "the relay supports only http/protobuf",
        );
        let compression =
            exporter_variable("COMPRESSION").filter(|one| !one.value.eq_ignore_ascii_case("none"));
        let is_compressed = compression.as_ref().is_some_and(|one| one.value.eq_ignore_ascii_case("gzip"));
        ignore(compression.filter(|_| !is_compressed), "use gzip or none");
        let mut number = |variable: Option<Variable>, default: u32| {
            let number = variable.as_ref().and_then(|variable| variable.value.parse().ok());
            let number = number.filter(|number| (1..=MAX_NUMBER).contains(number));
            ignore(variable.filter(|_| number.is_none()), &format!("use a number from 1 to {MAX_NUMBER}"));
            number.unwrap_or(default)
        };
        let timeout = number(exporter_variable("TIMEOUT"), DEFAULT_TIMEOUT_MILLIS);
        let interval = number(variable("OTEL_BSP_SCHEDULE_DELAY"), DEFAULT_EXPORT_INTERVAL_MILLIS);
        let queue_size = number(variable("OTEL_BSP_MAX_QUEUE_SIZE"), DEFAULT_MAX_QUEUED_SPANS);
        let batch_size = number(variable("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"), DEFAULT_MAX_SPANS_PER_REQUEST);
        Ok(Self {
            url,
            headers: configured_headers(options)?,
            sends_environment_headers: is_same_collector,
            is_compressed,
            timeout: Duration::from_millis(timeout.into()),
            export_interval: Duration::from_millis(interval.into()),
            max_queued_spans: queue_size as usize,
            max_spans_per_request: batch_size as usize,
            ignored,
        })
    }

    /// Names the collector in messages. The rest of its URL may contain secrets.
    pub(crate) fn collector(&self) -> String {
        self.url.origin().ascii_serialization()
    }
}

/// Returns the attributes that describe this relay.
pub(crate) fn resource(options: &TracingOptions, relay: &str) -> Resource {
    let detected = EnvResourceDetector::new().detect();
    // The specification has the values percent-encoded, but the SDK does not decode them.
    let decoded = detected.iter().map(|(key, value)| {
        KeyValue::new(key.clone(), percent_decode_str(&value.as_str()).decode_utf8_lossy().into_owned())
    });
    let name = options.service_name.clone().or_else(|| Some(variable("OTEL_SERVICE_NAME")?.value));
    Resource::builder_empty()
        .with_service_name(DEFAULT_SERVICE_NAME)
        .with_attributes(decoded)
        .with_attributes(name.map(|name| KeyValue::new("service.name", name)))
        .with_attributes([
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            KeyValue::new("service.instance.id", relay.to_owned()),
        ])
        .build()
}

/// Returns the URL to which an OpenTelemetry SDK in this environment would post its spans.
fn environment_url() -> Result<Url, String> {
    let Variable { name, value } = exporter_variable("ENDPOINT")
        .unwrap_or_else(|| Variable { name: String::new(), value: DEFAULT_ENDPOINT.to_owned() });
    let url = http_url(&value).ok_or_else(|| {
        format!(
            "tracing.endpoint is \"env\", but {name} is not an HTTP URL: use the collector's OTLP/HTTP address, such as \
             http://127.0.0.1:4318"
        )
    })?;
    Ok(if name == OTEL_EXPORTER_OTLP_TRACES_ENDPOINT { url } else { with_traces_path(url) })
}

fn http_url(text: &str) -> Option<Url> {
    Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))
}

fn with_traces_path(mut url: Url) -> Url {
    let path = format!("{}{TRACES_PATH}", url.path().trim_end_matches('/').trim_end_matches(TRACES_PATH));
    url.set_path(&path);
    url
}

fn configured_headers(options: &TracingOptions) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, value) in &options.headers {
        let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value.expose()).ok());
        let (name, value) = header.ok_or_else(|| {
            format!("tracing.headers: {name:?} is not a valid HTTP header; remove spaces from the name, and line breaks from the value")
        })?;
        headers.insert(name, value);
    }
    Ok(headers)
}
