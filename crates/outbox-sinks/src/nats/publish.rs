//! A batch on its way, message by message.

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
use super::{JetStream, check, errors, message};
use crate::batch::{Published, publish_telling};
use crate::error::Unreachable;
use crate::{Answer, Cause, Message, Progress};

/// Messages of a batch that wait for their acknowledgement at once.
const MAX_IN_FLIGHT: usize = 512;

/// A stream to make where a subject has none.
#[derive(Clone, Debug)]
pub(super) struct NewStream {
    pub(super) name: String,
    pub(super) subjects: Vec<String>,
    pub(super) replicas: usize,
    /// 0: for ever.
    pub(super) max_age: Duration,
}

/// How the messages of a batch are published.
pub(super) struct Publisher<'a> {
    pub(super) connection: &'a Connection,
    pub(super) ack_timeout: Duration,
    pub(super) create: Option<&'a NewStream>,
    /// Subjects whose streams were seen to acknowledge nothing.
    pub(super) no_ack: &'a Mutex<HashSet<String>>,
}

/// The streams that take a subject.
#[derive(Debug, Deserialize)]
struct StreamNames {
    #[serde(default)]
    streams: Option<Vec<String>>,
}

/// What is behind a subject.
enum Lookup {
    Stream(String),
    /// One that is set to acknowledge nothing.
    NoAck(String),
    NoStream,
    NoJetStream(String),
    Unknown(String),
}

impl JetStream {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> Published {
        let connection = match self.pool.get(progress.deadline()).await {
            Ok(connection) => connection,
            Err(error) => return Published::at_once(Instant::now(), vec![error.into(); batch.len()]),
        };
        let publisher = self.publisher(&connection);
        let send = |message| publisher.send(message);
        let published = publish_telling(batch, progress, MAX_IN_FLIGHT, send).await;
        let is_idle = connection.is_idle();
        connection.end(&published.answers, is_idle);
        published
    }

    pub(super) fn publisher<'a>(&'a self, connection: &'a Connection) -> Publisher<'a> {
        Publisher {
            connection,
            ack_timeout: self.ack_timeout,
            create: self.create.as_ref(),
            no_ack: &self.no_ack,
        }
    }
}

