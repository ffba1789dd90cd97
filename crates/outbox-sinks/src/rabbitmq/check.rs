//! Checks whether exchanges and queues exist and are durable, for `outbox check`.

use std::fmt;

use lapin::ExchangeKind;

use super::connection::Link;
use super::errors::{describe, is_missing};
use super::{BLOCKED, RabbitMq};
use crate::error::Unreachable;

/// An exchange or queue to check.
pub(super) enum Target<'a> {
    Exchange(&'a str),
    Queue(&'a str),
}

impl fmt::Display for Target<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exchange(name) => write!(f, "exchange `{name}`"),
            Self::Queue(name) => write!(f, "queue `{name}`"),
        }
    }
}

impl RabbitMq {
    /// Checks that publishing is not blocked and describes the configured exchange.
    pub(super) async fn inspect(&self, link: &Link) -> Result<String, Unreachable> {
        let exchange = &self.config.exchange;
        if link.is_blocked() {
            return Err(BLOCKED.into());
        }
        if exchange.is_empty() {
            return Ok(
                "connected; using the default exchange, so destinations are RabbitMQ queue names".to_owned()
            );
        }
        let target = Target::Exchange(exchange);
        let found = target.find(link, self.config.create).await?;
        let durability_warning =
            self.durability_warning.get_or_init(|| target.durability_warning(link)).await;
        Ok(format!("connected; {found}{durability_warning}"))
    }
}

impl Target<'_> {
    /// Reports whether the target exists or will be created on first use.
    ///
    /// # Errors
    /// Returns an error if the lookup fails, or if the target is missing and `create` is `false`.
    pub(super) async fn find(&self, link: &Link, create: bool) -> Result<String, Unreachable> {
        let found = match self {
            Self::Exchange(name) => link.exchange_exists(name).await,
            Self::Queue(name) => link.queue_exists(name).await,
        };
        match found {
            Ok(()) => Ok(format!("{self} exists")),
            Err(error) if is_missing(&error) && create => Ok(format!("{self} will be created on first use")),
            Err(error) if is_missing(&error) => {
                Err(format!("{self} does not exist; declare it as durable, or set `create = true`").into())
            }
            Err(error) => Err(format!("{self}: {}", describe(&error)).into()),
        }
    }

    /// Returns a warning if the exchange or queue is not durable. The caller appends the warning to the
    /// result of [`Self::find`]. Returns an empty string if the target is durable or the user lacks
    /// permission to check.
    ///
    /// AMQP has no way to query durability, so this method redeclares the target as durable. RabbitMQ
    /// responds with a specific error if the existing target is transient. Each rejected declaration adds a
    /// line to the server log.
    pub(super) async fn durability_warning(&self, link: &Link) -> &'static str {
        let (refused, durability_warning) = match self {
            Self::Queue(name) => (
                link.probe_queue_durability(name).await,
                ", but is not durable: the queue and its messages are lost when RabbitMQ restarts",
            ),
            Self::Exchange(name) => {
                let mut refused = link.probe_exchange_durability(name, ExchangeKind::Direct).await;
                // RabbitMQ compares the exchange type before durability, so retry with the actual type.
                if let Some(kind) = refused.as_ref().err().and_then(current_type) {
                    refused = link.probe_exchange_durability(name, ExchangeKind::Custom(kind)).await;
                }
                (
                    refused,
                    ", but is not durable: the exchange and its bindings are lost when RabbitMQ restarts",
                )
            }
        };
        match refused {
            Err(error) if describe(&error).contains("inequivalent arg 'durable'") => durability_warning,
            _ => "",
        }
    }
}

/// Extracts the actual exchange type from an error such as `inequivalent arg 'type' for exchange 'x' in vhost
/// '/': received 'direct' but current is 'topic'`.
fn current_type(error: &lapin::Error) -> Option<String> {
    let text = describe(error);
    let (_, current) = text.split_once("inequivalent arg 'type'")?.1.rsplit_once("current is '")?;
    Some(current.trim_end_matches('\'').to_owned())
}
