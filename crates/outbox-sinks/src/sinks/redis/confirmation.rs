//! Decides which confirmations a batch needs before it counts as delivered, and waits for them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ::redis::{Pipeline, Value, cmd, pipe};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::connection::{Pooled, describe, text_of};
use super::errors;
use super::replicas::{KnownReplicas, Replication};
use crate::shared::error::Unreachable;

/// The sink's options for confirmations, and the replicas that it has seen.
pub(super) struct Durability {
    /// `None` waits for all online replicas.
    pub(super) wait_replicas: Option<u32>,
    pub(super) wait_aof: bool,
    pub(super) timeout: Duration,
    pub(super) known: Mutex<KnownReplicas>,
}

impl Durability {
    /// Returns the confirmations for a batch that is about to be sent, or `None` if a failover could discard the batch
    /// even with them.
    ///
    /// # Errors
    /// Returns the errors of [`Self::count_replicas`].
    pub(super) async fn confirmations(
        &self,
        connection: &Pooled<'_>,
        deadline: Instant,
    ) -> Result<Option<Vec<Confirmation>>, Unreachable> {
        let (aof, timeout) = (self.wait_aof, self.timeout);
        let configured = Confirmation { aof, replicas: self.wait_replicas.unwrap_or(0), timeout };
        let replicas = self.count_replicas(connection, deadline).await?;
        if self.known.lock().may_be_failing_over(&connection.run_id) {
            return Ok(None);
        }
        // A replica may have no append-only file, so only `wait_replicas` makes a batch wait for its flush.
        let all = [configured, Confirmation { aof: false, replicas, timeout }];
        Ok(Some(all.into_iter().filter(|wait| wait.aof || wait.replicas > 0).collect()))
    }

    /// Counts and remembers the server's online replicas. With `wait_replicas`, returns 0 without a request.
    ///
    /// # Errors
    /// Returns an error if the server does not let the sink count its replicas or wait for them.
    pub(super) async fn count_replicas(
        &self,
        connection: &Pooled<'_>,
        deadline: Instant,
    ) -> Result<u32, Unreachable> {
        if self.wait_replicas.is_some() {
            return Ok(0);
        }
        let info = query(connection, "+info", pipe().cmd("INFO").arg("replication"), deadline).await?;
        let replication = Replication::parse(&text_of(&info).unwrap_or_default());
        self.known.lock().observe(&connection.run_id, replication, Instant::now());
        if replication.online > 0 && !connection.accepts_wait.load(Ordering::Relaxed) {
            query(connection, "+wait", pipe().cmd("WAIT").arg(0).arg(1), deadline).await?;
            connection.accepts_wait.store(true, Ordering::Relaxed);
        }
        Ok(replication.online)
    }
}

/// Runs one command, which needs the ACL rule `permission`.
async fn query(
    connection: &Pooled<'_>,
    permission: &str,
    command: &Pipeline,
    deadline: Instant,
) -> Result<Value, Unreachable> {
    let reply = timeout_at(deadline, connection.execute(command)).await;
    let reply = reply.map_err(|_| "Redis did not report its replicas before the deadline")?;
    match reply.map_err(|error| format!("the connection was lost: {}", describe(&error)))?.pop() {
        Some(Value::ServerError(error)) => Err(errors::replicas_unknown(&error, permission)),
        value => Ok(value.unwrap_or(Value::Nil)),
    }
}

/// The replication and disk flush that a batch must wait for (`WAIT` or `WAITAOF`).
#[derive(Clone, Debug)]
pub(super) struct Confirmation {
    /// Whether to wait for the append-only file to be flushed.
    aof: bool,
    replicas: u32,
    timeout: Duration,
}

impl Confirmation {
    /// Sends `WAIT` or `WAITAOF`. Returns the failure reason, if any, and whether the server replied.
    pub(super) async fn execute(&self, connection: &Pooled<'_>, deadline: Instant) -> (Option<String>, bool) {
        let left = deadline.saturating_duration_since(Instant::now());
        // Redis treats a timeout of 0 as unlimited.
        let timeout_ms = u64::try_from(self.timeout.min(left).as_millis()).unwrap_or(u64::MAX).max(1);
        let mut wait = cmd(if self.aof { "WAITAOF" } else { "WAIT" });
        if self.aof {
            wait.arg(1);
        }
        wait.arg(self.replicas).arg(timeout_ms);
        let mut commands = pipe();
        commands.add_command(wait);
        match timeout_at(deadline, connection.execute(&commands)).await {
            Err(_) => (Some("Redis did not confirm the batch before the deadline".to_owned()), false),
            Ok(Err(error)) => (Some(format!("the connection was lost: {}", describe(&error))), false),
            Ok(Ok(values)) => (self.shortfall(values.first()), true),
        }
    }

    fn shortfall(&self, value: Option<&Value>) -> Option<String> {
        let wanted = i64::from(self.replicas);
        let (flushed, replicas) = match value {
            Some(Value::Int(replicas)) if !self.aof => (true, *replicas),
            Some(Value::Array(counts)) if self.aof => match counts.as_slice() {
                [Value::Int(local), Value::Int(replicas)] => (*local >= 1, *replicas),
                _ => (false, 0),
            },
            Some(Value::ServerError(error)) => return Some(errors::text(error)),
            _ => (false, 0),
        };
        let within = humantime::format_duration(self.timeout);
        if !flushed {
            return Some(format!("the server did not flush its append-only file within {within}"));
        }
        (replicas < wanted).then(|| format!("{replicas} of {wanted} replicas confirmed within {within}"))
    }
}