impl Publisher<'_> {
    /// Sends one message and waits for its answer.
    ///
    /// As many of these futures are in memory as messages are in flight, so what is rare is kept out of them, in boxes.
    pub(super) async fn send(&self, message: &Message<'_>) -> Answer {
        match self.request(message).await {
            Ok(answer) => answer,
            Err((subject, RequestError::NoResponders)) => Box::pin(self.send_again(message, subject)).await,
            Err((subject, error)) => request_failure(subject, error),
        }
    }

    /// The answer, or the subject and why there is none.
    async fn request<'m>(&self, message: &'m Message<'_>) -> Result<Answer, (&'m str, RequestError)> {
        let checked = message::subject(message).and_then(|subject| Ok((subject, message::headers(message)?)));
        let (subject, headers) = match checked {
            Ok(checked) => checked,
            Err(error) => return Ok(error.into()),
        };
        let body = message.body.clone().unwrap_or_default();
        if let Some(error) = message::too_large(subject, &headers, &body) {
            return Ok(Answer::refused(Cause::Message, error));
        }
        self.send_and_wait(subject, headers, body).await.map_err(|error| (subject, error))
    }

    /// Nobody listened to the subject: where a stream takes it after all, or can be made, the message is sent again.
    async fn send_again(&self, message: &Message<'_>, subject: &str) -> Answer {
        match (self.look_up(subject).await, self.create) {
            // Made since, by another message of the batch or by an operator.
            (Lookup::Stream(_), _) => {}
            (Lookup::NoStream, Some(new)) => {
                if let Err(answer) = self.create_stream(subject, new).await {
                    return answer;
                }
            }
            (found, _) => return lookup_failure(subject, found),
        }
        match self.request(message).await {
            Ok(answer) => answer,
            Err((_, RequestError::NoResponders)) => match (self.look_up(subject).await, self.create) {
                (Lookup::NoStream, Some(new)) => new.subject_mismatch(subject),
                (found, _) => lookup_failure(subject, found),
            },
            Err((_, error)) => request_failure(subject, error),
        }
    }

    /// Whether a stream takes a subject, or will; nothing where that cannot be asked.
    pub(super) async fn find(&self, subject: &str) -> Result<Option<String>, Unreachable> {
        let answer = match (self.look_up_with_ack_check(subject).await, self.create) {
            (Lookup::Stream(stream), _) => {
                return Ok(Some(format!("stream `{stream}` captures subject `{subject}`")));
            }
            (Lookup::NoStream, Some(_)) | (Lookup::Unknown(_), _) => return Ok(None),
            (found, _) => lookup_failure(subject, found),
        };
        match answer {
            Answer::Refused(refusal) => Err(refusal.error.into()),
            _ => Ok(None),
        }
    }

    /// Waits for the answer. When it is late and no stream would give one, nobody waits for it any longer.
    async fn send_and_wait(
        &self,
        subject: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Answer, RequestError> {
        // Each try would be stored once more.
        if self.is_no_ack(subject)
            && let found @ Lookup::NoAck(_) = Box::pin(self.look_up_with_ack_check(subject)).await
        {
            return Ok(lookup_failure(subject, found));
        }
        let mut request = pin!(self.connection.request(subject, headers, body));
        let answered = match timeout(self.ack_timeout, &mut request).await {
            Ok(answered) => answered,
            Err(_) => match Box::pin(self.look_up_with_ack_check(subject)).await {
                found @ (Lookup::NoStream | Lookup::NoAck(_)) => return Ok(lookup_failure(subject, found)),
                _ => request.await,
            },
        };
        answered.map(|payload| errors::answer(subject, &payload))
    }

    fn is_no_ack(&self, subject: &str) -> bool {
        self.no_ack.lock().contains(subject)
    }

    /// Also whether the stream would answer.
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

    async fn create_stream(&self, subject: &str, new: &NewStream) -> Result<(), Answer> {
        let config = stream::Config {
            name: new.name.clone(),
            subjects: new.subjects.clone(),
            num_replicas: new.replicas,
            max_age: new.max_age,
            ..stream::Config::default()
        };
        let refused = |error: String| {
            Answer::refused(
                Cause::Destination,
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
    /// It was made for a subject, and does not take it.
    fn subject_mismatch(&self, subject: &str) -> Answer {
        let (name, subjects) = (&self.name, self.subjects.join(", "));
        Answer::refused(
            Cause::Destination,
            format!(
                "no stream captures subject `{subject}`: it does not match `subjects` = \"{subjects}\" of \
                 the new stream `{name}`; a wildcard must be a whole token, as in orders.* or orders.>"
            ),
        )
    }
}

fn lookup_failure(subject: &str, found: Lookup) -> Answer {
    let (cause, error) = match found {
        Lookup::Stream(stream) => (
            Cause::Destination,
            format!(
                "stream `{stream}` captures subject `{subject}` but is not responding; check that it has a \
                 leader"
            ),
        ),
        Lookup::NoAck(stream) => (
            Cause::Destination,
            format!(
                "stream `{stream}` captures subject `{subject}` but has `no_ack` set, so delivery cannot be \
                 confirmed; enable acknowledgements (nats stream edit {stream} --ack)"
            ),
        ),
        Lookup::NoStream => (
            Cause::Destination,
            format!(
                "no stream captures subject `{subject}`; create one (nats stream add), or set `create = \
                 true`"
            ),
        ),
        Lookup::NoJetStream(error) => (Cause::Sink, error),
        Lookup::Unknown(error) => (
            Cause::Destination,
            format!("no responders for subject `{subject}`; check that a stream captures it ({error})"),
        ),
    };
    Answer::refused(cause, error)
}

fn request_failure(subject: &str, error: RequestError) -> Answer {
    match error {
        RequestError::NoResponders => {
            lookup_failure(subject, Lookup::Unknown("the stream was not looked up".to_owned()))
        }
        RequestError::Denied => {
            Answer::refused(Cause::Destination, format!("this user may not publish to subject `{subject}`"))
        }
        RequestError::TooLarge(error) => Answer::refused(Cause::Message, format!("too large: {error}")),
        RequestError::Lost(error) => {
            Answer::refused(Cause::Sink, format!("the connection was lost: {error}"))
        }
    }
}

#[cfg(test)]
#[path = "publish_tests.rs"]
mod tests;
