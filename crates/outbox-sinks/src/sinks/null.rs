//! The `null` sink, which acknowledges and discards every event. Intended for benchmarks and dry runs.

use std::sync::Arc;

use async_trait::async_trait;
use serde::Deserialize;
use tokio::time::Instant;

use crate::interface::{InternalSink, Message, Progress, Report, SendError, SendResult, Sink};

/// The configuration of the null sink, which has no options.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {}

impl Config {
    /// Creates the sink.
    ///
    /// # Errors
    /// This function never fails.
    pub(crate) fn build(&self, _name: &str) -> Result<Arc<dyn Sink>, String> {
        Ok(Arc::new(Null))
    }
}

/// A sink that acknowledges and discards every event.
#[derive(Debug)]
pub(crate) struct Null;

#[async_trait]
impl InternalSink for Null {
    fn kind(&self) -> &'static str {
        "null"
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let now = Instant::now();
        let result = if now < progress.deadline() {
            SendResult::Accepted { receipt: None }
        } else {
            SendResult::Unsent
        };
        vec![Report::new(result, now); batch.len()]
    }

    async fn check_health(&self, _deadline: Instant) -> Result<String, SendError> {
        Ok("acknowledges and discards every event".to_owned())
    }
}
