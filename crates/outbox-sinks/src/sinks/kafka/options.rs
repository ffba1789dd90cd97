//! Adds the options that the released [`Config`] cannot gain.
//!
//! `#[serde(flatten)]` would lose the error that lists the valid keys. Instead, [`Remainder`] takes the added
//! keys out of the table while `Config` reads it.

use std::fmt;
use std::sync::{Arc, OnceLock};

use serde::de::value::StrDeserializer;
use serde::de::{DeserializeSeed, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};

use super::properties::token_advice;
use super::token_options::TokenOptions;
use super::{Config, KeyConverter, SaslMechanism};
use crate::interface::Sink;

const COMMAND: &str = "sasl_token_command";
const EXTENSIONS: &str = "sasl_extensions";
const MSK_IAM: &str = "msk_iam";

/// All options of the Kafka sink.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    config: Config,
    tokens: TokenOptions,
    pub(crate) convert_key: Option<KeyConverter>,
}

impl Options {
    pub(crate) fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        self.config.build_with(name, self.convert_key.clone(), self.tokens.build(name, &self.config)?)
    }
}

impl From<Config> for Options {
    fn from(config: Config) -> Self {
        Self { config, tokens: TokenOptions::default(), convert_key: None }
    }
}

impl TryFrom<Options> for Config {
    type Error = &'static str;

    fn try_from(options: Options) -> Result<Self, Self::Error> {
        if !options.tokens.is_empty() {
            return Err("`SinkConfig` cannot represent `sasl_token_command`, `sasl_extensions` or `msk_iam`");
        }
        options.convert_key.map_or(Ok(options.config), |_| Err("`SinkConfig` cannot represent `key_format`"))
    }
}

impl<'de> Deserialize<'de> for Options {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(OptionsVisitor)
    }
}

struct OptionsVisitor;

impl<'de> Visitor<'de> for OptionsVisitor {
    type Value = Options;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a table")
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Options, A::Error> {
        let mut rest = Remainder { table, keys: &[], tokens: TokenOptions::default(), mechanism: None };
        let mut config = Config::deserialize(&mut rest)?;
        config.sasl_mechanism = rest.mechanism;
        Ok(Options { tokens: rest.tokens, ..config.into() })
    }
}

/// Parses `sasl_mechanism`, with advice for the mechanisms that other options select.
fn mechanism<E: Error>(name: &str) -> Result<SaslMechanism, E> {
    match token_advice(name) {
        Some(advice) => Err(E::custom(format!("remove `sasl_mechanism`, and {advice}"))),
        None => SaslMechanism::deserialize(StrDeserializer::new(name)),
    }
}

/// The part of a sink's table that [`Config`] reads, and the values that have been taken out of it.
struct Remainder<A> {
    table: A,
    /// All valid keys.
    keys: &'static [&'static str],
    tokens: TokenOptions,
    mechanism: Option<SaslMechanism>,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Remainder<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.table.next_key::<String>()? {
            match key.as_str() {
                COMMAND => self.tokens.command = self.table.next_value()?,
                EXTENSIONS => self.tokens.extensions = self.table.next_value()?,
                MSK_IAM => self.tokens.msk_iam = self.table.next_value()?,
                "sasl_mechanism" => {
                    let name: Option<String> = self.table.next_value()?;
                    self.mechanism = name.as_deref().map(mechanism::<A::Error>).transpose()?;
                }
                key if self.keys.contains(&key) => {
                    return seed.deserialize(StrDeserializer::new(key)).map(Some);
                }
                key => return Err(Error::unknown_field(key, self.keys)),
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.table.next_value_seed(seed)
    }
}

impl<'de, A: MapAccess<'de>> Deserializer<'de> for &mut Remainder<A> {
    type Error = A::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        static KEYS: OnceLock<Vec<&str>> = OnceLock::new();
        self.keys = KEYS.get_or_init(|| [fields, &[COMMAND, EXTENSIONS, MSK_IAM]].concat());
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, A::Error> {
        visitor.visit_map(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(all(test, feature = "kafka-aws"))]
mod tests {
    use super::*;

    fn parse(options: &str) -> Result<Options, String> {
        let table = format!("brokers = '127.0.0.1:1'\n{}", options.replace("; ", "\n"));
        toml::from_str(&table).map_err(|error| error.message().to_owned())
    }

    #[test]
    fn invalid_token_options_are_rejected_with_the_fix() {
        let command = |more: &str| format!("sasl_token_command = 'true'; {more}");
        let msk = |more: &str| format!("tls = true; msk_iam.region = 'eu-west-1'; {more}");
        for (options, expected) in [
            ("sasl_token_comand = 'true'".to_owned(), "`allow_unsafe`, `sasl_token_command`"),
            ("sasl_mechanism = 'OAUTHBEARER'".to_owned(), "set `sasl_token_command`"),
            ("sasl_mechanism = 'AWS_MSK_IAM'".to_owned(), "set `msk_iam"),
            ("properties.'sasl.mechanism' = 'AWS_MSK_IAM'".to_owned(), "set `msk_iam"),
            ("msk_iam.region = 'eu-west-1'".to_owned(), "`tls = true`"),
            ("tls = true; msk_iam = {}".to_owned(), "`region` is missing"),
            (command("sasl_username = 'relay'"), "remove them"),
            (command("properties.'sasl.mechanism' = 'GSSAPI'"), "remove the property"),
            (command("properties.'sasl.oauthbearer.extensions' = 'a=b'"), "use `sasl_extensions`"),
            (command("sasl_extensions = 'a'"), "name=value"),
            (command("sasl_extensions = 'a_b=c'"), "only letters"),
            (command("sasl_extensions = 'auth=c'"), "not `auth`"),
            (msk(&command("")), "remove one"),
            (msk("sasl_mechanism = 'PLAIN'"), "remove them"),
            (msk("sasl_extensions = 'a=b'"), "only to `sasl_token_command`"),
            (msk("msk_iam.role_arn = 'relay'"), "msk_iam: `role_arn` must have the form"),
            (msk("msk_iam.access_key_id = 'a'"), "incomplete credentials"),
        ] {
            let error = parse(&options).and_then(|options| options.build("orders")).err().unwrap();
            assert!(error.contains(expected), "{options}: {error}");
        }
    }

    #[test]
    fn the_released_config_never_drops_a_token_option() {
        let options = parse("sasl_token_command = 'echo hunter2'").unwrap();
        assert!(!format!("{options:?}").contains("hunter2"));
        assert!(Config::try_from(options).is_err());
        let config = Config::try_from(parse("sasl_mechanism = 'PLAIN'").unwrap()).unwrap();
        assert_eq!(config.sasl_mechanism, Some(SaslMechanism::Plain));
    }
}
