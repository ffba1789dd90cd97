//! Parses and formats RabbitMQ target addresses, which consist of an exchange and a routing key.

use std::fmt;

use outbox_store::percent_decoded;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};

use crate::shared::error::Unsendable;

/// The maximum length of an AMQP 0.9.1 short string.
pub(super) const MAX_NAME_BYTES: usize = 255;

/// Characters that are percent-encoded in an address segment.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// An exchange and a routing key. The default exchange has an empty name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Address {
    pub(super) exchange: String,
    pub(super) routing_key: String,
}

impl Address {
    /// Parses a destination: `/exchanges/EXCHANGE/ROUTING-KEY`, `/queues/QUEUE`, or a routing key on
    /// `exchange`.
    ///
    /// # Errors
    /// Returns an error if the address is malformed or a name is too long.
    pub(super) fn parse(destination: &str, exchange: &str) -> Result<Self, Unsendable> {
        let (exchange, routing_key) = if let Some(rest) = destination.strip_prefix("/exchanges/") {
            let (exchange, key) = rest.split_once('/').unwrap_or((rest, ""));
            (segment(destination, exchange)?, segment(destination, key)?)
        } else if let Some(queue) = destination.strip_prefix("/queues/") {
            (String::new(), segment(destination, queue)?)
        } else {
            (exchange.to_owned(), destination.to_owned())
        };
        if exchange.is_empty() && destination.starts_with("/exchanges/") {
            return Err(format!(
                "destination `{destination}` has no exchange name; use /exchanges/EXCHANGE/ROUTING-KEY, or \
                 /queues/QUEUE for the default exchange"
            )
            .into());
        }
        for (what, name) in [("exchange", &exchange), ("routing key", &routing_key)] {
            if name.len() > MAX_NAME_BYTES {
                let bytes = name.len();
                return Err(format!(
                    "the {what} has {bytes} bytes, but AMQP allows at most {MAX_NAME_BYTES}; shorten the \
                     destination"
                )
                .into());
            }
        }
        Ok(Self { exchange, routing_key })
    }

    /// Returns whether this address uses the default exchange, where the routing key is a queue name.
    pub(super) fn is_queue(&self) -> bool {
        self.exchange.is_empty()
    }
}

/// Formats the address as it is stored in a delivered event's receipt. [`Address::parse`] accepts the output.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_queue() {
            return write!(f, "/queues/{}", encode(&self.routing_key));
        }
        write!(f, "/exchanges/{}/{}", encode(&self.exchange), encode(&self.routing_key))
    }
}

fn segment(destination: &str, text: &str) -> Result<String, Unsendable> {
    let decoded = percent_decoded(text).filter(|_| !text.contains('/'));
    Ok(decoded.ok_or_else(|| {
        format!(
            "destination `{destination}` is not a valid address; use /exchanges/EXCHANGE/ROUTING-KEY or \
             /queues/QUEUE, and encode `/` in a name as %2F and `%` as %25"
        )
    })?)
}

fn encode(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, ENCODED)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(exchange: &str, routing_key: &str) -> Address {
        Address { exchange: exchange.to_owned(), routing_key: routing_key.to_owned() }
    }

    #[test]
    fn destinations_name_exchange_and_routing_key() {
        for (destination, expected) in [
            ("order.created", address("orders", "order.created")),
            ("a/b%", address("orders", "a/b%")),
            ("/exchanges/audit/order.created", address("audit", "order.created")),
            ("/exchanges/audit", address("audit", "")),
            ("/exchanges/a%2Fb/%23%25", address("a/b", "#%")),
            ("/queues/jobs", address("", "jobs")),
            ("/queues/%C3%A4", address("", "ä")),
        ] {
            assert_eq!(Address::parse(destination, "orders").unwrap(), expected, "{destination}");
        }
    }

    #[test]
    fn receipts_are_addresses() {
        for address in [address("orders", "order.created"), address("a/b", "ä #%"), address("", "jobs")] {
            assert_eq!(Address::parse(&address.to_string(), "another").unwrap(), address);
        }
        assert_eq!(address("orders", "order.created").to_string(), "/exchanges/orders/order.created");
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for destination in
            ["/exchanges/", "/exchanges//key", "/exchanges/a/b/c", "/queues/a/b", "/queues/%2", "/queues/%FF"]
        {
            let error = Address::parse(destination, "").unwrap_err();
            assert!(error.contains(destination) && error.contains("/queues/QUEUE"), "{error}");
        }
        let error = Address::parse(&"x".repeat(256), "").unwrap_err();
        assert!(error.contains("256 bytes") && error.contains("255"), "{error}");
    }
}
