//! Sends a batch as HTTP requests, with immediate retries after overload or a lost connection.

use std::sync::Arc;
use std::time::Duration;

use reqwest::{Client, Request, Response};
use time::OffsetDateTime;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use super::connection::Endpoint;
use super::{Http, errors};
use crate::batch::deliver_keyed;
use crate::{ErrorKind, Message, Progress, Report, Scope, SendError, SendResult, Sink};

/// The maximum number of response body bytes to read. The body is read only to make the connection reusable.
const DRAIN_BYTES: usize = 64 * 1024;
/// The maximum time to spend reading a response body.
const DRAIN_TIME: Duration = Duration::from_millis(250);

/// The maximum number of times that one batch sends an event that gets overload responses.
const TRIES: u32 = 4;

/// A batch of up to this many events is too small to show whether the receiver is healthy.
const FEW: usize = 2;

/// The state shared by all requests of a batch.
struct Sending<'u> {
    endpoint: Arc<Endpoint>,
    /// When the batch started. Signatures use the claim's database time plus the time since then, because the
    /// relay's clock may be wrong and receivers reject inaccurate timestamps.
    began: Instant,
    progress: &'u Progress,
    /// The receiver's number of consecutive failures when the batch started.
    refusals: usize,
    /// Whether the batch has too few independent events to show that the receiver is healthy.
    is_alone: bool,
}

impl Sending<'_> {
    /// Returns the deadline for requests. It is just before the batch's deadline, after which results are
    /// lost.
    fn end(&self) -> Instant {
        self.progress.deadline() - Duration::from_millis(5)
    }

    /// Returns whether the batch must stop starting requests.
    fn is_over(&self) -> bool {
        self.progress.is_over() || self.is_at_its_end()
    }

    /// Returns whether the batch has run out of time and `sent` was in the second half of that time.
    fn is_late(&self, sent: Instant) -> bool {
        self.is_at_its_end() && sent - self.began > self.end().saturating_duration_since(sent)
    }

    fn is_at_its_end(&self) -> bool {
        Instant::now() >= self.end()
    }
}

impl Http {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let sending = Sending {
            endpoint: self.endpoint.get(),
            began: Instant::now(),
            progress,
            refusals: self.pace.in_a_row(),
            is_alone: batch.len() <= FEW
                || batch.windows(2).all(|two| two[0].event.key() == two[1].event.key()),
        };
        deliver_keyed(batch, progress, self.concurrency, |message| self.send(message, &sending)).await
    }

    /// Sends one message, retrying at lower concurrency if the receiver is overloaded.
    ///
    /// Leaves the message unsent if many consecutive requests have already failed.
    async fn send(&self, message: &Message<'_>, batch: &Sending<'_>) -> Report {
        let mut tries = 0;
        loop {
            let slot = timeout_at(batch.progress.deadline(), self.pace.slot()).await;
            let sent = Instant::now();
            if slot.is_err() || batch.is_over() || self.pace.is_in_trouble(batch.refusals) {
                return Report::new(SendResult::Unsent, sent);
            }
            let mut seen = self.post(message, batch).await;
            self.note(&seen);
            drop(slot);
            tries += 1;
            let is_in_trouble = self.pace.is_in_trouble(batch.refusals);
            if let SendResult::Refused(complaint @ SendError { about: ErrorKind::Load, .. }) = &mut seen {
                if is_in_trouble {
                    complaint.about = ErrorKind::Sink;
                } else if tries < TRIES && complaint.retry_after.is_none() && self.pace.takes_some() {
                    continue;
                }
            }
            let place = match &seen {
                // If the receiver forwards events, a single destination behind it may be unavailable.
                SendResult::Accepted { .. }
                | SendResult::Silent { .. }
                | SendResult::Refused(SendError { about: ErrorKind::Place, .. }) => self.place(message),
                _ => Scope::Sink,
            };
            return Report::new(seen, sent).at(place);
        }
    }

    async fn post(&self, message: &Message<'_>, batch: &Sending<'_>) -> SendResult {
        let Endpoint { client, anew, template, .. } = &*batch.endpoint;
        let request = || template.request(message, message.claimed_at + batch.began.elapsed());
        let sent = Instant::now();
        let mut response = match request() {
            Ok(request) => self.execute(client, request, batch).await,
            Err(error) => return SendResult::Refused(error.into()),
        };
        // Retry a lost connection once without counting an attempt. The receiver may have closed an idle
        // connection or restarted. Use a new connection, because other idle ones may be closed too.
        if matches!(&response, Ok(Err(error)) if errors::is_lost(error))
            && !batch.is_over()
            && let Ok(again) = request()
        {
            response = self.execute(anew, again, batch).await;
        }
        match response {
            // The request started late and the receiver was still accepting others, so this is not a failure.
            Err(_) if batch.is_late(sent) && self.pace.has_accepted_since(sent) => SendResult::Unsent,
            Err(_) if batch.is_at_its_end() => {
                SendResult::Silent { error: "no answer before the deadline".to_owned() }
            }
            Err(_) => {
                let time = self.request_timeout;
                SendResult::Silent { error: format!("no response within the `request_timeout` of {time:?}") }
            }
            Ok(Err(error)) => self.hung_up(&error, batch).await,
            Ok(Ok(response)) => {
                let (status, headers) = (response.status(), response.headers());
                let destination = message.destination.as_deref();
                let seen = errors::to_response(status, headers, destination, OffsetDateTime::now_utc());
                drain(response, batch.progress.deadline()).await;
                seen
            }
        }
    }

    /// Updates the concurrency limiter with the result of a request.
    fn note(&self, seen: &SendResult) {
        match seen {
            SendResult::Accepted { .. } => self.pace.accepted(),
            SendResult::Refused(SendError { about: ErrorKind::Load, .. }) => self.pace.one_too_many(),
            SendResult::Refused(SendError { about: ErrorKind::Sink, .. }) => self.pace.gone(),
            SendResult::Silent { .. } => self.pace.failed(),
            _ => {}
        }
    }

    /// Returns the result for a request that failed with a transport error.
    ///
    /// If the connection was lost and no other events can show whether the receiver is healthy, this sends a
    /// HEAD request. Any response suggests that the event caused the failure.
    async fn hung_up(&self, error: &reqwest::Error, batch: &Sending<'_>) -> SendResult {
        let seen = errors::without_response(&batch.endpoint.origin, error);
        match (&seen, batch.is_alone) {
            (SendResult::Silent { error }, true) => {
                match self.execute(&batch.endpoint.anew, batch.endpoint.template.probe(), batch).await {
                    Ok(Ok(_)) => SendResult::refused(ErrorKind::Unclear, error.as_str()),
                    _ => seen,
                }
            }
            _ => seen,
        }
    }

    async fn execute(
        &self,
        client: &Client,
        request: Request,
        batch: &Sending<'_>,
    ) -> Result<reqwest::Result<Response>, Elapsed> {
        let end = (Instant::now() + self.request_timeout).min(batch.end());
        timeout_at(end, client.execute(request)).await
    }
}

/// Reads and discards the response body, so that the connection can be reused.
///
/// Does nothing close to the deadline, where waiting could turn a received response into a timeout.
async fn drain(mut response: Response, deadline: Instant) {
    let until = Instant::now() + DRAIN_TIME;
    if until >= deadline {
        return;
    }
    let mut left = DRAIN_BYTES;
    while let Ok(Ok(Some(chunk))) = timeout_at(until, response.chunk()).await {
        match left.checked_sub(chunk.len()) {
            Some(less) => left = less,
            None => return,
        }
    }
}
