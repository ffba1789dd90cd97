//! Publishes a batch to JetStream. If a message is not acknowledged, checks whether its stream exists and
//! optionally creates the stream.

use std::collections::HashSet;
use std::pin::pin;
use std::time::Duration;

use async_nats::HeaderMap;
use async_nats::jetstream::context::RequestErrorKind;
use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream;
use bytes::Bytes;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::connection::{Connection, LOOKUP_TIMEOUT, RequestError};
use super::duplicates::Duplicates;
use super::new_stream::NewStream;
use super::{JetStream, check, errors, message};
use crate::interface::{ErrorKind, Message, Progress, SendResult};
use crate::shared::error::Unreachable;
use crate::shared::sending::batch::{BatchReports, deliver_keyed};

/// Maximum number of unacknowledged messages per batch.
const MAX_IN_FLIGHT: usize = 512;

/// Publishes the messages of one batch on one connection.
pub(super) struct Publisher<'a> {
    pub(super) connection: &'a Connection,
    pub(super) ack_timeout: Duration,
    pub(super) create: Option<&'a NewStream>,
    /// Subjects whose streams are known to have `no_ack` set.
    pub(super) no_ack: &'a Mutex<HashSet<String>>,
    duplicates: &'a Duplicates,
}

/// The `STREAM.NAMES` response, which lists the streams that capture a subject.
#[derive(Debug, Deserialize)]
struct StreamNames {
    #[serde(default)]
    streams: Option<Vec<String>>,
}

/// The result of looking up the stream for a subject.
enum Lookup {
    Stream(String),
    /// The stream exists but has `no_ack` set.
    NoAck(String),
    NoStream,
    NoJetStream(String),
    Unknown(String),
}

impl JetStream {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> BatchReports {
        let connection = match self.pool.get(progress.deadline()).await {
            Ok(connection) => connection,
            Err(error) => return BatchReports::uniform(error.into(), Instant::now(), batch.len()),
        };
        let publisher = self.publisher(&connection);
        let send = |message| publisher.send(message);
        let sent = deliver_keyed(batch, progress, MAX_IN_FLIGHT, send).await;
        let is_idle = connection.is_idle();
        connection.end(&sent.reports, is_idle);
        sent
    }

    pub(super) fn publisher<'a>(&'a self, connection: &'a Connection) -> Publisher<'a> {
        Publisher {
            connection,
            ack_timeout: self.ack_timeout,
            create: self.create.as_ref(),
            no_ack: &self.no_ack,
            duplicates: &self.duplicates,
        }
    }
}

