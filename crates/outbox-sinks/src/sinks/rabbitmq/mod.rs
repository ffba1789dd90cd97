//! The RabbitMQ sink (`type = "rabbitmq"`). It sends persistent, mandatory messages over AMQP 0.9.1 with
//! publisher confirms.
//!
//! At most one message per ordering key is in flight. Messages to the same address share a channel, and their
//! outcomes are determined once the server has confirmed them all. If an error closes the channel, each
//! message is resent on a dedicated channel to find out which message caused the error.
//!
//! Each batch has exclusive use of a connection. The connection is aborted if a confirm is missing at the
//! deadline or the batch is cancelled.

mod address;
mod check;
mod config;
mod connection;
mod errors;
mod message;
mod probe;
mod properties;
mod publish;
mod server_version;
mod shared_channel;

use async_trait::async_trait;
use futures_util::future::join_all;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};

use self::address::Address;
pub(crate) use self::config::Config;
use self::connection::{Endpoint, Link};
use self::probe::Target;
use crate::interface::{InternalSink, Message, Progress, Report, SendError, SendMode};
use crate::shared::check_summary::with_warnings;
use crate::shared::error::Unreachable;
use crate::shared::sending::pool::Pool;

const BLOCKED: &str = "RabbitMQ is blocking publishers because of a memory or disk alarm";

/// Publishes to RabbitMQ.
struct RabbitMq {
    pool: Pool<Endpoint>,
    config: Config,
    /// The durability warnings for the exchange. Cached after the first call to `check`.
    exchange_warnings: OnceCell<Vec<String>>,
}

#[async_trait]
impl InternalSink for RabbitMq {
    fn kind(&self) -> &'static str {
        "rabbitmq"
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
        Ok(Address::parse(destination, &self.config.exchange).map(drop)?)
    }

    fn validate_headers(&self, message: &Message<'_>) -> Result<(), String> {
        Ok(self.config.property_headers.read(message).map(drop)?)
    }

    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        let server = self.pool.address();
        let link = self.pool.get(deadline).await?;
        let Ok(found) = timeout_at(deadline, self.inspect(&link)).await else {
            return Err(Unreachable::from(format!("{server}: the check timed out")).into());
        };
        link.release();
        let version = server_version::version(&self.pool.connector.settings.get().uri, deadline).await;
        let version = version.map(|version| format!(" (version {version})")).unwrap_or_default();
        let found = found.map_err(|error| error.map_message(|error| format!("{server}: {error}")))?;
        Ok(format!("{server}{version}: {found}"))
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        Ok(self.pool.reach(deadline).await?)
    }

    async fn look_up(&self, destination: &str, deadline: Instant) -> Result<Option<String>, String> {
        let address = Address::parse(destination, &self.config.exchange)?;
        let target = match address.is_queue() {
            true => Target::Queue(&address.routing_key),
            false => Target::Exchange(&address.exchange),
        };
        let link = self.pool.get(deadline).await?;
        let inspect = async {
            let found = target.find(&link, self.config.create).await?;
            // The sink's own check has the warnings for its exchange.
            if !address.is_queue() && address.exchange == self.config.exchange {
                return Ok(Some(found));
            }
            Ok(Some(with_warnings(found, target.warnings(&link).await)))
        };
        let found =
            timeout_at(deadline, inspect).await.map_err(|_| format!("{target}: the lookup timed out"))?;
        link.release();
        found
    }

    async fn close(&self) {
        join_all(self.pool.take_idle().into_iter().map(Link::close)).await;
    }
}
