//! Sends a batch as HTTP requests, with an immediate retry after a lost connection.

use std::sync::Arc;
use std::time::Duration;

use reqwest::Response;
use time::OffsetDateTime;
use tokio::time::{Instant, timeout_at};

use super::connection::Endpoint;
use super::{Http, errors};
use crate::interface::{ErrorKind, Message, Progress, Report, SendResult};
use crate::shared::sending::requests::Requests;

/// The maximum number of response body bytes to read. The body is read only to make the connection reusable.
const MAX_DRAIN_BYTES: usize = 64 * 1024;
/// The maximum time to spend reading a response body.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);

/// A batch of up to this many events is too small to show whether the receiver is healthy.
const SMALL_BATCH_SIZE: usize = 2;

/// The state shared by all requests of a batch.
struct BatchContext<'u> {
    endpoint: Arc<Endpoint>,
    requests: Requests<'u>,
    /// Whether to test the receiver with a HEAD request after a connection is lost. Set if the batch is very
    /// small or has only one key, because there are then too few other results to compare with.
    needs_probe: bool,
}

impl Http {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let context = BatchContext {
            endpoint: self.endpoint.get(),
            requests: Requests::new(&self.limiter, progress, Some(self.request_timeout)),
            needs_probe: batch.len() <= SMALL_BATCH_SIZE
                || batch.windows(2).all(|two| two[0].event.key() == two[1].event.key()),
        };
        context.requests.send_all(batch, |message| context.post(message)).await
    }
}

impl BatchContext<'_> {
    async fn post(&self, message: &Message<'_>) -> SendResult {
        let Endpoint { client, unpooled_client, template, .. } = &*self.endpoint;
        // A signature's timestamp is based on the database time of the claim. The relay's wall clock may be wrong,
        // and receivers reject inaccurate timestamps.
        let request = || template.request(message, message.claimed_at + self.requests.began.elapsed());
        let mut response = match request() {
            Ok(request) => self.requests.with_timeout(client.execute(request)).await,
            Err(error) => return SendResult::Refused(error.into()),
        };
        // If the connection was lost, resend the request once without counting an attempt. The receiver may
        // have closed an idle connection or restarted. Use a new connection, because other idle ones may be
        // closed too.
        if matches!(&response, Ok(Err(error)) if errors::is_connection_lost(error))
            && !self.requests.is_over()
            && let Ok(again) = request()
        {
            response = self.requests.with_timeout(unpooled_client.execute(again)).await;
        }
        match response {
            Err(timeout) => timeout,
            Ok(Err(error)) => self.handle_transport_error(&error).await,
            Ok(Ok(response)) => {
                let (status, headers) = (response.status(), response.headers());
                let destination = message.destination.as_deref();
                let result = errors::response_result(status, headers, destination, OffsetDateTime::now_utc());
                drain(response, self.requests.progress.deadline()).await;
                result
            }
        }
    }

    /// Returns the result for a request that failed with a transport error.
    ///
    /// After a lost connection, the batch may have too few other events to show whether the receiver is
    /// healthy. In that case, this method sends a HEAD request. If the receiver responds, the event itself
    /// probably caused the failure.
    async fn handle_transport_error(&self, error: &reqwest::Error) -> SendResult {
        let result = errors::transport_error_result(&self.endpoint.origin, error);
        match (&result, self.needs_probe) {
            (SendResult::Silent { error }, true) => {
                let probe = self.endpoint.unpooled_client.execute(self.endpoint.template.probe());
                match self.requests.with_timeout(probe).await {
                    Ok(Ok(_)) => SendResult::refused(ErrorKind::Unclear, error.as_str()),
                    _ => result,
                }
            }
            _ => result,
        }
    }
}

/// Reads and discards the response body, so that the connection can be reused.
///
/// Skips the body if the deadline is near. Waiting for the body could make the request time out even though
/// its status has already arrived.
pub(crate) async fn drain(mut response: Response, deadline: Instant) {
    let until = Instant::now() + DRAIN_TIMEOUT;
    if until >= deadline {
        return;
    }
    let mut left = MAX_DRAIN_BYTES;
    while let Ok(Ok(Some(chunk))) = timeout_at(until, response.chunk()).await {
        match left.checked_sub(chunk.len()) {
            Some(less) => left = less,
            None => return,
        }
    }
}
