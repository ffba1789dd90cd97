//! Sends a batch to its endpoints.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_store::routing::Endpoint;
use outbox_store::stored_error::{ENDPOINT_IS_FAILING, StoredError, WAITING_FOR_ENDPOINT};
use outbox_store::{StoreError, storable};
use reqwest::Response;
use time::OffsetDateTime;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use super::clients::Pooled;
use super::event_types::EventType;
use super::limiter::{Consequence, Delivery, Turn};
use super::target::{Address, Target, blocked, read_endpoints};
use super::{Clients, Endpoints};
use crate::interface::{ErrorKind, Message, Progress, Report, SendError, SendResult};
use crate::shared::error::Unsendable;
use crate::shared::sending::batch::deliver_all_keys;
use crate::sinks::http::errors;
use crate::sinks::http::publish::drain;

/// Requests end this long before the batch's deadline, so that they can still report their results.
const DEADLINE_MARGIN: Duration = Duration::from_millis(5);

/// A failure that is noticed this long after its request's timeout shows that the relay itself was suspended.
const SUSPENSION_DELAY: Duration = Duration::from_secs(1);

const MAX_ERROR_BYTES: usize = 500;

/// The state shared by all requests of a batch.
struct Batch<'b> {
    targets: HashMap<String, Target>,
    /// The deliveries that come from their endpoint's line.
    woken: HashSet<Uuid>,
    /// The keys that have several deliveries, which are sent one after another.
    keys_with_runs: HashSet<(&'b str, &'b str)>,
    clients: Arc<Clients>,
    progress: &'b Progress,
    began: Instant,
    claimed_at: OffsetDateTime,
}

/// How far a request got.
enum Contact {
    /// The endpoint responded.
    Reached(SendResult),
    /// The endpoint did not respond, or the proxy could not reach it.
    Unreached(SendResult),
    /// The endpoint's URL or secret is unusable.
    Invalid(SendResult),
    /// The message, the relay or its proxy failed, which says nothing about the endpoint.
    Unrelated(SendResult),
}

impl Batch<'_> {
    /// Estimates the database's time. The relay's own clock may be wrong.
    fn now(&self) -> OffsetDateTime {
        self.claimed_at + self.began.elapsed()
    }
}

impl Endpoints {
    pub(super) async fn send_all(&self, messages: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let (began, Some(first)) = (Instant::now(), messages.first()) else { return Vec::new() };
        // A slow database is not the endpoints' fault, so it must not end in timeouts that use attempts.
        let (targets, woken) = match timeout_at(progress.deadline(), self.read(messages)).await {
            Ok(Ok(found)) => found,
            Ok(Err(error)) => {
                let outage =
                    SendResult::refused(ErrorKind::Sink, format!("cannot read the endpoints: {error}"));
                return vec![Report::new(outage, began); messages.len()];
            }
            Err(_) => return vec![Report::new(SendResult::Unsent, began); messages.len()],
        };
        let (mut seen, keys) = (HashSet::new(), messages.iter().map(|message| message.event.key()));
        let keys_with_runs = keys.filter(|key| progress.is_ordered() && !seen.insert(*key)).collect();
        let (clients, claimed_at) = (self.clients.get(), first.claimed_at);
        let batch = &Batch { targets, woken, keys_with_runs, clients, progress, began, claimed_at };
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
        // Woken deliveries that became dead letters have made room without a request.
        if !batch.woken.is_empty() {
            self.limiter.announce_change();
        }
        reports
    }

