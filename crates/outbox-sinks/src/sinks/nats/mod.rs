//! The NATS JetStream sink (`type = "nats"`). Each event is one message, acknowledged by the stream that
//! stores it.
//!
//! JetStream can reject one message and accept the next, for example at a stream limit or during a leader
//! change. To preserve order, at most one message per ordering key is in flight. JetStream detects duplicates
//! by the `Nats-Msg-Id` header, which is the event ID, with the store's name if it has one and a suffix if the
//! event is replayed.

mod check;
mod config;
mod connection;
mod duplicates;
mod errors;
mod message;
mod new_stream;
mod publish;

use std::collections::HashSet;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

pub(crate) use config::Config;

use crate::interface::{InternalSink, Message, Progress, Report, SendError, SendMode};
use crate::shared::error::Unreachable;
use crate::shared::sending::pool::Pool;
use check::ServerReport;
use connection::{Connection, Servers};

/// Publishes events to JetStream streams.
struct JetStream {
    pool: Pool<Servers>,
    ack_timeout: Duration,
    create: Option<new_stream::NewStream>,
    /// Subjects whose streams are known to have `no_ack` set.
    no_ack: Mutex<HashSet<String>>,
    duplicates: duplicates::Duplicates,
}

impl JetStream {
    async fn inspect(&self, connection: &Connection, deadline: Instant) -> Result<ServerReport, Unreachable> {
        let address = self.pool.address();
        let found = timeout_at(deadline, check::inspect(connection)).await;
        let found = found.map_err(|_| format!("{address}: timed out waiting for JetStream"))?;
        found.map_err(|error| error.map_message(|error| format!("{address}: {error}")))
    }
}

#[async_trait]
impl InternalSink for JetStream {
    fn kind(&self) -> &'static str {
        "nats"
    }

    fn needs_destination(&self) -> bool {
        true
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.send_all(batch, progress).await.into_reports()
    }

    fn send_mode(&self) -> SendMode {
        SendMode::OnePerKey
    }

    fn validate_destination(&self, destination: &str) -> Result<(), String> {
        Ok(message::valid_subject(destination).map(drop)?)
    }

    fn validate_headers(&self, message: &Message<'_>) -> Result<(), String> {
        Ok(message::headers(message).map(drop)?)
    }

    async fn check(&self, deadline: Instant) -> Result<String, String> {
        let connection = self.pool.get(deadline).await?;
        let mut found = self.inspect(&connection, deadline).await?;
        found.read_all_streams(&connection, deadline).await;
        Ok(found.describe(&self.pool.address(), self.create.as_ref()))
    }

    // A running relay repeats this check, so it reads only the first page of streams.
    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        let connection = self.pool.get(deadline).await?;
        Ok(self.inspect(&connection, deadline).await?.describe(&self.pool.address(), self.create.as_ref()))
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        Ok(self.pool.reach(deadline).await?)
    }

    async fn look_up(&self, destination: &str, deadline: Instant) -> Result<Option<String>, String> {
        let connection = self.pool.get(deadline).await?;
        let found = timeout_at(deadline, self.publisher(&connection).find(destination)).await;
        let found = found.map_err(|_| format!("subject `{destination}`: the stream lookup timed out"))?;
        connection.release();
        Ok(found?)
    }

    async fn close(&self) {
        drop(self.pool.take_idle());
    }
}
