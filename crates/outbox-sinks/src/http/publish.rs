//! Sends a batch as HTTP requests, with immediate retries after overload or a lost connection.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use reqwest::{Client, Request, Response};
use time::OffsetDateTime;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::concurrency::{Rank, lane_key};
use super::connection::Endpoint;
use super::{Http, errors};
use crate::batch::deliver_all_keys;
use crate::{ErrorKind, Message, Progress, Report, Scope, SendResult, Sink};

/// The maximum number of response body bytes to read. The body is read only to make the connection reusable.
const MAX_DRAIN_BYTES: usize = 64 * 1024;
/// The maximum time to spend reading a response body.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);

/// How many times an event may be sent within one batch if the receiver keeps reporting overload.
const MAX_OVERLOAD_SENDS: u32 = 4;

/// A batch of up to this many events is too small to show whether the receiver is healthy.
const SMALL_BATCH_SIZE: usize = 2;

/// The state shared by all requests of a batch.
struct BatchContext<'u> {
    endpoint: Arc<Endpoint>,
    /// When the batch started. A signature's timestamp is the database time of the claim plus the time
    /// elapsed since `began`. The relay's wall clock is not used, because it may be wrong and receivers
    /// reject inaccurate timestamps.
    began: Instant,
    progress: &'u Progress,
    /// Whether to test the receiver with a HEAD request after a connection is lost. Set if the batch is very
    /// small or has only one key, because there are then too few other results to compare with.
    needs_probe: bool,
}

impl BatchContext<'_> {
    /// Returns the deadline for requests. It is slightly earlier than the batch's deadline, so that requests
    /// can report their results before the batch is cancelled.
    fn end(&self) -> Instant {
        self.progress.deadline() - Duration::from_millis(5)
    }

    /// Returns whether the batch must stop starting requests.
    fn is_over(&self) -> bool {
        self.progress.is_over() || self.is_expired()
    }

    fn is_expired(&self) -> bool {
        Instant::now() >= self.end()
    }
}

impl Http {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let context = BatchContext {
            endpoint: self.endpoint.get(),
            began: Instant::now(),
            progress,
            needs_probe: batch.len() <= SMALL_BATCH_SIZE
                || batch.windows(2).all(|two| two[0].event.key() == two[1].event.key()),
        };
        let context = &context;
        let send = |message| async move {
            let report = self.send(message, context).await;
            if !report.seen.is_accepted() {
                progress.failed(message, &report);
            }
            report
        };
        deliver_all_keys(batch, progress, send).await
    }

    /// Sends one message, retrying at lower concurrency if the receiver is overloaded.
    ///
    /// Leaves the message unsent if many consecutive requests have already failed.
    async fn send(&self, message: &Message<'_>, batch: &BatchContext<'_>) -> Report {
        let lane = lane_key(message);
        let rank = match batch.progress.is_ordered() {
            true => Rank::Seq(message.event.seq),
            false => Rank::Key(BuildHasherDefault::<DefaultHasher>::default().hash_one(message.event.key())),
        };
        let mut tries = 0;
        loop {
            let slot = tokio::select! {
                biased;
                slot = self.limiter.slot(&lane, rank) => Some(slot),
                () = batch.progress.stopped() => None,
                () = sleep_until(batch.end()) => None,
            };
            let sent = Instant::now();
            let Some(slot) = slot.filter(|slot| !batch.is_over() && !slot.is_unavailable(batch.began)) else {
                return Report::new(SendResult::Unsent, sent);
            };
            let result = self.post(message, batch).await;
            slot.record(&result);
            let has_capacity = slot.is_partly_available();
            slot.finish();
            tries += 1;
            let scope = match &result {
                SendResult::Refused(error) => match error.about {
                    ErrorKind::Load
                        if has_capacity && tries < MAX_OVERLOAD_SENDS && error.retry_after.is_none() =>
                    {
                        continue;
                    }
                    // Only a connection failure concerns the whole receiver. It may forward events to several
                    // destinations that fail independently.
                    ErrorKind::Sink => Scope::Sink,
                    _ => self.place(message),
                },
                _ => self.place(message),
            };
            return Report::new(result, sent).at(scope);
        }
    }

    async fn post(&self, message: &Message<'_>, batch: &BatchContext<'_>) -> SendResult {
        let Endpoint { client, unpooled_client, template, .. } = &*batch.endpoint;
        let request = || template.request(message, message.claimed_at + batch.began.elapsed());
        let mut response = match request() {
            Ok(request) => self.execute(client, request, batch).await,
            Err(error) => return SendResult::Refused(error.into()),
        };
        // If the connection was lost, resend the request once without counting an attempt. The receiver may
        // have closed an idle connection or restarted. Use a new connection, because other idle ones may be
        // closed too.
        if matches!(&response, Ok(Err(error)) if errors::is_connection_lost(error))
            && !batch.is_over()
            && let Ok(again) = request()
        {
            response = self.execute(unpooled_client, again, batch).await;
        }
        match response {
            Err(_) if batch.is_expired() => {
                SendResult::Silent { error: "no response before the deadline".to_owned() }
            }
            Err(_) => {
                let time = self.request_timeout;
                SendResult::Silent { error: format!("no response within the `request_timeout` of {time:?}") }
            }
            Ok(Err(error)) => self.handle_transport_error(&error, batch).await,
            Ok(Ok(response)) => {
                let (status, headers) = (response.status(), response.headers());
                let destination = message.destination.as_deref();
                let result = errors::response_result(status, headers, destination, OffsetDateTime::now_utc());
                drain(response, batch.progress.deadline()).await;
                result
            }
        }
    }

    /// Returns the result for a request that failed with a transport error.
    ///
    /// After a lost connection, the batch may have too few other events to show whether the receiver is
    /// healthy. In that case, this method sends a HEAD request. If the receiver responds, the event itself
    /// probably caused the failure.
    async fn handle_transport_error(&self, error: &reqwest::Error, batch: &BatchContext<'_>) -> SendResult {
        let result = errors::transport_error_result(&batch.endpoint.origin, error);
        match (&result, batch.needs_probe) {
            (SendResult::Silent { error }, true) => {
                match self
                    .execute(&batch.endpoint.unpooled_client, batch.endpoint.template.probe(), batch)
                    .await
                {
                    Ok(Ok(_)) => SendResult::refused(ErrorKind::Unclear, error.as_str()),
                    _ => result,
                }
            }
            _ => result,
        }
    }

    async fn execute(
        &self,
        client: &Client,
        request: Request,
        batch: &BatchContext<'_>,
    ) -> Result<reqwest::Result<Response>, Elapsed> {
        let end = (Instant::now() + self.request_timeout).min(batch.end());
        timeout_at(end, client.execute(request)).await
    }
}

/// Reads and discards the response body, so that the connection can be reused.
///
/// Skips the body if the deadline is near. Waiting for the body could make the request time out even though
/// its status has already arrived.
pub(super) async fn drain(mut response: Response, deadline: Instant) {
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