    /// Returns the messages' endpoints by id, and the ids of the messages that were woken from a line.
    async fn read(
        &self,
        messages: &[Message<'_>],
    ) -> Result<(HashMap<String, Target>, HashSet<Uuid>), StoreError> {
        let deliveries = || {
            messages.iter().filter_map(|message| Some((message.event.id, message.destination.as_deref()?)))
        };
        let endpoints =
            read_endpoints(&*self.store, &self.limiter, deliveries().map(|(_, endpoint)| endpoint)).await?;
        let target = |endpoint: Endpoint| (endpoint.health.id.clone(), Target::new(endpoint, &self.options));
        let targets = endpoints.into_iter().map(target).collect();
        // Only the row can show that another relay has woken a delivery.
        let with_line: Vec<Uuid> = {
            let lines = &self.limiter.state().lines;
            deliveries().filter(|(_, endpoint)| lines.contains(endpoint)).map(|(id, _)| id).collect()
        };
        let mut woken = HashSet::new();
        if !with_line.is_empty() {
            let snoozes = self.store.snooze_errors(&with_line).await?.into_iter();
            woken.extend(
                snoozes
                    .filter(|(_, error)| StoredError::parse(error) == StoredError::WaitingForEndpoint)
                    .map(|(id, _)| id),
            );
            let lines = &mut self.limiter.state().lines;
            deliveries()
                .filter(|(id, _)| woken.contains(id))
                .for_each(|(_, endpoint)| lines.arrived(endpoint));
        }
        Ok((targets, woken))
    }

    async fn send(&self, message: &Message<'_>, target: &Target, batch: &Batch<'_>) -> Report {
        let turn = match batch.woken.contains(&message.event.id) {
            true => Turn::Woken,
            false if batch.keys_with_runs.contains(&message.event.key()) => Turn::InRun,
            false => Turn::New,
        };
        let event_type = EventType::of(message.event.event_type.as_deref());
        let age = (batch.claimed_at - message.event.created_at).try_into().unwrap_or_default();
        let delivery = Delivery { seq: message.event.seq, event_type, turn, age };
        let slot = tokio::select! {
            biased;
            () = batch.progress.stopped() => return Report::new(SendResult::Unsent, Instant::now()),
            slot = self.limiter.slot(&target.health, delivery) => slot,
        };
        let sent = Instant::now();
        // A relay that was suspended gets here before anything has stopped its batch.
        if batch.progress.is_over() {
            return Report::new(SendResult::Unsent, sent);
        }
        let join_line = || SendResult::refused(ErrorKind::Place, WAITING_FOR_ENDPOINT);
        let Some(slot) = slot else { return Report::new(join_line(), sent) };
        let contact = match &target.address {
            Ok(address) => self
                .post(message, address, batch)
                .await
                .unwrap_or_else(|error| Contact::Unrelated(error.into())),
            Err(error) => Contact::Invalid(SendResult::refused(ErrorKind::Unclear, error.as_str())),
        };
        let result = match contact {
            Contact::Reached(result) => {
                self.reachability.lock().record_response();
                result
            }
            Contact::Unreached(result) => {
                let (endpoint, error) = (&target.health, result.error().unwrap_or_default());
                let working_at = slot.request.working_at;
                self.reachability.lock().record_failure(&endpoint.id, &endpoint.tenant, working_at, error);
                result
            }
            Contact::Invalid(result) => result,
            Contact::Unrelated(result) => return Report::new(result, sent),
        };
        let result = match slot.finish(&result, target.version) {
            Consequence::Counts => result,
            Consequence::FailedProbe => failed_probe(result),
            Consequence::JoinsLine => join_line(),
        };
        Report::new(result, sent)
    }

    async fn post(
        &self,
        message: &Message<'_>,
        address: &Address,
        batch: &Batch<'_>,
    ) -> Result<Contact, Unsendable> {
        let (began, origin) = (Instant::now(), &address.origin);
        let deadline = batch.progress.deadline() - DEADLINE_MARGIN;
        let end = (began + self.options.request_timeout).min(deadline);
        let (pooled, unpooled) = (batch.clients.pooled(origin), &batch.clients.unpooled);
        let client = pooled.as_ref().map_or(unpooled, Pooled::client);
        let request = || address.request(message, batch.now());
        let mut response = timeout_at(end, client.execute(request()?)).await;
        // The receiver may have closed an idle connection.
        if pooled.is_some() && matches!(&response, Ok(Err(error)) if errors::is_connection_lost(error)) {
            response = timeout_at(end, unpooled.execute(request()?)).await;
        }
        let result = match response {
            Ok(Ok(response)) => {
                let result = response_result(&response, batch.now());
                // Without a tunnel, a response can be the proxy's own.
                let is_forwarded = self.proxy.is_some() && origin.starts_with("http:");
                let status = response.status();
                drain(response, batch.progress.deadline()).await;
                return Ok(match status.as_u16() {
                    407 | 502..=504 if is_forwarded => Contact::Unreached(result),
                    _ => Contact::Reached(result),
                });
            }
            _ if end.elapsed() >= SUSPENSION_DELAY => return Ok(Contact::Unrelated(SendResult::Unsent)),
            Ok(Err(error)) => SendResult::refused(ErrorKind::Unclear, transport_error(origin, &error)),
            Err(_) => {
                let seconds = (end - began).as_secs_f64();
                SendResult::Silent { error: format!("{origin} did not respond within {seconds:.1} seconds") }
            }
        };
        if let Some(proxy) = &self.proxy
            && let Ok(Err(fault)) = timeout_at(deadline, proxy.check()).await
        {
            return Ok(Contact::Unrelated(SendResult::refused(ErrorKind::Sink, fault)));
        }
        Ok(Contact::Unreached(result))
    }
}

/// Marks the error of a probe, so that a repair of the endpoint can find the delivery.
fn failed_probe(mut result: SendResult) -> SendResult {
    if let SendResult::Refused(SendError { error, .. }) | SendResult::Silent { error } = &mut result {
        *error = format!("{ENDPOINT_IS_FAILING}: {error}");
    }
    result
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
    tracing::debug!(
        origin,
        cause = errors::causes(error).trim_start_matches(": "),
        "a request to an endpoint failed"
    );
    if errors::lacks_public_address(error) {
        return blocked(origin);
    }
    let what = if errors::is_connect_failure(error) {
        "cannot connect to"
    } else if errors::is_invalid_response(error) {
        "cannot parse the response from"
    } else {
        "lost the connection to"
    };
    storable(&format!("{what} {origin}{}", errors::customer_cause(error)), MAX_ERROR_BYTES).into_owned()
}
