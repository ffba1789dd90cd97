//! Connects to Redis and checks that the server version supports the configured options.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ::redis::aio::MultiplexedConnection;
use ::redis::{
    AsyncConnectionConfig, Client, ConnectionAddr, ErrorKind, Pipeline, RedisError, RedisResult, Value, cmd,
    pipe,
};
use async_trait::async_trait;

use super::errors;
use crate::shared::error::Unreachable;
use crate::shared::secrets::reload::Reloading;
use crate::shared::sending::pool::{self, Connector, OtherScheme};

/// A connection that has been idle for this long is tested with `PING` before reuse.
const PING_AFTER_IDLE: Duration = Duration::from_secs(1);

/// Capacity of the queue that feeds a connection's writer task.
const COMMAND_QUEUE_CAPACITY: usize = 256;

/// The Redis default for `proto-max-bulk-len`, used if the setting cannot be read.
const MAX_BULK_LENGTH: u64 = 512 << 20;

/// A Redis version as `(major, minor)`.
pub(super) type Version = (u32, u32);

/// A server feature that the sink's options require, and the version that introduced it.
#[derive(Clone, Debug)]
pub(super) struct Requirement {
    pub(super) version: Version,
    pub(super) feature: &'static str,
    pub(super) workaround: &'static str,
}

/// Opens Redis connections for the pool.
pub(super) struct Server {
    pub(super) client: Reloading<Client>,
    pub(super) requirements: Vec<Requirement>,
}

/// A connection to a Redis server.
pub(super) struct Connection {
    commands: MultiplexedConnection,
    /// The longest string that the server accepts (`proto-max-bulk-len`).
    pub(super) max_value_bytes: u64,
    /// Identifies the server process. It is empty if the server does not report it.
    pub(super) run_id: String,
    /// Whether a `WAIT` has succeeded on this connection.
    pub(super) accepts_wait: AtomicBool,
}

/// A connection checked out of the pool for one batch.
pub(super) type Pooled<'p> = pool::Pooled<'p, Server>;

#[async_trait]
impl Connector for Server {
    type Connection = Connection;

    /// Returns the host and port, or the path of the Unix socket.
    fn address(&self) -> String {
        self.client.get().get_connection_info().addr().to_string()
    }

    fn other_scheme(&self) -> Option<OtherScheme> {
        match self.client.get().get_connection_info().addr() {
            ConnectionAddr::Tcp(..) => Some(OtherScheme::Tls("rediss://")),
            ConnectionAddr::TcpTls { .. } => Some(OtherScheme::Plain("redis://")),
            _ => None,
        }
    }

    async fn connect(&self) -> Result<Connection, Unreachable> {
        // Disable the client's timeouts, because callers enforce their own deadlines. The default of 500 ms
        // is too short for a server that flushes to disk.
        let config = AsyncConnectionConfig::new()
            .set_response_timeout(None)
            .set_connection_timeout(None)
            .set_pipeline_buffer_size(COMMAND_QUEUE_CAPACITY);
        let connected = self.client.get().get_multiplexed_async_connection_with_config(&config).await;
        let mut commands = connected.map_err(|error| connect_error(&error))?;
        let mut queries = pipe();
        queries.cmd("INFO").arg("server").cmd("CONFIG").arg("GET").arg("proto-max-bulk-len");
        let answers = execute(&mut commands, &queries).await.map_err(|error| connect_error(&error))?;
        if let Some(Value::ServerError(error)) = answers.first()
            && error.code() != "NOPERM"
        {
            let hint = if error.code() == "NOAUTH" {
                "; set `password`, and also `username` unless the user is `default`"
            } else {
                ""
            };
            let message = format!("{}{hint}", errors::text(error).trim_end_matches('.'));
            return Err(match errors::AUTHENTICATION_ERRORS.contains(&error.code()) {
                true => Unreachable::authentication(message),
                false => message.into(),
            });
        }
        let info = answers.first().and_then(text_of).unwrap_or_default();
        // Valkey calls the field `server_mode`.
        if info.lines().any(|line| ["redis_mode:sentinel", "server_mode:sentinel"].contains(&line)) {
            return Err(
                "this server is a Sentinel, which stores no streams; point `url` at an address that \
                        leads to the current master"
                    .into(),
            );
        }
        let version = version(&info);
        for requirement in &self.requirements {
            requirement.check(version)?;
        }
        let limit = answers.get(1).and_then(setting_of).and_then(|text| text.parse().ok());
        Ok(Connection {
            commands,
            max_value_bytes: limit.unwrap_or(MAX_BULK_LENGTH),
            run_id: field(&info, "run_id").unwrap_or_default().to_owned(),
            accepts_wait: AtomicBool::new(false),
        })
    }

