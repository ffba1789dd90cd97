//! Sends a batch to its endpoints, and records changes in their health.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_store::routing::{ENDPOINT_IS_FAILING, EndpointResult};
use outbox_store::{StoreError, storable};
use reqwest::Response;
use time::OffsetDateTime;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::target::{Address, Target, blocked};
use super::{Clients, Endpoints};
use crate::batch::deliver_all_keys;
use crate::error::Unsendable;
use crate::http::errors;
use crate::http::publish::drain;
use crate::{ErrorKind, Message, Progress, Report, SendError, SendResult};

/// An endpoint that has been failing for this long gets one request at a time, and its other deliveries are snoozed.
const BREAKER_DELAY: Duration = Duration::from_secs(10);

/// A delivery is snoozed for the time that its endpoint has been failing, divided by this number.
const SNOOZE_DIVISOR: u32 = 10;

/// Requests end this long before the batch's deadline, so that they can still report their results.
const DEADLINE_MARGIN: Duration = Duration::from_millis(5);

/// A failure that is noticed this long after its request's timeout shows that the relay itself was suspended.
const SUSPENSION_DELAY: Duration = Duration::from_secs(1);

const MAX_ERROR_BYTES: usize = 500;

/// The state shared by all requests of a batch.
struct Batch<'b> {
    targets: HashMap<String, Target>,
    clients: Arc<Clients>,
    progress: &'b Progress,
    began: Instant,
    claimed_at: OffsetDateTime,
}

impl Batch<'_> {
    /// Estimates the database's time. The relay's own clock may be wrong.
    fn now(&self) -> OffsetDateTime {
        self.claimed_at + self.began.elapsed()
    }

    fn failing_for(&self, target: &Target) -> Option<Duration> {
        target.health.failing_since.map(|since| Duration::try_from(self.now() - since).unwrap_or_default())
    }
}

impl Endpoints {
    pub(super) async fn send_all(&self, messages: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let (began, Some(first)) = (Instant::now(), messages.first()) else { return Vec::new() };
        // A slow database is not the endpoints' fault, so it must not end in timeouts that use attempts.
        let targets = match timeout_at(progress.deadline(), self.read_targets(messages)).await {
            Ok(Ok(targets)) => targets,
            Ok(Err(error)) => {
                let outage =
                    SendResult::refused(ErrorKind::Sink, format!("cannot read the endpoints: {error}"));
                return vec![Report::new(outage, began); messages.len()];
            }
            Err(_) => return vec![Report::new(SendResult::Unsent, began); messages.len()],
        };
        let batch =
            &Batch { targets, clients: self.clients.get(), progress, began, claimed_at: first.claimed_at };
        let send = |message| async move {
            let Ok(target) = Target::of(message, &batch.targets) else {
                return Report::new(SendResult::Unsent, began);
            };
            let report = self.send(message, target, batch).await;
            if !report.seen.is_accepted() {
                progress.failed(message, &report);
            }
            report
        };
        let mut reports = deliver_all_keys(messages, progress, send).await;
        // A key's sends end at its first failure, but all messages without an endpoint can become dead letters at once.
        for (message, report) in messages.iter().zip(&mut reports) {
            if let Err(error) = Target::of(message, &batch.targets) {
                report.seen = SendResult::refused(ErrorKind::Message, error);
            }
        }
        self.record_health(batch).await;
        reports
    }

