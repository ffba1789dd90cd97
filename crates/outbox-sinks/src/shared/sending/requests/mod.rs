//! Sends batches as one request per message, for the HTTP sink and for custom sinks.

mod adaptive_limit;
mod concurrency;
mod overload;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};

pub(crate) use self::concurrency::ConcurrencyLimiter;
use self::concurrency::{Rank, lane_key};
use crate::interface::{ErrorKind, Message, Progress, Report, Scope, SendResult};
use crate::shared::sending::batch::deliver_all_keys;

/// How many times an event may be sent within one batch if the receiver keeps reporting overload.
const MAX_OVERLOAD_SENDS: u32 = 4;

/// The requests of one batch.
pub(crate) struct Requests<'b> {
    limiter: &'b ConcurrencyLimiter,
    pub(crate) progress: &'b Progress,
    request_timeout: Option<Duration>,
    pub(crate) began: Instant,
}

impl<'b> Requests<'b> {
    pub(crate) fn new(
        limiter: &'b ConcurrencyLimiter,
        progress: &'b Progress,
        request_timeout: Option<Duration>,
    ) -> Self {
        Self { limiter, progress, request_timeout, began: Instant::now() }
    }

    /// Returns the deadline for requests. It is slightly earlier than the batch's deadline, so that requests
    /// can report their results before the batch is cancelled.
    fn end(&self) -> Instant {
        self.progress.deadline() - Duration::from_millis(5)
    }

    /// Returns whether the batch must stop starting requests.
    pub(crate) fn is_over(&self) -> bool {
        self.progress.is_over() || Instant::now() >= self.end()
    }

    /// Waits for a request until its time limit. The error is the result to report for a timeout.
    pub(crate) async fn with_timeout<T>(&self, request: impl Future<Output = T>) -> Result<T, SendResult> {
        let now = Instant::now();
        let limit = self.request_timeout.filter(|limit| *limit < self.end().saturating_duration_since(now));
        timeout_at(limit.map_or(self.end(), |limit| now + limit), request).await.map_err(|_| match limit {
            Some(limit) => {
                SendResult::Silent { error: format!("no response within the `request_timeout` of {limit:?}") }
            }
            None => SendResult::timed_out(),
        })
    }

    /// Calls `request` for each message, one per key at a time, and records the results as they arrive.
    pub(crate) async fn send_all<'m, Fut: Future<Output = SendResult>>(
        &self,
        batch: &'m [Message<'m>],
        request: impl Fn(&'m Message<'m>) -> Fut,
    ) -> Vec<Report> {
        let request = &request;
        let send = |message| async move {
            let report = self.send(message, || request(message)).await;
            if !report.seen.is_accepted() {
                self.progress.failed(message, &report);
            }
            report
        };
        deliver_all_keys(batch, self.progress, send).await
    }

    /// Sends one message, retrying at lower concurrency if the receiver is overloaded.
    ///
    /// Leaves the message unsent if many consecutive requests have already failed.
    async fn send<Fut: Future<Output = SendResult>>(
        &self,
        message: &Message<'_>,
        request: impl Fn() -> Fut,
    ) -> Report {
        let lane = lane_key(message);
        let rank = match self.progress.is_ordered() {
            true => Rank::Seq(message.event.seq),
            false => Rank::Key(BuildHasherDefault::<DefaultHasher>::default().hash_one(message.event.key())),
        };
        let mut tries = 0;
        loop {
            let slot = tokio::select! {
                biased;
                slot = self.limiter.slot(&lane, rank) => Some(slot),
                () = self.progress.stopped() => None,
                () = sleep_until(self.end()) => None,
            };
            let sent = Instant::now();
            let Some(slot) = slot.filter(|slot| !self.is_over() && !slot.is_unavailable(self.began)) else {
                return Report::new(SendResult::Unsent, sent);
            };
            let result = request().await;
            slot.record(&result);
            let has_capacity = slot.is_partly_available();
            slot.finish();
            tries += 1;
            let scope = match &result {
                SendResult::Refused(error) => match error.about {
                    ErrorKind::Load | ErrorKind::Throttled
                        if has_capacity && tries < MAX_OVERLOAD_SENDS && error.retry_after.is_none() =>
                    {
                        continue;
                    }
                    ErrorKind::Sink | ErrorKind::Authentication => Scope::Sink,
                    _ => scope(message),
                },
                _ => scope(message),
            };
            return Report::new(result, sent).at(scope);
        }
    }
}

/// Returns [`Scope::Destination`] if the message has a destination. The receiver may forward events to several
/// destinations, which can fail independently.
pub(crate) fn scope(message: &Message<'_>) -> Scope {
    if message.destination.is_some() { Scope::Destination } else { Scope::Sink }
}
