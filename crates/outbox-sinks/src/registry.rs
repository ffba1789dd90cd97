//! Lists the built-in sink types and builds a sink from its configuration.

use std::fmt::Display;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};

use crate::custom::CustomSink;
use crate::custom::spec::CustomSpec;
use crate::interface::Sink;

/// The parsed configuration of a built-in sink: a `[sinks.NAME]` table without its `envelope` key.
///
/// Create one by deserializing it.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub struct SinkSpec(Kind);

/// A placeholder for the options of a sink whose Cargo feature is disabled.
///
/// It accepts any options, so that the error names the missing feature instead of an unknown field.
#[derive(Clone, Debug)]
#[allow(dead_code, reason = "unused when every feature is on")]
struct NotInThisBuild {}

impl<'de> Deserialize<'de> for NotInThisBuild {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| Self {})
    }
}

/// Registers sink types. Each line gives a variant name, the options type (which must have a `build` method)
/// and the Cargo feature. The feature name is also the value of `type` in the configuration.
macro_rules! registry {
    ($($variant:ident, $options:ty, $feature:literal;)*) => {
        #[derive(Clone, Debug, Deserialize)]
        #[serde(tag = "type")]
        #[allow(clippy::large_enum_variant, reason = "only a few values are created, at startup")]
        enum Kind {
            $(
                #[cfg(feature = $feature)]
                #[serde(rename = $feature)]
                $variant($options),
                #[cfg(not(feature = $feature))]
                #[serde(rename = $feature)]
                $variant(NotInThisBuild),
            )*
            #[serde(skip)]
            Custom(CustomSpec),
        }

        impl SinkSpec {
            /// The sink types that are compiled into this build.
            pub const TYPES: &[&str] = &[$(#[cfg(feature = $feature)] $feature,)*];

            /// Returns the value of the `type` key, such as `"kafka"`.
            #[must_use]
            pub fn kind(&self) -> &'static str {
                match &self.0 {
                    $(Kind::$variant(_) => $feature,)*
                    Kind::Custom(spec) => spec.kind,
                }
            }

            /// Builds the sink called `name`. This does not open a connection, so an unavailable sink cannot
            /// prevent startup.
            ///
            /// # Errors
            /// Returns a one-line message if an option is invalid or the type is not compiled into this build.
            pub fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
                match &self.0 {
                    $(
                        #[cfg(feature = $feature)]
                        Kind::$variant(options) => options.build(name),
                        #[cfg(not(feature = $feature))]
                        Kind::$variant(NotInThisBuild {}) => Err(not_in_this_build(name, $feature)),
                    )*
                    Kind::Custom(spec) => spec.build(name),
                }
            }
        }
    };
}

registry! {
    Null, crate::sinks::null::Config, "null";
    Stdout, crate::sinks::stdout::Config, "stdout";
    File, crate::sinks::file::Config, "file";
    Kafka, crate::sinks::kafka::Config, "kafka";
    RabbitMq, crate::sinks::rabbitmq::Config, "rabbitmq";
    Redis, crate::sinks::redis::Config, "redis";
    Nats, crate::sinks::nats::Config, "nats";
    Http, crate::sinks::http::Config, "http";
    Sqs, crate::sinks::aws::sqs::SqsOptions, "sqs";
    Sns, crate::sinks::aws::sns::SnsOptions, "sns";
    PubSub, crate::sinks::pubsub::Options, "pubsub";
    Scripted, crate::sinks::scripted::Config, "scripted";
}

#[cfg(feature = "pubsub")]
impl crate::sinks::pubsub::Options {
    fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        CustomSpec::new("pubsub", crate::sinks::pubsub::PubSub::new, self, |_| false)?.build(name)
    }
}

impl SinkSpec {
    /// Configures a custom sink from `table`, which must deserialize as `O`. `is_secret` selects its secret options.
    #[doc(hidden)]
    pub fn custom<O: DeserializeOwned + 'static, S: CustomSink, E: Display + 'static>(
        kind: &'static str,
        create: fn(O) -> Result<S, E>,
        table: &impl Serialize,
        is_secret: impl Fn(&str) -> bool,
    ) -> Result<Self, String> {
        CustomSpec::new(kind, create, table, is_secret).map(|spec| Self(Kind::Custom(spec)))
    }

    /// Sets the function that converts an event's aggregate id to its record key. Only Kafka has record keys.
    #[doc(hidden)]
    #[cfg_attr(not(feature = "kafka"), expect(unused_variables, reason = "no other sink has record keys"))]
    pub fn set_record_key(
        &mut self,
        convert: impl Fn(&str) -> String + Send + Sync + RefUnwindSafe + 'static,
    ) {
        #[cfg(feature = "kafka")]
        if let Kind::Kafka(options) = &mut self.0 {
            options.convert_key = Some(crate::sinks::kafka::KeyConverter(Arc::new(convert)));
        }
    }
}

#[allow(dead_code, reason = "unused when every feature is on")]
fn not_in_this_build(name: &str, kind: &str) -> String {
    let has = SinkSpec::TYPES.join(", ");
    format!(
        "sinks.{name}: this binary was built without the \"{kind}\" sink (available sinks: {has}); \
         rebuild with the cargo feature `{kind}`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> Result<SinkSpec, String> {
        serde_json::from_str(json).map_err(|error| error.to_string())
    }

    #[test]
    fn the_type_key_selects_the_sink() {
        assert_eq!(parse(r#"{"type":"null"}"#).unwrap().kind(), "null");
        assert_eq!(parse(r#"{"type":"file","path":"/tmp/x"}"#).unwrap().kind(), "file");
        let error = parse(r#"{"type":"kafak"}"#).unwrap_err();
        assert!(error.contains("kafak") && error.contains("stdout"), "{error}");
    }

    #[test]
    #[cfg(feature = "file")]
    fn the_error_for_an_unknown_option_lists_the_valid_options() {
        let error = parse(r#"{"type":"file","pth":"/tmp/x"}"#).unwrap_err();
        assert!(error.contains("`pth`") && error.contains("`path`"), "{error}");
    }

    #[test]
    #[cfg(not(feature = "scripted"))]
    fn a_disabled_type_names_its_cargo_feature() {
        let config = parse(r#"{"type":"scripted","address":"127.0.0.1:1"}"#).unwrap();
        let error = config.build("orders").err().unwrap();
        assert!(error.contains("sinks.orders") && error.contains("cargo feature `scripted`"), "{error}");
    }
}
