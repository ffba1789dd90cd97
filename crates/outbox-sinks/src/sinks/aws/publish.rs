//! Sends a batch as concurrent requests, and retries those that fail for a transient reason.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use outbox_store::ExponentialBackoff;
use tokio::time::{Instant, sleep, sleep_until};

use super::Aws;
use super::connection::Connection;
use super::errors::Failure;
use super::message::Entry;
use super::request_groups::{Request, RequestGroups};
use super::service::{EntryResult, Service};
use crate::interface::{ErrorKind, Message, Progress, Report, Scope, SendResult};
use crate::shared::error::Unsendable;
use crate::shared::sending::batch::destination;

/// The maximum number of times that a request is sent within one batch.
const MAX_SENDS: u32 = 4;
const RETRY_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(100), longest: Duration::from_millis(400) };

/// A larger request takes several of the `concurrency` slots, because the SDK keeps several copies of it in memory.
const BYTES_PER_SLOT: usize = 128 * 1024;

/// The outcome of the last time that a request was sent.
struct Response {
    sent: Instant,
    result: Result<Vec<EntryResult>, Failure>,
}

impl<S: Service> Aws<S> {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let connection = self.connection.get();
        let mut groups = RequestGroups::new(batch, progress.is_ordered());
        let mut in_flight = FuturesUnordered::new();
        let (mut used_slots, mut is_unavailable) = (0, false);
        loop {
            while used_slots < self.concurrency
                && !is_unavailable
                && !progress.is_over()
                && let Some(request) = groups.next(self.max_message_bytes, |message| self.encode(message))
            {
                let connection = &*connection;
                used_slots += self.slots(&request);
                in_flight.push(async move { (self.send(connection, &request, progress).await, request) });
            }
            let Some((response, request)) = in_flight.next().await else { return groups.into_reports() };
            used_slots -= self.slots(&request);
            let Some(Response { sent, result }) = response else { continue };
            let kind = result.as_ref().err().map(Failure::kind);
            if matches!(kind, Some(ErrorKind::Message | ErrorKind::Content)) && request.entries.len() > 1 {
                groups.isolate(request);
                continue;
            }
            let (scope, subject) = if matches!(kind, Some(ErrorKind::Sink | ErrorKind::Authentication)) {
                is_unavailable = true;
                (Scope::Sink, connection.address())
            } else {
                (Scope::Destination, format!("{} {}", S::DESTINATION, request.destination))
            };
            for (position, index) in request.indices.into_iter().enumerate() {
                let report = Report::new(entry_result(&result, position, &subject), sent).at(scope);
                if report.seen.is_accepted() {
                    progress.accepted(index, report.clone());
                } else {
                    progress.failed(&batch[index], &report);
                }
                groups.record(index, report);
            }
        }
    }

    fn slots(&self, request: &Request<'_>) -> usize {
        let bytes: usize = request.entries.iter().map(Entry::size).sum();
        bytes.div_ceil(BYTES_PER_SLOT).clamp(1, self.concurrency)
    }

    fn encode(&self, message: &Message<'_>) -> Result<Entry, Unsendable> {
        S::validate(destination(message).unwrap_or_default())?;
        let entry = Entry::new(message, self.max_message_bytes)?;
        if entry.has_packed_headers() {
            self.packed_headers_warning.call_once(|| {
                tracing::warn!(
                    sink = self.name,
                    id = %message.event.id,
                    "some headers were packed into the outbox-headers attribute; subscription filters cannot see them"
                );
            });
        }
        Ok(entry)
    }

    /// Sends a request, with up to `MAX_SENDS` attempts if it fails transiently.
    /// Returns `None` if the batch ended before the first attempt.
    async fn send(
        &self,
        connection: &Connection<S>,
        request: &Request<'_>,
        progress: &Progress,
    ) -> Option<Response> {
        let mut response = None;
        for failures in 0..MAX_SENDS {
            // A request holds no permit during its backoff, so a throttled destination does not delay the others.
            let permit = async {
                if failures > 0 {
                    sleep(RETRY_BACKOFF.pause(failures, rand::random())).await;
                }
                self.permits.acquire_many(self.slots(request) as u32).await
            };
            let _permit = tokio::select! {
                biased;
                permit = permit => permit,
                () = progress.stopped() => break,
                () = sleep_until(progress.deadline()) => break,
            };
            if progress.is_over() {
                break;
            }
            let sent = Instant::now();
            let deadline = progress.deadline().min(sent + self.request_timeout);
            let result = connection
                .call(deadline, |client| async move {
                    self.region.record(client.region());
                    self.region.validate::<S>(request.destination).map_err(Failure::OtherRegion)?;
                    client.send(request.destination, &request.entries).await
                })
                .await;
            let is_transient = result.as_ref().is_err_and(Failure::is_transient);
            response = Some(Response { sent, result });
            if !is_transient {
                break;
            }
        }
        response
    }
}

/// Returns the result for the entry at `position`. Only an entry that the response lists as successful is delivered.
fn entry_result(response: &Result<Vec<EntryResult>, Failure>, position: usize, subject: &str) -> SendResult {
    let results = match response {
        Ok(results) => results,
        Err(failure) => return failure.result(subject),
    };
    match results.iter().find(|(id, _)| id.parse() == Ok(position)) {
        Some((_, Ok(message_id))) => SendResult::Accepted { receipt: Some(message_id.clone()) },
        Some((_, Err(failure))) => failure.result(subject),
        None => {
            SendResult::Silent { error: format!("{subject}: the response has no result for this message") }
        }
    }
}
