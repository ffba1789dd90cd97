//! A batch on its way.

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

/// A response's body says nothing that counts, but a connection can only be used again once it is read: as far as
/// this many bytes …
const DRAIN_BYTES: usize = 64 * 1024;
/// … and this much time go.
const DRAIN_TIME: Duration = Duration::from_millis(250);

/// So often an event is sent that is refused because too many come, before it has to wait.
const TRIES: u32 = 4;

/// So few events in a batch cannot speak for each other.
const FEW: usize = 2;

/// What the events of a batch have in common.
struct Sending<'u> {
    endpoint: Arc<Endpoint>,
    /// Events are signed with the database's time, as far as it can be told from here: this machine's may be wrong, and receivers
    /// refuse a time that is not theirs.
    began: Instant,
    progress: &'u Progress,
    /// Refusals in a row when it began.
    refusals: usize,
    /// Nobody else is sent with them who could show whether the receiver lives.
    is_alone: bool,
}

impl Sending<'_> {
    /// Shortly before the deadline, at which nobody listens any more.
    fn end(&self) -> Instant {
        self.progress.deadline() - Duration::from_millis(5)
    }

    /// Whether nothing new may be sent.
    fn is_over(&self) -> bool {
        self.progress.is_over() || self.is_at_its_end()
    }

    /// Whether a request that was sent then had less than half of the batch's time, which is over.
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

    /// What is refused because too many come is sent again when fewer are under way. Once the receiver has refused many in a row,
    /// what is left of the batch need not find that out again.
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
                // Behind a receiver that sends events on, one of those who get them may be away.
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
        // The receiver may just have closed an idle connection, or be starting anew: the event is not to pay for that. The next idle
        // one may be closed as well.
        if matches!(&response, Ok(Err(error)) if errors::is_lost(error))
            && !batch.is_over()
            && let Ok(again) = request()
        {
            response = self.execute(anew, again, batch).await;
        }
        match response {
            // Sent late, cut off by the batch's end, and the receiver busy with others: that is no silence.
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

    /// What an answer says of the receiver's pace.
    fn note(&self, seen: &SendResult) {
        match seen {
            SendResult::Accepted { .. } => self.pace.accepted(),
            SendResult::Refused(SendError { about: ErrorKind::Load, .. }) => self.pace.one_too_many(),
            SendResult::Refused(SendError { about: ErrorKind::Sink, .. }) => self.pace.gone(),
            SendResult::Silent { .. } => self.pace.failed(),
            _ => {}
        }
    }

    /// What to make of an event on which the receiver hung up twice. Where nobody else can say whether it lives, it is asked itself.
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

/// Never takes until the deadline, which would make silence of an answer that is there.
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
