//! Reads events from a Redis stream through a consumer group. After a restart, the consumer first reads its
//! pending (unacknowledged) entries.

use std::collections::VecDeque;

use anyhow::{Context, Result};
use async_trait::async_trait;
use processed_events::EventMeta;
use redis::aio::MultiplexedConnection;
use redis::streams::{StreamId, StreamReadOptions};
use redis::{AsyncConnectionConfig, AsyncTypedCommands, Client, Value};

use super::{PREFETCH_COUNT, Source, Subscription};
use crate::event::Event;

/// The consumer's name within its group. The name never changes, so that a restarted consumer finds its
/// pending entries.
const CONSUMER_NAME: &str = "1";

/// Maximum time that a read waits for a new entry, in milliseconds.
const BLOCK_MS: usize = 1000;

pub(super) struct Group {
    connection: MultiplexedConnection,
    subscription: Subscription,
    entries: VecDeque<StreamId>,
    /// The id after which to continue reading pending entries, or `None` once all of them have been read.
    pending_cursor: Option<String>,
    unacknowledged: Option<String>,
}

impl Group {
    pub(super) async fn join(url: &str, subscription: &Subscription) -> Result<Self> {
        let client = Client::open(url).context("--from is not a valid Redis URL")?;
        // Disable the response timeout, because a blocking read can take longer than the default of 500 ms.
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
        let Subscription { topic, group } = subscription;
        match connection.xgroup_create_mkstream(topic, group, "0").await {
            Err(error) if error.code() == Some("BUSYGROUP") => {}
            created => created?,
        }
        let (entries, pending_cursor) = (VecDeque::new(), Some("0".to_owned()));
        Ok(Self {
            connection,
            subscription: subscription.clone(),
            entries,
            pending_cursor,
            unacknowledged: None,
        })
    }

    /// Reads more entries, if there are any.
    async fn read(&mut self) -> Result<()> {
        let Subscription { topic, group } = &self.subscription;
        let options = StreamReadOptions::default()
            .group(group, CONSUMER_NAME)
            .count(PREFETCH_COUNT.into())
            .block(BLOCK_MS);
        let after = self.pending_cursor.as_deref().unwrap_or(">");
        let reply = self.connection.xread_options(&[topic], &[after], &options).await?;
        self.entries.extend(reply.into_iter().flat_map(|reply| reply.keys).flat_map(|stream| stream.ids));
        if self.pending_cursor.is_some() {
            self.pending_cursor = self.entries.back().map(|last| last.id.clone());
        }
        Ok(())
    }
}

#[async_trait]
impl Source for Group {
    async fn next(&mut self) -> Result<Event> {
        let entry = loop {
            match self.entries.pop_front() {
                Some(entry) => break entry,
                None => self.read().await?,
            }
        };
        let fields = entry.map.iter().filter_map(|(name, value)| match value {
            Value::BulkString(bytes) => Some((name.as_str(), bytes.as_slice())),
            _ => None,
        });
        let meta = EventMeta::from_redis(fields)?;
        let payload = match entry.map.get("payload") {
            Some(Value::BulkString(payload)) => payload.clone(),
            _ => Vec::new(),
        };
        self.unacknowledged = Some(entry.id);
        Ok(Event { meta, payload })
    }

    async fn acknowledge(&mut self) -> Result<()> {
        if let Some(id) = self.unacknowledged.take() {
            let Subscription { topic, group } = &self.subscription;
            self.connection.xack(topic, group, &[id]).await?;
        }
        Ok(())
    }
}
