//! Parses and validates the librdkafka properties in a sink's `properties` table.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer};

use crate::shared::error::OptionError;
use crate::shared::secrets::secret::redact;

/// A map of librdkafka properties. Secrets are redacted in `Debug` output.
#[derive(Clone, Default)]
pub(crate) struct Properties(BTreeMap<String, String>);

/// The value types allowed in the `properties` table.
#[derive(Deserialize)]
#[serde(untagged)]
enum Value {
    Text(String),
    Bool(bool),
    Integer(i64),
    Number(f64),
}

impl<'de> Deserialize<'de> for Properties {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let values = BTreeMap::<String, Value>::deserialize(deserializer)?;
        let text = |value| match value {
            Value::Text(text) => text,
            Value::Bool(on) => on.to_string(),
            Value::Integer(number) => number.to_string(),
            Value::Number(number) => number.to_string(),
        };
        Ok(Self(values.into_iter().map(|(name, value)| (name, text(value))).collect()))
    }
}

impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.0.iter().map(|(name, value)| (name, redact(name, value)))).finish()
    }
}

/// librdkafka properties that users cannot set directly, each paired with the sink option to use instead.
const DEDICATED_OPTIONS: &[(&str, &str)] = &[
    ("bootstrap.servers", "brokers"),
    ("metadata.broker.list", "brokers"),
    ("client.id", "client_id"),
    ("compression.type", "compression"),
    ("compression.codec", "compression"),
    ("linger.ms", "linger"),
    ("queue.buffering.max.ms", "linger"),
    ("batch.size", "batch_size"),
    ("message.max.bytes", "max_message_bytes"),
    ("partitioner", "partitioner"),
    ("request.timeout.ms", "request_timeout"),
    ("socket.connection.setup.timeout.ms", "connect_timeout"),
    ("security.protocol", "tls` and `sasl_mechanism"),
    ("ssl.ca.location", "ca_file"),
    ("ssl.certificate.location", "cert_file"),
    ("ssl.key.location", "key_file"),
    ("ssl.ca.pem", "ca_file"),
    ("ssl.certificate.pem", "cert_file"),
    ("ssl.key.pem", "key_file"),
    ("ssl.key.password", "key_password"),
    ("sasl.username", "sasl_username"),
    ("sasl.password", "sasl_password"),
];

/// The two names of the SASL mechanism property. Users may only set this property to `OAUTHBEARER` or
/// `GSSAPI`. Other mechanisms are set with the `sasl_mechanism` option.
const MECHANISM: &[&str] = &["sasl.mechanism", "sasl.mechanisms"];
pub(super) const OAUTHBEARER: &str = "OAUTHBEARER";
pub(super) const KERBEROS: &str = "GSSAPI";

/// Properties that are derived from the queue's `publish_timeout` and cannot be overridden.
const DERIVED: &[&str] = &["delivery.timeout.ms", "message.timeout.ms"];

/// Properties that can break durability, ordering or acknowledgements, each with the reason shown to the
/// user.
const UNSAFE: &[(&str, &str)] = &[
    ("acks", "a message can be lost unless all in-sync replicas acknowledge it"),
    ("request.required.acks", "a message can be lost unless all in-sync replicas acknowledge it"),
    ("enable.idempotence", "without idempotence, retries can duplicate and reorder messages"),
    ("retries", "a message that runs out of retries is overtaken by later ones with the same key"),
    (
        "message.send.max.retries",
        "a message that runs out of retries is overtaken by later ones with the same key",
    ),
    ("enable.gapless.guarantee", "every rejected message would be a fatal producer error"),
    ("transactional.id", "the relay does not commit Kafka transactions, so consumers would see no messages"),
    ("queuing.strategy", "any strategy other than FIFO reorders messages"),
    ("delivery.report.only.error", "acknowledgements would never arrive"),
    (
        "allow.auto.create.topics",
        "a misspelt destination would create a topic (use `create = true` if you want that)",
    ),
    ("plugin.library.paths", "plugins can change the producer's delivery guarantees"),
    ("test.mock.num.brokers", "messages would go to an in-memory mock broker"),
];