    async fn read_targets(&self, messages: &[Message<'_>]) -> Result<HashMap<String, Target>, StoreError> {
        // Ids are ASCII. Other text could fail the whole query in a database with another encoding.
        let ids =
            messages.iter().filter_map(|message| message.destination.as_deref()).filter(|id| id.is_ascii());
        let ids = ids.collect::<HashSet<_>>().into_iter().map(str::to_owned).collect();
        let endpoints = self.store.routing()?.endpoints(ids).await?.into_iter();
        Ok(endpoints
            .map(|endpoint| (endpoint.health.id.clone(), Target::new(endpoint, &self.options)))
            .collect())
    }

    async fn send(&self, message: &Message<'_>, target: &Target, batch: &Batch<'_>) -> Report {
        let failing_for = batch.failing_for(target).filter(|time| *time >= BREAKER_DELAY);
        let slot = tokio::select! {
            biased;
            () = batch.progress.stopped() => return Report::new(SendResult::Unsent, Instant::now()),
            slot = self.limiter.slot(&target.health.id, failing_for.map(|_| batch.began)) => slot,
        };
        let sent = Instant::now();
        // A relay that was suspended gets here before anything has stopped its batch.
        if batch.progress.is_over() {
            return Report::new(SendResult::Unsent, sent);
        }
        let Some(slot) = slot else {
            let error = format!(
                "{ENDPOINT_IS_FAILING}: {}",
                target.health.last_error.as_deref().unwrap_or("no details")
            );
            let snooze =
                SendError::new(ErrorKind::Place, error).until(failing_for.map(|time| time / SNOOZE_DIVISOR));
            return Report::new(SendResult::Refused(snooze), sent);
        };
        let result = match &target.address {
            Ok(address) => self.post(message, address, batch).await,
            Err(error) => Ok(SendResult::refused(ErrorKind::Unclear, error.as_str())),
        };
        // A message that cannot be encoded or counts as unsent says nothing about the endpoint.
        if let Some(result) = result.as_ref().ok().filter(|result| **result != SendResult::Unsent) {
            slot.finish(result.error());
        }
        Report::new(result.unwrap_or_else(|error| SendResult::Refused(error.into())), sent)
    }

    async fn post(
        &self,
        message: &Message<'_>,
        address: &Address,
        batch: &Batch<'_>,
    ) -> Result<SendResult, Unsendable> {
        let (began, origin) = (Instant::now(), &address.origin);
        let end = (began + self.options.request_timeout).min(batch.progress.deadline() - DEADLINE_MARGIN);
        let (pooled, unpooled) = (batch.clients.pooled(origin), &batch.clients.unpooled);
        let request = || address.request(message, batch.now());
        let mut response = timeout_at(end, pooled.unwrap_or(unpooled).execute(request()?)).await;
        // The receiver may have closed an idle connection.
        if pooled.is_some() && matches!(&response, Ok(Err(error)) if errors::is_connection_lost(error)) {
            response = timeout_at(end, unpooled.execute(request()?)).await;
        }
        Ok(match response {
            Ok(Ok(response)) => {
                let result = response_result(&response, batch.now());
                drain(response, batch.progress.deadline()).await;
                result
            }
            _ if end.elapsed() >= SUSPENSION_DELAY => SendResult::Unsent,
            Ok(Err(error)) => SendResult::refused(ErrorKind::Unclear, transport_error(origin, &error)),
            Err(_) => {
                let seconds = (end - began).as_secs_f64();
                SendResult::Silent { error: format!("{origin} did not respond within {seconds:.1} seconds") }
            }
        })
    }

    /// Writes the latest result of each endpoint, if it may change the endpoint's row.
    async fn record_health(&self, batch: &Batch<'_>) {
        let disable_after = self.options.disable_after;
        let change = |target: &Target| {
            // Another batch may have had a later result while this one was waiting for a slow endpoint.
            let latest = self.limiter.latest(&target.health.id).filter(|latest| latest.at >= batch.began)?;
            let (error, failing_for) = (latest.error, batch.failing_for(target));
            let is_overdue = failing_for.zip(disable_after).is_some_and(|(time, limit)| time >= limit);
            let is_changed = error != target.health.last_error || error.is_some() != failing_for.is_some();
            // Another batch may have written the opposite result after this one read the row.
            let is_row_stale = latest.flipped_at.is_some_and(|at| at >= batch.began);
            (is_changed || is_overdue || is_row_stale)
                .then(|| EndpointResult { id: target.health.id.clone(), error })
        };
        let results: Vec<_> = batch.targets.values().filter_map(change).collect();
        if results.is_empty() {
            return;
        }
        let store = Arc::clone(&self.store);
        let write = tokio::spawn(async move {
            match async { store.routing()?.record_endpoint_results(results, disable_after).await }.await {
                Ok(disabled) => disabled
                    .iter()
                    .for_each(|endpoint| warn!(endpoint, "disabled an endpoint that keeps failing")),
                Err(error) => warn!(%error, "cannot record the health of endpoints"),
            }
        });
        // The write continues after the deadline, but the batch's results must not wait for it then.
        let _ = timeout_at(batch.progress.deadline(), write).await;
    }
}

fn response_result(response: &Response, now: OffsetDateTime) -> SendResult {
    let status = response.status();
    if status.is_success() {
        return SendResult::Accepted { receipt: Some(status.as_str().to_owned()) };
    }
    let hint = if status.is_redirection() { ": redirects are not followed" } else { "" };
    let error = SendError::new(ErrorKind::Unclear, format!("{}{hint}", errors::status_text(status)));
    SendResult::Refused(error.until(errors::retry_after(response.headers(), now)))
}

fn transport_error(origin: &str, error: &reqwest::Error) -> String {
    if errors::private_address(error).is_some() {
        return blocked(origin);
    }
    let what = if errors::is_connection_lost(error) { "lost the connection to" } else { "cannot connect to" };
    storable(&format!("{what} {origin}{}", errors::causes(error)), MAX_ERROR_BYTES).into_owned()
}
