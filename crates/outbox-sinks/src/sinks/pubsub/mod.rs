//! Publishes events to Google Cloud Pub/Sub through its REST API.
//!
//! This sink uses only the public interface for custom sinks. It sends one event per request, because all
//! messages of a request must have the same ordering key.

mod check;
mod config;
mod connection;
mod credentials;
mod errors;
mod message;
mod names;
mod tokens;

use std::time::Duration;

use serde::Deserialize;

pub(crate) use self::config::Options;
use self::connection::Connection;
use self::names::Topic;
use crate::custom::{CheckSummary, CustomSink, ErrorKind, Message, SendError};

pub(crate) struct PubSub {
    options: Options,
    connection: Connection,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PublishResponse {
    message_ids: [String; 1],
}

impl PubSub {
    /// Validates the options and reads the files that they name, without connecting.
    pub(crate) fn new(options: Options) -> Result<Self, String> {
        options.validate()?;
        Ok(Self { connection: Connection::new(&options)?, options })
    }

    fn topic<'a>(&'a self, destination: &'a str) -> Result<Topic<'a>, SendError> {
        Topic::parse(&self.options.project, destination)
            .map_err(|problem| SendError::new(ErrorKind::Place, problem))
    }
}

impl CustomSink for PubSub {
    async fn send(&self, message: &Message<'_>) -> Result<Option<String>, SendError> {
        let topic = self.topic(message.destination.as_deref().unwrap_or_default())?;
        let body = message::publish_request(message, self.options.ordering_keys)
            .map_err(|problem| SendError::new(ErrorKind::Message, problem))?;
        match self.connection.post(&format!("{}:publish", topic.path()), body).await {
            Ok(PublishResponse { message_ids: [id] }) => Ok(Some(id)),
            Err(failure) => Err(failure.into_error(&topic)),
        }
    }

    async fn check(&self) -> Result<CheckSummary, SendError> {
        check::health(&self.connection, &self.options.project).await
    }

    async fn authenticate(&self) -> Result<(), String> {
        self.connection.wait_for_token().await
    }

    fn concurrency(&self) -> u32 {
        self.options.concurrency
    }

    fn request_timeout(&self) -> Option<Duration> {
        Some(self.options.request_timeout)
    }

    fn needs_destination(&self) -> bool {
        true
    }

    fn validate_destination(&self, destination: &str) -> Result<(), String> {
        Topic::parse(&self.options.project, destination).map(drop)
    }

    async fn look_up(&self, destination: &str) -> Result<Option<CheckSummary>, SendError> {
        check::look_up(&self.connection, &self.topic(destination)?, &self.options).await.map(Some)
    }

    fn order_warning(&self, _destination: &str) -> Option<String> {
        (!self.options.ordering_keys).then(|| {
            "the sink has `ordering_keys = false`, so consumers may receive a key's events out of order: remove \
             that option, or set `ordering = \"none\"`"
                .to_owned()
        })
    }
}
