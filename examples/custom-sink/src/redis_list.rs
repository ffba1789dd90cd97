//! A sink that appends each event to a Redis list.

use std::sync::Mutex;

use outbox_relay::sink::{CheckSummary, CustomSink, ErrorKind, Message, Secret, SendError};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, Cmd, IntoConnectionInfo, RedisConnectionInfo, RedisError};

#[derive(serde::Deserialize)]
pub(crate) struct Options {
    host: String,
    port: u16,
    access_key: Option<Secret>,
}

pub(crate) struct RedisList {
    client: Client,
    idle: Mutex<Vec<MultiplexedConnection>>,
}

impl CustomSink for RedisList {
    async fn send(&self, message: &Message<'_>) -> Result<Option<String>, SendError> {
        let body = message.body.as_deref().unwrap_or_default();
        self.execute(redis::cmd("RPUSH").arg(message.destination.as_deref()).arg(body)).await?;
        Ok(None)
    }

    async fn check(&self) -> Result<CheckSummary, SendError> {
        self.execute(&redis::cmd("PING")).await?;
        Ok(CheckSummary::new("Redis responds"))
    }

    fn needs_destination(&self) -> bool {
        true
    }
}

impl RedisList {
    pub(crate) fn new(options: Options) -> Result<Self, RedisError> {
        let mut server = (options.host, options.port).into_connection_info()?;
        if let Some(key) = options.access_key {
            server = server.set_redis_settings(RedisConnectionInfo::default().set_password(key.expose()));
        }
        Ok(Self { client: Client::open(server)?, idle: Mutex::default() })
    }

    /// Each call owns its connection, so a cancelled call closes it and leaves nothing queued.
    async fn execute(&self, command: &Cmd) -> Result<(), SendError> {
        let idle = self.idle.lock().unwrap().pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => self.connect().await.map_err(|error| classify(&error, ErrorKind::Sink))?,
        };
        if let Err(error) = command.exec_async(&mut connection).await {
            // If Redis has restarted, the other connections are closed too.
            self.idle.lock().unwrap().clear();
            return Err(classify(&error, ErrorKind::Server));
        }
        self.idle.lock().unwrap().push(connection);
        Ok(())
    }

    async fn connect(&self) -> Result<MultiplexedConnection, RedisError> {
        // The relay enforces the time limits.
        let config = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        self.client.get_multiplexed_async_connection_with_config(&config).await
    }
}

fn classify(error: &RedisError, otherwise: ErrorKind) -> SendError {
    let kind = match (error.kind(), error.code()) {
        (redis::ErrorKind::AuthenticationFailed, _) | (_, Some("NOAUTH")) => ErrorKind::Authentication,
        (_, Some("WRONGTYPE" | "NOPERM")) => ErrorKind::Place,
        (_, Some("LOADING" | "OOM" | "READONLY")) => ErrorKind::Sink,
        _ => otherwise,
    };
    SendError::new(kind, error.to_string())
}