/// Properties with two names, as `(alias, canonical name)` pairs. The sink always uses the canonical name,
/// because it is unpredictable which value librdkafka uses when both names are set.
const ALIASES: &[(&str, &str)] = &[
    ("request.required.acks", "acks"),
    ("message.send.max.retries", "retries"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
];

/// Returns the canonical name of a property.
pub(super) fn canonical(name: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, canonical)| canonical)
}

const IN_FLIGHT: &[&str] = &["max.in.flight", "max.in.flight.requests.per.connection"];

impl Properties {
    fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the properties to pass to librdkafka unchanged. This excludes the SASL mechanism, which must
    /// be converted to upper case.
    pub(super) fn passthrough(&self) -> impl Iterator<Item = (&str, &str)> {
        self.iter().filter(|(name, _)| !MECHANISM.contains(name))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the SASL mechanism that the properties select (OAUTHBEARER or GSSAPI), if any.
    pub(super) fn login(&self) -> Option<&'static str> {
        self.iter().find(|(name, _)| MECHANISM.contains(name)).and_then(|(_, value)| login(value))
    }

    /// Returns a warning for each property that needs `allow_unsafe`, unless it repeats the safe default.
    pub(super) fn warnings(&self) -> Vec<String> {
        let warning = |(name, value)| match (canonical(name), value) {
            ("acks", "all" | "-1")
            | ("enable.idempotence", "true")
            | ("allow.auto.create.topics", "false") => None,
            _ => unsafe_because(name, value).map(|why| format!("the property `{name}` is unsafe: {why}")),
        };
        self.iter().filter_map(warning).collect()
    }

    /// Rejects properties that the relay manages. Unless `allow_unsafe` is set, also rejects properties that
    /// can lose or reorder messages.
    pub(super) fn check(&self, allow_unsafe: bool) -> Result<(), OptionError> {
        for (name, value) in self.iter() {
            if let Some((_, option)) = DEDICATED_OPTIONS.iter().find(|(own, _)| *own == name) {
                return Err(
                    format!("the property `{name}` cannot be set directly; use `{option}` instead").into()
                );
            }
            if MECHANISM.contains(&name) && login(value).is_none() {
                if let Some(advice) = token_advice(value) {
                    return Err(format!("remove the property `{name}`, and {advice}").into());
                }
                return Err(format!(
                    "the property `{name}` can be \"{OAUTHBEARER}\" or \"{KERBEROS}\"; for PLAIN and SCRAM use the option `sasl_mechanism`"
                )
                .into());
            }
            if DERIVED.contains(&name) {
                return Err(format!(
                    "the property `{name}` cannot be set, because the relay derives it from each queue's \
                     `publish_timeout` so that sends end before the lease expires; remove the property"
                )
                .into());
            }
            if allow_unsafe {
                continue;
            }
            if let Some(why) = unsafe_because(name, value) {
                return Err(format!(
                    "the property `{name}` is unsafe: {why}; remove it, or set `allow_unsafe = true` to \
                     accept the risk of losing messages"
                )
                .into());
            }
        }
        Ok(())
    }
}

/// Returns how to configure `mechanism`, if it logs in with a token.
pub(super) fn token_advice(mechanism: &str) -> Option<&'static str> {
    match mechanism.to_ascii_uppercase().as_str() {
        OAUTHBEARER => Some("set `sasl_token_command` to a command that prints an OAuth token"),
        "AWS_MSK_IAM" => Some("set `msk_iam = { region = \"REGION\" }` to log in to Amazon MSK with IAM"),
        _ => None,
    }
}

fn login(mechanism: &str) -> Option<&'static str> {
    [OAUTHBEARER, KERBEROS].into_iter().find(|known| mechanism.eq_ignore_ascii_case(known))
}

fn unsafe_because(name: &str, value: &str) -> Option<&'static str> {
    if IN_FLIGHT.contains(&name) {
        let fits = value.parse().is_ok_and(|requests: u32| (1..=5).contains(&requests));
        return (!fits)
            .then_some("an idempotent producer only preserves order with 1 to 5 requests in flight");
    }
    UNSAFE.iter().find(|(property, _)| *property == name).map(|(_, why)| *why)
}
