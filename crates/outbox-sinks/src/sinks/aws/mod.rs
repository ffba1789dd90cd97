//! The Amazon SQS and SNS sinks (`type = "sqs"` and `type = "sns"`), and IAM authentication for MSK.
//!
//! SQS and SNS accept up to ten messages per request, and can reject one of them while accepting the next. To
//! preserve order, at most one message per ordering key is in flight. The two sinks share everything except their
//! API calls, which are behind the [`Service`] trait.

mod check;
mod client_cache;
mod config;
mod connection;
mod errors;
mod message;
#[cfg(feature = "kafka-aws")]
pub(crate) mod msk;
mod publish;
mod region;
mod request_groups;
mod sdk;
mod service;
#[cfg(feature = "sns")]
pub(crate) mod sns;
#[cfg(feature = "sqs")]
pub(crate) mod sqs;

use std::sync::{Arc, Once};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::config::Options;
use self::connection::Connection;
use self::region::SinkRegion;
use self::request_groups::MAX_ENTRIES;
use self::service::Service;
use crate::interface::{InternalSink, Message, Progress, Report, SendError, SendMode, Sink};
use crate::shared::secrets::reload::Reloading;

/// Delivers to the AWS service `S`.
struct Aws<S> {
    connection: Reloading<Connection<S>>,
    region: SinkRegion,
    /// The slots for requests in flight, shared by all batches.
    permits: Semaphore,
    concurrency: usize,
    request_timeout: Duration,
    max_message_bytes: usize,
    name: String,
    packed_headers_warning: Once,
}

impl<S: Service> Aws<S> {
    /// Creates the sink without connecting or looking for credentials.
    fn build(name: &str, options: &Options) -> Result<Arc<dyn Sink>, String> {
        options.validate().map_err(|problem| format!("sinks.{name}: {problem}"))?;
        let concurrency = options.concurrency as usize;
        Ok(Arc::new(Self {
            connection: Reloading::new(name, options, Connection::new)?,
            region: SinkRegion::new(options.region.clone()),
            permits: Semaphore::new(concurrency),
            concurrency,
            request_timeout: options.request_timeout,
            max_message_bytes: options.max_message_bytes.unwrap_or(S::DEFAULT_MAX_MESSAGE_BYTES) as usize,
            name: name.to_owned(),
            packed_headers_warning: Once::new(),
        }))
    }
}

#[async_trait]
impl<S: Service> InternalSink for Aws<S> {
    fn kind(&self) -> &'static str {
        S::KIND
    }

    fn needs_destination(&self) -> bool {
        true
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.send_all(batch, progress).await
    }

    fn send_mode(&self) -> SendMode {
        SendMode::Requests(self.concurrency * MAX_ENTRIES)
    }

    fn validate_destination(&self, destination: &str) -> Result<(), String> {
        S::validate(destination)?;
        self.region.validate::<S>(destination)
    }

    fn order_warning(&self, destination: &str) -> Option<String> {
        check::order_warning::<S>(destination)
    }

    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        check::health(&self.connection.get(), &self.region, deadline).await
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        self.check_health(deadline).await.map(drop)
    }

    async fn look_up(&self, destination: &str, deadline: Instant) -> Result<Option<String>, String> {
        check::look_up(&self.connection.get(), &self.region, destination, deadline).await.map(Some)
    }
}
