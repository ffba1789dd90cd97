//! Checks whether exchanges and queues exist, and whether their settings can lose messages.

use std::fmt;

use lapin::types::AMQPValue;

use super::config::OnUnroutable;
use super::connection::Link;
use super::errors::{describe, is_denied, is_missing};
use super::probe::{ALTERNATE_EXCHANGE, AUTO_DELETE, DURABLE, Declaration, MESSAGE_TTL, QUEUE_TYPE, Target};
use super::{BLOCKED, RabbitMq};
use crate::shared::check_summary::with_warnings;
use crate::shared::error::Unreachable;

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
        let summary = if exchange.is_empty() {
            "using the default exchange, so destinations are RabbitMQ queue names".to_owned()
        } else {
            let target = Target::Exchange(exchange);
            let found = target.find(link, self.config.create).await?;
            with_warnings(found, self.exchange_warnings.get_or_init(|| target.warnings(link)).await)
        };
        Ok(with_warnings(format!("connected; {summary}"), self.option_warnings()))
    }

    fn option_warnings(&self) -> impl Iterator<Item = &'static str> {
        let options = &self.config;
        let discards = options.on_unroutable == OnUnroutable::Discard;
        let risks = [
            (
                discards,
                "with `on_unroutable = \"discard\"`, a missing binding loses events (a missing queue on the \
                 default exchange does not)",
            ),
            (
                discards && options.create,
                "an exchange that `create = true` creates has no bindings, so all its events are discarded \
                 until you bind a queue",
            ),
            (
                options.create && options.queue_type != "quorum",
                "a power failure can lose confirmed messages in the queues that the sink creates (set \
                 `queue_type = \"quorum\"`)",
            ),
        ];
        risks.into_iter().filter_map(|(applies, warning)| applies.then_some(warning))
    }
}

impl Target<'_> {
    /// Reports whether the target exists or will be created on first use.
    ///
    /// # Errors
    /// Returns an error if the lookup fails, or if the target is missing and `create` is `false`.
    pub(super) async fn find(self, link: &Link, create: bool) -> Result<String, Unreachable> {
        let found = match self {
            Self::Exchange(name) => link.exchange_exists(name).await,
            Self::Queue(name) => link.queue_exists(name).await,
        };
        self.describe_lookup(found, create)
    }

    fn describe_lookup(self, found: lapin::Result<()>, create: bool) -> Result<String, Unreachable> {
        match found {
            Ok(()) => Ok(format!("{self} exists")),
            Err(error) if is_missing(&error) && create => Ok(format!("{self} will be created on first use")),
            Err(error) if is_missing(&error) => {
                Err(format!("{self} does not exist; declare it as durable, or set `create = true`").into())
            }
            // Since RabbitMQ 4.2.6, a passive declaration needs a permission that publishing does not need.
            Err(error) if is_denied(&error) => {
                Ok(format!("{self} was not checked, because this user may not look it up"))
            }
            Err(error) => Err(format!("{self}: {}", describe(&error)).into()),
        }
    }

    /// Returns a warning for each declared setting that can lose confirmed messages.
    pub(super) async fn warnings(self, link: &Link) -> Vec<String> {
        let Some(declared) = Declaration::read(link, self).await else {
            return vec![format!(
                "the settings of {self} cannot be read without the `configure` permission, which \
                 `create = true` also needs"
            )];
        };
        let has = |name| declared.get(name).is_some();
        let is_quorum = !declared.differs(QUEUE_TYPE);
        let drops_head = match declared.text("x-overflow").as_deref() {
            Some("reject-publish") => false,
            // A quorum queue accepts this value, but treats it as `drop-head`.
            Some("reject-publish-dlx") => is_quorum,
            _ => true,
        };
        let is_stream = declared.text(QUEUE_TYPE).is_some_and(|kind| kind == "stream");
        let limits_deliveries = matches!(declared.get("x-delivery-limit"), Some(AMQPValue::LongLongInt(0..)));
        let risks = [
            (declared.differs(DURABLE), "is not durable, so a restart of RabbitMQ deletes it"),
            (declared.differs(AUTO_DELETE), "is auto-delete, so RabbitMQ deletes it after its last use"),
            (has("x-expires"), "has `x-expires`, so RabbitMQ deletes it and its messages when it is unused"),
            (!is_quorum, "is not a quorum queue, so a power failure can lose messages"),
            (has(MESSAGE_TTL), "has `x-message-ttl`, which drops unread messages"),
            (
                (has("x-max-length") || has("x-max-length-bytes")) && drops_head && !is_stream,
                "drops unread messages when it is full (set `x-overflow` to `reject-publish`)",
            ),
            (
                limits_deliveries && !has("x-dead-letter-exchange"),
                "drops messages at its `x-delivery-limit`, unless a policy sets a dead-letter exchange",
            ),
            (
                has(ALTERNATE_EXCHANGE),
                "has an alternate exchange, whose messages count as delivered (monitor its queues)",
            ),
        ];
        risks.iter().filter(|(applies, _)| *applies).map(|(_, risk)| format!("{self} {risk}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::errors::tests::closed;
    use super::*;

    #[test]
    fn a_denied_lookup_does_not_fail_the_check() {
        for target in [Target::Queue("orders"), Target::Exchange("orders")] {
            assert!(target.describe_lookup(Err(closed(403, "")), false).unwrap().contains("not checked"));
            assert!(target.describe_lookup(Err(closed(404, "")), false).is_err());
        }
    }
}
