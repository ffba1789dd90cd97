//! Names and types from earlier releases, kept for backward compatibility.

pub mod batch;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::interface::Sink;
pub use crate::interface::{ErrorKind as About, Scope as Place, SendError as Complaint, SendResult as Seen};
use crate::registry::{Kind, SinkSpec};

/// The former name of the [`classify`](crate::classify) module, kept for backward compatibility.
pub mod blame {
    pub use crate::interface::classify::{
        Classifier as Judge, Failure as Blame, FailureClass as Fault, Finding,
    };
}

macro_rules! released_sinks {
    ($($variant:ident, $module:ident, $feature:literal;)*) => {
        /// The configuration of one of the original nine sink types. [`SinkSpec`] supports every type.
        #[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
        #[serde(tag = "type")]
        #[allow(clippy::large_enum_variant, reason = "only a few values are created, at startup")]
        #[expect(clippy::exhaustive_enums, reason = "part of the released API")]
        pub enum SinkConfig {
            $(
                #[doc = concat!("`type = \"", $feature, "\"`")]
                #[cfg(feature = $feature)]
                #[serde(rename = $feature)]
                $variant(crate::sinks::$module::Config),
                #[doc = concat!("`type = \"", $feature, "\"`, which is not compiled into this build.")]
                #[cfg(not(feature = $feature))]
                #[serde(rename = $feature)]
                $variant(crate::registry::NotInThisBuild),
            )*
        }

        impl SinkConfig {
            /// The sink types in this enum that are compiled into this build.
            pub const TYPES: &[&str] = &[$(#[cfg(feature = $feature)] $feature,)*];

            /// Returns the value of the `type` key, such as `"kafka"`.
            #[must_use]
            pub fn kind(&self) -> &'static str {
                match self {
                    $(Self::$variant(_) => $feature,)*
                }
            }
        }

        // The two conversions below also convert the sink's options. This lets a sink switch to a new options
        // type in `registry.rs` without changing its public `Config` struct.
        impl From<SinkConfig> for SinkSpec {
            fn from(config: SinkConfig) -> Self {
                Self(match config {
                    $(SinkConfig::$variant(config) => Kind::$variant(config.into()),)*
                })
            }
        }

        impl TryFrom<SinkSpec> for SinkConfig {
            type Error = String;

            fn try_from(spec: SinkSpec) -> Result<Self, String> {
                let kind = spec.kind();
                match spec.0 {
                    $(Kind::$variant(options) => {
                        options.try_into().map(Self::$variant).map_err(|error| format!("{error}"))
                    })*
                    _ => Err(format!("`SinkConfig` cannot represent type \"{kind}\"; use `SinkSpec`")),
                }
            }
        }
    };
}

// This list is frozen. Add new sinks in `registry.rs`.
released_sinks! {
    Null, null, "null";
    Stdout, stdout, "stdout";
    File, file, "file";
    Kafka, kafka, "kafka";
    RabbitMq, rabbitmq, "rabbitmq";
    Redis, redis, "redis";
    Nats, nats, "nats";
    Http, http, "http";
    Scripted, scripted, "scripted";
}

/// Builds the sink called `name`, without connecting to it.
///
/// # Errors
/// Returns the same errors as [`SinkSpec::build`].
pub fn build(name: &str, config: &SinkConfig) -> Result<Arc<dyn Sink>, String> {
    SinkSpec::from(config.clone()).build(name)
}
