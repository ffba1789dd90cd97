//! Validates the options that select a sink's message format.

use std::sync::Arc;

use outbox_sinks::SinkSpec;
use serde::Deserialize;

use crate::debezium::{KeyFormat, RecordFormat, Schema, SchemaType, ValueFormat};
use crate::settings::EnvelopeFormat;

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum EnvelopeName {
    Raw,
    CloudeventsBinary,
    CloudeventsStructured,
    Debezium,
}

/// The options of a sink that the relay handles itself.
#[derive(Clone, Debug)]
pub(super) struct EnvelopeOptions {
    pub(super) envelope: Option<EnvelopeName>,
    pub(super) key_format: Option<KeyFormat>,
    pub(super) value_format: Option<ValueFormat>,
    pub(super) key_schema: Option<Schema>,
    pub(super) value_schema: Option<Schema>,
    pub(super) id_header: Option<String>,
}

impl EnvelopeOptions {
    pub(super) const NAMES: [&str; 6] =
        ["envelope", "key_format", "value_format", "key_schema", "value_schema", "id_header"];

    /// Returns whether the options select the default format.
    #[cfg(feature = "http")]
    pub(super) fn is_raw(&self) -> bool {
        matches!(
            self,
            Self {
                envelope: None | Some(EnvelopeName::Raw),
                key_format: None,
                value_format: None,
                key_schema: None,
                value_schema: None,
                id_header: None,
            }
        )
    }

    /// Sets the sink's key format, and returns the format of its messages.
    pub(super) fn apply(self, sink: &mut SinkSpec) -> Result<EnvelopeFormat, &'static str> {
        match self.envelope.unwrap_or(EnvelopeName::Raw) {
            EnvelopeName::Debezium if sink.kind() != "kafka" => {
                Err("envelope = \"debezium\" applies only to a Kafka sink: remove it")
            }
            EnvelopeName::Debezium => {
                let format = Arc::new(self.record_format()?);
                let keys = Arc::clone(&format);
                sink.set_record_key(move |id| keys.key(id));
                Ok(EnvelopeFormat::Debezium(format))
            }
            _ if self.key_format.is_some() || self.value_format.is_some() => Err(
                "key_format and value_format apply only to envelope = \"debezium\": set it, or remove them",
            ),
            _ if self.key_schema.is_some() || self.value_schema.is_some() || self.id_header.is_some() => Err(
                "key_schema, value_schema and id_header apply only to envelope = \"debezium\": set it, or remove them",
            ),
            EnvelopeName::Raw => Ok(EnvelopeFormat::Raw),
            EnvelopeName::CloudeventsBinary => Ok(EnvelopeFormat::CloudeventsBinary),
            EnvelopeName::CloudeventsStructured => Ok(EnvelopeFormat::CloudeventsStructured),
        }
    }

    fn record_format(self) -> Result<RecordFormat, &'static str> {
        let Self { key_schema, value_schema, id_header, .. } = self;
        // A wrong default would move keys to other partitions.
        let (key_format, value_format) = self.key_format.zip(self.value_format).ok_or(
            "envelope = \"debezium\" needs both key_format and value_format: use \"string\" for StringConverter, \
             \"json-schema\" for JsonConverter, or \"json\" for JsonConverter with schemas.enable=false",
        )?;
        if key_schema.is_some() && key_format == KeyFormat::String {
            return Err(
                "key_schema has no effect with key_format = \"string\": remove it, or use a JSON format",
            );
        }
        if value_schema.is_some() && value_format != ValueFormat::JsonSchema {
            return Err(
                "value_schema applies only to value_format = \"json-schema\": set that, or remove it",
            );
        }
        if value_schema.as_ref().is_some_and(|schema| schema.kind != SchemaType::String) {
            return Err(
                "value_schema has an integer type, but a payload is written as text: use the type \"string\"",
            );
        }
        Ok(RecordFormat { key_format, value_format, key_schema, value_schema, id_header })
    }
}