    async fn is_alive(&self, connection: &mut Connection, idle: Duration) -> bool {
        idle < PING_AFTER_IDLE || connection.commands.send_packed_command(&cmd("PING")).await.is_ok()
    }
}

impl Connection {
    /// Sends a pipeline and returns one reply per command, including error replies.
    ///
    /// # Errors
    /// Returns an error if the connection is lost.
    pub(super) async fn execute(&self, commands: &Pipeline) -> RedisResult<Vec<Value>> {
        execute(&mut self.commands.clone(), commands).await
    }
}

async fn execute(connection: &mut MultiplexedConnection, commands: &Pipeline) -> RedisResult<Vec<Value>> {
    connection.send_packed_commands(commands, 0, commands.len()).await
}

impl Requirement {
    /// Fails if the server is too old. An unknown version is assumed to be recent enough.
    fn check(&self, version: Option<Version>) -> Result<(), Unreachable> {
        let Some(found) = version.filter(|found| *found < self.version) else { return Ok(()) };
        let Self { version: needed, feature, workaround } = self;
        Err(format!(
            "Redis {}.{} does not support {feature}; use {}.{} or newer, or set {workaround}",
            found.0, found.1, needed.0, needed.1
        )
        .into())
    }
}

fn connect_error(error: &RedisError) -> Unreachable {
    // Without a password, selecting a database fails with a client error that quotes the server's message.
    let is_rejected = error.kind() == ErrorKind::AuthenticationFailed
        || error.code().is_some_and(|code| errors::AUTHENTICATION_ERRORS.contains(&code))
        || error.detail().is_some_and(|detail| detail.starts_with("Authentication required"));
    if is_rejected { Unreachable::authentication(describe(error)) } else { describe(error).into() }
}

/// Formats the error on one line.
pub(super) fn describe(error: &RedisError) -> String {
    match ::redis::ServerError::try_from(error.clone()) {
        Ok(error) => errors::text(&error),
        Err(error) if error.kind() == ErrorKind::AuthenticationFailed => match error.detail() {
            Some(detail) => format!("authentication failed: {detail}"),
            None => "authentication failed: wrong username or password".to_owned(),
        },
        Err(error) => error.detail().map_or_else(|| error.to_string(), str::to_owned),
    }
}

/// Returns the value of a field in `INFO` output.
pub(super) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Parses `redis_version` from `INFO` output.
pub(super) fn version(info: &str) -> Option<Version> {
    let mut numbers = field(info, "redis_version")?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Returns the text of a string reply.
pub(super) fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::BulkString(bytes) => String::from_utf8(bytes.clone()).ok(),
        Value::SimpleString(text) => Some(text.clone()),
        Value::VerbatimString { text, .. } => Some(text.clone()),
        _ => None,
    }
}

/// Extracts the value from a `CONFIG GET` reply for a single setting.
pub(super) fn setting_of(value: &Value) -> Option<String> {
    match value {
        Value::Array(pair) => pair.get(1).and_then(text_of),
        Value::Map(pairs) => pairs.first().and_then(|(_, value)| text_of(value)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_versions_are_rejected_and_unknown_versions_are_accepted() {
        let needs = Requirement { version: (7, 2), feature: "WAITAOF", workaround: "`wait_aof = false`" };
        assert_eq!(version("# Server\r\nredis_version:7.0.15\r\nredis_mode:standalone\r\n"), Some((7, 0)));
        let error = needs.check(Some((7, 0))).unwrap_err();
        assert_eq!(
            &*error,
            "Redis 7.0 does not support WAITAOF; use 7.2 or newer, or set `wait_aof = false`"
        );
        for enough in [None, Some((7, 2)), Some((8, 0))] {
            assert_eq!(needs.check(enough), Ok(()));
        }
    }
}
