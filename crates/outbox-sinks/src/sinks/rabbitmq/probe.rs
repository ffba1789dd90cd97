//! Reads how an exchange or queue was declared, for `outbox check`.
//!
//! AMQP has no query for this. But RabbitMQ rejects a declaration that differs from the existing one, and its
//! error has the first setting that differs, with the current value. A probe adopts that value and declares
//! again. Every declaration has an invalid argument, so that it cannot create anything.

use std::collections::HashMap;

use lapin::ExchangeKind;
use lapin::options::{ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};

use super::connection::Link;
use super::errors::{describe, is_denied};

pub(super) const DURABLE: &str = "durable";
pub(super) const AUTO_DELETE: &str = "auto_delete";
pub(super) const ALTERNATE_EXCHANGE: &str = "alternate-exchange";
pub(super) const QUEUE_TYPE: &str = "x-queue-type";
pub(super) const MESSAGE_TTL: &str = "x-message-ttl";

/// An exchange or queue to check.
#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    Exchange(&'a str),
    Queue(&'a str),
}

/// The settings in which a target differs from a durable direct exchange or quorum queue without arguments.
/// `None` means that the target lacks the argument.
#[derive(Default)]
pub(super) struct Declaration(HashMap<String, Option<AMQPValue>>);

impl Declaration {
    /// Returns `None` if the user lacks the `configure` permission.
    pub(super) async fn read(link: &Link, target: Target<'_>) -> Option<Self> {
        let mut found = Self::default();
        while let Err(error) = found.declare(link, target).await {
            if is_denied(&error) {
                return None;
            }
            let Some((name, value)) = difference(&describe(&error)) else { break };
            let is_last = [ALTERNATE_EXCHANGE, QUEUE_TYPE].contains(&name.as_str());
            if found.0.insert(name, value).is_some() || is_last {
                break;
            }
        }
        Some(found)
    }

    pub(super) fn differs(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn get(&self, name: &str) -> Option<&AMQPValue> {
        self.0.get(name)?.as_ref()
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        self.get(name)?.as_long_string().map(ToString::to_string)
    }

    async fn declare(&self, link: &Link, target: Target<'_>) -> lapin::Result<()> {
        let (durable, auto_delete) = (!self.differs(DURABLE), self.differs(AUTO_DELETE));
        let (channel, mut arguments) = (link.probe_channel().await?, FieldTable::default());
        match target {
            Target::Exchange(name) => {
                arguments.insert(ALTERNATE_EXCHANGE.into(), AMQPValue::LongInt(1));
                let kind = self.text("type").map_or(ExchangeKind::Direct, ExchangeKind::Custom);
                let options = ExchangeDeclareOptions { durable, auto_delete, ..Default::default() };
                channel.exchange_declare(name.into(), kind, options, arguments).await
            }
            Target::Queue(name) => {
                for (name, value) in &self.0 {
                    if let Some(value) = value
                        && name.starts_with("x-")
                    {
                        arguments.insert(name.as_str().into(), value.clone());
                    }
                }
                arguments.insert(QUEUE_TYPE.into(), AMQPValue::LongString("quorum".into()));
                // The invalid argument hides those that RabbitMQ compares after it. The TTL comes late for a
                // quorum queue, but early for a classic one.
                let invalid =
                    if self.differs(MESSAGE_TTL) { "x-quorum-initial-group-size" } else { MESSAGE_TTL };
                arguments.insert(invalid.into(), AMQPValue::LongInt(-1));
                let options = QueueDeclareOptions { durable, auto_delete, ..Default::default() };
                channel.queue_declare(name.into(), options, arguments).await.map(drop)
            }
        }
    }
}

/// Parses `inequivalent arg 'NAME' for …: received … but current is CURRENT`, where `CURRENT` is `none`,
/// `'VALUE'` or `the value 'VALUE' of type 'TYPE'`. RabbitMQ cuts the text at 255 bytes.
fn difference(error: &str) -> Option<(String, Option<AMQPValue>)> {
    let (name, rest) = error.split_once("inequivalent arg '")?.1.split_once('\'')?;
    let current = rest.rsplit_once("current is ").and_then(|(_, current)| current.split('\'').nth(1));
    let is_text = rest.ends_with("'longstr'");
    let value = current.map(|text| match (text.parse(), text.parse()) {
        (Ok(number), _) if !is_text => AMQPValue::LongLongInt(number),
        (_, Ok(flag)) if !is_text => AMQPValue::Boolean(flag),
        _ => AMQPValue::LongString(text.into()),
    });
    Some((name.to_owned(), value))
}
