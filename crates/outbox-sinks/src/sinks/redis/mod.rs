//! The Redis Streams sink (`type = "redis"`). It sends one `XADD` per event.
//!
//! A batch has exclusive use of its connections, and all messages with the same ordering key use the same
//! connection. Redis executes a connection's commands in order, but it can reject one `XADD` and accept the
//! next, for example if it briefly runs out of memory. To preserve order, the sink wraps consecutive messages
//! with the same key in a transaction, which adds all of them or none.

mod check;
mod config;
mod confirmation;
mod connection;
mod errors;
mod message;
mod publish;
mod replicas;

use async_trait::async_trait;
use tokio::time::{Instant, timeout_at};

pub(crate) use config::Config;

use crate::interface::{InternalSink, Message, Progress, Report, SendError};
use crate::shared::check_summary::with_warnings;
use crate::shared::error::Unreachable;
use crate::shared::sending::pool::Pool;
use confirmation::Durability;
use connection::Server;
use message::Trim;

/// Adds events to streams.
struct Streams {
    pool: Pool<Server>,
    trim: Option<Trim>,
    create: bool,
    durability: Durability,
}

#[async_trait]
impl InternalSink for Streams {
    fn kind(&self) -> &'static str {
        "redis"
    }

    fn needs_destination(&self) -> bool {
        true
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.send_all(batch, progress.deadline()).await
    }

    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        let connection = self.pool.get(deadline).await?;
        let address = self.pool.address();
        let found = timeout_at(deadline, check::inspect(&connection)).await;
        let found = found.map_err(|_| Unreachable::from(format!("{address}: the check timed out")))?;
        let found = found.map_err(|error| error.map_message(|error| format!("{address}: {error}")))?;
        let counted = self.durability.count_replicas(&connection, deadline).await;
        let described = found.describe(&address, self.durability.wait_replicas, self.durability.wait_aof);
        let described = described.and_then(|line| counted.map(|_| line));
        match &described {
            Ok(_) => connection.release(),
            // Drop the connections, so that the next check resolves the host name again and can follow a
            // failover.
            Err(_) => drop(self.pool.take_idle()),
        }
        let trimming = self.trim.as_ref().map(|Trim { length, .. }| {
            format!("with `max_length` = {length}, a consumer that falls further behind loses events")
        });
        Ok(with_warnings(described?, trimming))
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        let connection = self.pool.get(deadline).await?;
        self.durability.count_replicas(&connection, deadline).await?;
        connection.release();
        Ok(())
    }

    async fn look_up(&self, destination: &str, deadline: Instant) -> Result<Option<String>, String> {
        if self.create {
            return Ok(None);
        }
        let connection = self.pool.get(deadline).await?;
        let found = timeout_at(deadline, check::find(&connection, destination)).await;
        let found = found.map_err(|_| format!("stream `{destination}`: the lookup timed out"))?;
        connection.release();
        Ok(found?)
    }

    async fn close(&self) {
        drop(self.pool.take_idle());
    }
}