impl Publisher<'_> {
    /// Sends one message and waits for its acknowledgement.
    ///
    /// Rare error paths are boxed to keep the future small, because there is one future per in-flight
    /// message.
    pub(super) async fn send(&self, message: &Message<'_>) -> SendResult {
        match self.request(message).await {
            Ok(result) => result,
            Err((subject, RequestError::NoResponders)) => Box::pin(self.send_again(message, subject)).await,
            Err((subject, error)) => request_failure(subject, error),
        }
    }

    /// Validates and sends a message. If there is no response, returns the subject and the reason.
    async fn request<'m>(&self, message: &'m Message<'_>) -> Result<SendResult, (&'m str, RequestError)> {
        let checked = message::subject(message).and_then(|subject| Ok((subject, message::headers(message)?)));
        let (subject, headers) = match checked {
            Ok(checked) => checked,
            Err(error) => return Ok(error.into()),
        };
        let body = message.body.clone().unwrap_or_default();
        if let Some(error) = message::too_large(subject, &headers, &body) {
            return Ok(SendResult::refused(ErrorKind::Message, error));
        }
        self.send_and_wait(message, subject, headers, body).await.map_err(|error| (subject, error))
    }

    /// Handles a "no responders" error. Resends the message if a stream now exists or can be created.
    async fn send_again(&self, message: &Message<'_>, subject: &str) -> SendResult {
        match (self.look_up(subject).await, self.create) {
            // An operator, or another send in this batch, has just created the stream.
            (Lookup::Stream(_), _) => {}
            (Lookup::NoStream, Some(new)) => {
                if let Err(result) = self.create_stream(subject, new).await {
                    return result;
                }
            }
            (found, _) => return lookup_failure(subject, found),
        }
        match self.request(message).await {
            Ok(result) => result,
            Err((_, RequestError::NoResponders)) => match (self.look_up(subject).await, self.create) {
                (Lookup::NoStream, Some(new)) => new.subject_mismatch(subject),
                (found, _) => lookup_failure(subject, found),
            },
            Err((_, error)) => request_failure(subject, error),
        }
    }

    /// Describes the stream that captures `subject`. Returns `None` if the lookup is inconclusive or the sink
    /// will create the stream.
    pub(super) async fn find(&self, subject: &str) -> Result<Option<String>, Unreachable> {
        let result = match (self.look_up_with_ack_check(subject).await, self.create) {
            (Lookup::Stream(stream), _) => {
                return Ok(Some(format!("stream `{stream}` captures subject `{subject}`")));
            }
            (Lookup::NoStream, Some(_)) | (Lookup::Unknown(_), _) => return Ok(None),
            (found, _) => lookup_failure(subject, found),
        };
        match result {
            SendResult::Refused(refused) => Err(refused.error.into()),
            _ => Ok(None),
        }
    }

    /// Sends a request and waits for the response. Looks up the stream if no response arrives within
    /// `ack_timeout`. Stops waiting if the stream turns out to be missing or to have `no_ack` set.
    async fn send_and_wait(
        &self,
        message: &Message<'_>,
        subject: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<SendResult, RequestError> {
        // Do not send to a `no_ack` stream. It never confirms delivery, so every retry would store another
        // copy.
        if self.is_no_ack(subject)
            && let found @ Lookup::NoAck(_) = Box::pin(self.look_up_with_ack_check(subject)).await
        {
            return Ok(lookup_failure(subject, found));
        }
        let is_first_send = self.duplicates.begin_send(message.event);
        let mut request = pin!(self.connection.request(subject, headers, body));
        let answered = match timeout(self.ack_timeout, &mut request).await {
            Ok(answered) => answered,
            Err(_) => match Box::pin(self.look_up_with_ack_check(subject)).await {
                found @ (Lookup::NoStream | Lookup::NoAck(_)) => return Ok(lookup_failure(subject, found)),
                _ => request.await,
            },
        };
        let payload = answered?;
        let (result, is_duplicate) = errors::send_result(subject, &payload);
        if result.is_accepted() {
            self.duplicates.acknowledged(message.event);
        }
        if is_duplicate && is_first_send {
            self.duplicates.report(message.queue, message.event);
        }
        Ok(result)
    }

    fn is_no_ack(&self, subject: &str) -> bool {
        self.no_ack.lock().contains(subject)
    }

    /// Looks up the stream for `subject`, and caches whether the stream has acknowledgements disabled
    /// (`no_ack`).
    async fn look_up_with_ack_check(&self, subject: &str) -> Lookup {
        let found = match self.look_up(subject).await {
            Lookup::Stream(stream) if check::is_no_ack(self.connection, &stream, subject).await => {
                Lookup::NoAck(stream)
            }
            found => found,
        };
        let mut no_ack = self.no_ack.lock();
        match &found {
            Lookup::NoAck(_) => no_ack.insert(subject.to_owned()),
            _ => no_ack.remove(subject),
        };
        found
    }

    async fn look_up(&self, subject: &str) -> Lookup {
        let query = json!({ "subject": subject });
        let request = self.connection.jetstream.request("STREAM.NAMES", &query);
        match timeout(LOOKUP_TIMEOUT, request).await {
            Ok(Ok(Response::Ok(StreamNames { streams }))) => {
                streams.and_then(|names| names.into_iter().next()).map_or(Lookup::NoStream, Lookup::Stream)
            }
            Ok(Ok(Response::Err { error })) => Lookup::NoJetStream(error.to_string()),
            Ok(Err(error)) if error.kind() == RequestErrorKind::NoResponders => {
                Lookup::NoJetStream("JetStream is not responding; check that it is enabled".to_owned())
            }
            Ok(Err(error)) => Lookup::Unknown(error.to_string()),
            Err(_) => Lookup::Unknown("the stream lookup timed out".to_owned()),
        }
    }

    async fn create_stream(&self, subject: &str, new: &NewStream) -> Result<(), SendResult> {
        let config = stream::Config {
            name: new.name.clone(),
            subjects: new.subjects.clone(),
            num_replicas: new.replicas,
            max_age: new.max_age,
            ..stream::Config::default()
        };
        let refused = |error: String| {
            SendResult::refused(
                ErrorKind::Place,
                format!(
                    "no stream captures subject `{subject}`, and stream `{}` cannot be created: {error}",
                    new.name
                ),
            )
        };
        match timeout(LOOKUP_TIMEOUT, self.connection.jetstream.create_stream(config)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(refused(error.to_string())),
            Err(_) => Err(refused("timed out".to_owned())),
        }
    }
}

impl NewStream {
    /// Builds the error for a newly created stream whose subjects do not match `subject`.
    fn subject_mismatch(&self, subject: &str) -> SendResult {
        let (name, subjects) = (&self.name, self.subjects.join(", "));
        SendResult::refused(
            ErrorKind::Place,
            format!(
                "no stream captures subject `{subject}`: it does not match `subjects` = \"{subjects}\" of \
                 the new stream `{name}`; a wildcard must be a whole token, as in orders.* or orders.>"
            ),
        )
    }
}

fn lookup_failure(subject: &str, found: Lookup) -> SendResult {
    let (kind, error) = match found {
        Lookup::Stream(stream) => (
            ErrorKind::Place,
            format!(
                "stream `{stream}` captures subject `{subject}` but is not responding; check that it has a \
                 leader"
            ),
        ),
        Lookup::NoAck(stream) => (
            ErrorKind::Place,
            format!(
                "stream `{stream}` captures subject `{subject}` but has `no_ack` set, so delivery cannot be \
                 confirmed; enable acknowledgements (nats stream edit {stream} --ack)"
            ),
        ),
        Lookup::NoStream => (
            ErrorKind::Place,
            format!(
                "no stream captures subject `{subject}`; create one (nats stream add), or set `create = \
                 true`"
            ),
        ),
        Lookup::NoJetStream(error) => (ErrorKind::Sink, error),
        Lookup::Unknown(error) => (
            ErrorKind::Place,
            format!("no responders for subject `{subject}`; check that a stream captures it ({error})"),
        ),
    };
    SendResult::refused(kind, error)
}

fn request_failure(subject: &str, error: RequestError) -> SendResult {
    match error {
        RequestError::NoResponders => {
            lookup_failure(subject, Lookup::Unknown("the stream was not looked up".to_owned()))
        }
        RequestError::Denied => {
            SendResult::refused(ErrorKind::Place, format!("this user may not publish to subject `{subject}`"))
        }
        RequestError::TooLarge(error) => {
            SendResult::refused(ErrorKind::Message, format!("too large: {error}"))
        }
        RequestError::Lost(error) => {
            SendResult::refused(ErrorKind::Sink, format!("the connection was lost: {error}"))
        }
    }
}

#[cfg(test)]
#[path = "publish_tests.rs"]
mod tests;
