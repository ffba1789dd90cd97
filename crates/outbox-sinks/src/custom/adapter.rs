//! Implements the relay's batch interface, [`InternalSink`], for a [`CustomSink`].

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::FutureExt;
use tokio::time::{Instant, timeout_at};

use super::custom_sink::CustomSink;
use crate::interface::report::TIMEOUT_ERROR;
use crate::interface::{
    ErrorKind, InternalSink, Message, Progress, Report, Scope, SendError, SendMode, SendResult, Sink,
};
use crate::shared::options::{check_concurrency, check_timeout};
use crate::shared::secrets::reload::Reloading;
use crate::shared::secrets::secret::{HIDDEN, MIN_SECRET_BYTES, Secret};
use crate::shared::sending::requests::{self, ConcurrencyLimiter, Requests};

pub(super) const PANIC_ERROR: &str = "the sink panicked; the relay's log has the details";
const CREDENTIALS_TIMEOUT_ERROR: &str =
    "timed out while fetching credentials; check the service that issues them";

/// Converts a custom sink for use in an embedded relay. `kind` is the type that `outbox relays` shows for it.
///
/// # Errors
/// Returns an error if the sink's concurrency or request timeout is out of range.
pub fn into_sink(kind: &'static str, sink: impl CustomSink) -> Result<Arc<dyn Sink>, String> {
    Ok(adapt(kind, Reloading::fixed(Instance::new(sink, Vec::new())?)))
}

pub(super) fn adapt<S: CustomSink>(kind: &'static str, instance: Reloading<Instance<S>>) -> Arc<dyn Sink> {
    let concurrency = instance.cached().sink.concurrency() as usize;
    Arc::new(Adapter { kind, instance, concurrency, limiter: ConcurrencyLimiter::new(concurrency) })
}

/// A custom sink, and the secrets that it was created with.
pub(super) struct Instance<S> {
    sink: S,
    secrets: Vec<Secret>,
}

impl<S: CustomSink> Instance<S> {
    pub(super) fn new(sink: S, secrets: Vec<Secret>) -> Result<Self, String> {
        check_concurrency(sink.concurrency())?;
        sink.request_timeout().map_or(Ok(()), |timeout| check_timeout("request_timeout", timeout))?;
        Ok(Self { sink, secrets })
    }

    async fn authenticate(&self, deadline: Instant) -> Result<(), SendError> {
        self.call(async {
            let result = timeout_at(deadline, self.sink.authenticate()).await;
            let result = result.unwrap_or_else(|_| Err(CREDENTIALS_TIMEOUT_ERROR.to_owned()));
            result.map_err(|problem| SendError::new(ErrorKind::Authentication, problem))
        })
        .await
    }

    async fn send(&self, message: &Message<'_>, requests: &Requests<'_>) -> SendResult {
        // Late credentials must leave time for the send, because its timeout can use an attempt.
        let now = Instant::now();
        if let Err(error) = self.authenticate(now + (requests.progress.deadline() - now) / 2).await {
            return SendResult::Refused(error);
        }
        let send = async {
            if let Some(destination) = &message.destination {
                let checked = self.sink.validate_destination(destination);
                checked.map_err(|error| SendError::new(ErrorKind::Message, error))?;
            }
            self.sink.send(message).await
        };
        match requests.with_timeout(self.call(send)).await {
            Ok(Ok(receipt)) => SendResult::Accepted { receipt },
            Ok(Err(error)) => SendResult::Refused(error),
            Err(timeout) => timeout,
        }
    }

    /// Runs the sink's code. A panic counts as a server error, so a poison event cannot stop the relay, and a
    /// panic for every event is an outage that makes no dead letters.
    async fn call<T>(&self, call: impl Future<Output = Result<T, SendError>>) -> Result<T, SendError> {
        let result = AssertUnwindSafe(call)
            .catch_unwind()
            .await
            .unwrap_or_else(|_| Err(SendError::new(ErrorKind::Server, PANIC_ERROR)));
        result.map_err(|error| SendError { error: printable(&error.error, &self.secrets), ..error })
    }

    async fn run_check<T>(
        &self,
        deadline: Instant,
        call: impl Future<Output = Result<T, SendError>>,
    ) -> Result<T, SendError> {
        self.authenticate(deadline).await?;
        let result = timeout_at(deadline, self.call(call)).await;
        result.unwrap_or_else(|_| Err(SendError::new(ErrorKind::Sink, TIMEOUT_ERROR)))
    }
}

/// Returns a sink's text as one line without its secrets, because a client library's error may quote a request.
pub(super) fn printable(text: &str, secrets: &[Secret]) -> String {
    let secrets = secrets.iter().map(Secret::expose).filter(|secret| secret.len() >= MIN_SECRET_BYTES);
    secrets
        .fold(text.to_owned(), |text, secret| {
            text.replace(&format!("{secret:?}"), HIDDEN).replace(secret, HIDDEN)
        })
        .trim()
        .replace(char::is_control, " ")
}

struct Adapter<S> {
    kind: &'static str,
    instance: Reloading<Instance<S>>,
    concurrency: usize,
    limiter: ConcurrencyLimiter,
}

#[async_trait]
impl<S: CustomSink> InternalSink for Adapter<S> {
    fn kind(&self) -> &'static str {
        self.kind
    }

    fn needs_destination(&self) -> bool {
        self.instance.cached().sink.needs_destination()
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let instance = self.instance.get();
        let requests = Requests::new(&self.limiter, progress, instance.sink.request_timeout());
        requests.send_all(batch, |message| instance.send(message, &requests)).await
    }

    fn place(&self, message: &Message<'_>) -> Scope {
        requests::scope(message)
    }

    fn send_mode(&self) -> SendMode {
        SendMode::Requests(self.concurrency)
    }

    fn is_slow(&self, queue: &str, destination: &str) -> bool {
        self.limiter.is_slow(queue, destination)
    }

    fn validate_destination(&self, destination: &str) -> Result<(), String> {
        // A destination can contain an event's values. After a panic, `send` repeats the call and reports it.
        let validate = || self.instance.cached().sink.validate_destination(destination);
        std::panic::catch_unwind(AssertUnwindSafe(validate)).unwrap_or(Ok(()))
    }

    fn order_warning(&self, destination: &str) -> Option<String> {
        self.instance.cached().sink.order_warning(destination)
    }

    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        let instance = self.instance.get();
        let summary = instance.run_check(deadline, async { instance.sink.check().await }).await?;
        Ok(printable(&summary.0, &instance.secrets))
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        match self.check_health(deadline).await {
            Err(error) if matches!(error.about, ErrorKind::Sink | ErrorKind::Authentication) => Err(error),
            // The check's own request may be denied or throttled while sending works.
            _ => Ok(()),
        }
    }

    async fn look_up(&self, destination: &str, deadline: Instant) -> Result<Option<String>, String> {
        let instance = self.instance.get();
        let found = instance.run_check(deadline, async { instance.sink.look_up(destination).await }).await;
        Ok(found.map_err(|error| error.error)?.map(|summary| printable(&summary.0, &instance.secrets)))
    }
}
