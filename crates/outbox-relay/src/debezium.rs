//! Formats Kafka keys and values like Debezium's outbox event router and Kafka Connect's converters.
//!
//! The output must match byte for byte, because the converted key determines the partition.

use std::fmt::Write;

use bytes::Bytes;
use outbox_store::Payload;
use serde::Deserialize;

const REQUIRED_STRING: &str = r#"{"type":"string","optional":false}"#;
const OPTIONAL_STRING: &str = r#"{"type":"string","optional":true}"#;
const OPTIONAL_JSON: &str = r#"{"type":"string","optional":true,"name":"io.debezium.data.Json","version":1}"#;

/// The `key_format` of a sink, which corresponds to Kafka Connect's `key.converter`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum KeyFormat {
    String,
    Json,
    JsonSchema,
    JsonSchemaOptional,
}

/// The `value_format` of a sink, which corresponds to Kafka Connect's `value.converter`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ValueFormat {
    String,
    Json,
    JsonSchema,
}

/// The Kafka Connect types that the relay can write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SchemaType {
    String,
    Int16,
    Int32,
    Int64,
}

impl SchemaType {
    /// Converts text to a JSON value of this type. Returns `None` if the type has no such value.
    pub(crate) fn json(self, text: &str) -> Option<String> {
        let number = match self {
            Self::String => return Some(json_string(text)),
            Self::Int16 => text.parse::<i16>().map(i64::from),
            Self::Int32 => text.parse::<i32>().map(i64::from),
            Self::Int64 => text.parse(),
        };
        // `007` and `7` are different aggregates, so they must not share a record key.
        number.ok().map(|number| number.to_string()).filter(|json| json == text)
    }
}

/// The `key_schema` or `value_schema` of a sink: the schema that Debezium derives from a column.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Schema {
    /// The text to write. It is not serialized again, because that could change its order and escapes.
    pub(crate) text: String,
    pub(crate) kind: SchemaType,
    is_optional: bool,
}

impl Schema {
    /// Creates a schema with its fields in the order of `JsonConverter`. Debezium's named schemas have version 1.
    pub(crate) fn new(
        kind: SchemaType,
        is_optional: bool,
        name: Option<&str>,
        default: Option<&str>,
    ) -> Self {
        let type_name = match kind {
            SchemaType::String => "string",
            SchemaType::Int16 => "int16",
            SchemaType::Int32 => "int32",
            SchemaType::Int64 => "int64",
        };
        let name = name.map(|name| format!(r#","name":"{name}","version":1"#)).unwrap_or_default();
        let default = default.and_then(|text| kind.json(text));
        let default = default.map(|json| format!(r#","default":{json}"#)).unwrap_or_default();
        let text = format!(r#"{{"type":"{type_name}","optional":{is_optional}{name}{default}}}"#);
        Self { text, kind, is_optional }
    }

    /// Returns whether a sink without `value_schema` writes this schema for JSON payloads and tombstones.
    pub(crate) fn is_default_for_json(&self) -> bool {
        self.text == OPTIONAL_JSON
    }
}

impl TryFrom<String> for Schema {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Fields {
            r#type: SchemaType,
            optional: bool,
        }
        let fields = serde_json::from_str(&text).map(serde_json::Value::Object).and_then(Fields::deserialize);
        let fields = fields.map_err(|error| {
            format!("{error}: use the JSON of a Kafka Connect schema, such as '{REQUIRED_STRING}'")
        })?;
        Ok(Self { text: without_whitespace(text), kind: fields.r#type, is_optional: fields.optional })
    }
}

/// The options of a sink with `envelope = "debezium"`.
///
/// An event that does not fit a schema is written as if that schema were not set. Debezium cannot have written such
/// a record, so there is nothing to match, and a wrong schema must not turn events into dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordFormat {
    pub(crate) key_format: KeyFormat,
    pub(crate) value_format: ValueFormat,
    pub(crate) key_schema: Option<Schema>,
    pub(crate) value_schema: Option<Schema>,
    /// The name of the event's header whose value replaces the event id in the `id` header.
    pub(crate) id_header: Option<String>,
}

impl RecordFormat {
    /// Creates a format that has only the required options.
    pub(crate) fn new(key_format: KeyFormat, value_format: ValueFormat) -> Self {
        Self { key_format, value_format, key_schema: None, value_schema: None, id_header: None }
    }

    /// Converts an aggregate id to a record key.
    pub(crate) fn key(&self, id: &str) -> String {
        let default_schema = match self.key_format {
            KeyFormat::String => return id.to_owned(),
            KeyFormat::Json => None,
            KeyFormat::JsonSchema => Some(REQUIRED_STRING),
            KeyFormat::JsonSchemaOptional => Some(OPTIONAL_STRING),
        };
        let typed = self.key_schema.as_ref().and_then(|schema| Some((schema, schema.kind.json(id)?)));
        match (default_schema, typed) {
            (Some(_), Some((schema, json))) => with_schema(&schema.text, &json),
            (Some(schema), None) => with_schema(schema, &json_string(id)),
            (None, Some((_, json))) => json,
            (None, None) => json_string(id),
        }
    }

    /// Converts a payload to a record value, or to `None` for a tombstone.
    pub(crate) fn value(&self, payload: &Payload) -> Result<Option<Bytes>, std::str::Utf8Error> {
        if self.value_format == ValueFormat::String {
            return Ok(payload.bytes().cloned());
        }
        let json = match payload.bytes() {
            Some(bytes) => json_string(str::from_utf8(bytes)?),
            None => "null".to_owned(),
        };
        if self.value_format == ValueFormat::Json {
            return Ok(Some(json.into()));
        }
        let schema = match (&self.value_schema, payload) {
            (Some(schema), _) if schema.is_optional || payload.bytes().is_some() => schema.text.as_str(),
            (_, Payload::Json(_) | Payload::Tombstone) => OPTIONAL_JSON,
            (_, Payload::Text(_) | Payload::Binary(_)) => OPTIONAL_STRING,
        };
        Ok(Some(with_schema(schema, &json).into()))
    }
}

/// Removes the whitespace between the tokens of valid JSON, which a viewer may have added to a copied schema.
fn without_whitespace(mut json: String) -> String {
    let (mut is_in_string, mut is_escaped) = (false, false);
    json.retain(|c| {
        is_in_string ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_in_string || !c.is_ascii_whitespace()
    });
    json
}

fn with_schema(schema: &str, json: &str) -> String {
    format!(r#"{{"schema":{schema},"payload":{json}}}"#)
}

/// Quotes text like `JsonConverter`. Unlike serde_json, it uses upper-case hexadecimal and escapes surrogate pairs.
fn json_string(text: &str) -> String {
    let mut json = String::with_capacity(text.len() + 2);
    json.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => json.extend(['\\', c]),
            '\u{8}' => json.push_str("\\b"),
            '\u{c}' => json.push_str("\\f"),
            '\n' => json.push_str("\\n"),
            '\r' => json.push_str("\\r"),
            '\t' => json.push_str("\\t"),
            ' '..='\u{ffff}' => json.push(c),
            _ => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    // Writing to a `String` cannot fail.
                    let _ = write!(json, "\\u{unit:04X}");
                }
            }
        }
    }
    json.push('"');
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected text is the output of Kafka Connect 4.3.1.
    #[test]
    fn strings_are_escaped_like_json_converter() {
        let text = "é\"/\\ \u{1}\u{1f}\u{8}\u{c}\n\r\t\u{7f}\u{2028} 😀";
        assert_eq!(
            json_string(text),
            "\"é\\\"/\\\\ \\u0001\\u001F\\b\\f\\n\\r\\t\u{7f}\u{2028} \\uD83D\\uDE00\""
        );
        assert_eq!(serde_json::from_str::<String>(&json_string(text)).unwrap(), text);
    }

    #[test]
    fn keys_are_converted() {
        let key = |format| RecordFormat::new(format, ValueFormat::String).key("101");
        assert_eq!((key(KeyFormat::String), key(KeyFormat::Json)), ("101".into(), r#""101""#.into()));
        assert_eq!(
            key(KeyFormat::JsonSchema),
            r#"{"schema":{"type":"string","optional":false},"payload":"101"}"#
        );
        assert_eq!(key(KeyFormat::JsonSchemaOptional), key(KeyFormat::JsonSchema).replace("false", "true"));
    }

    #[test]
    fn values_are_converted() {
        let convert = |format, payload: &Payload| RecordFormat::new(KeyFormat::String, format).value(payload);
        let value = |format, payload: &Payload| convert(format, payload).unwrap();
        let (json, text) = (Payload::Json(r#"{"n": 1}"#.into()), Payload::Binary("a".into()));
        assert_eq!(value(ValueFormat::String, &json).unwrap(), r#"{"n": 1}"#);
        assert_eq!(value(ValueFormat::String, &Payload::Tombstone), None);
        assert_eq!(value(ValueFormat::Json, &json).unwrap(), r#""{\"n\": 1}""#);
        assert_eq!(value(ValueFormat::Json, &Payload::Tombstone).unwrap(), "null");
        assert_eq!(
            value(ValueFormat::JsonSchema, &Payload::Tombstone).unwrap(),
            r#"{"schema":{"type":"string","optional":true,"name":"io.debezium.data.Json","version":1},"payload":null}"#
        );
        assert_eq!(
            value(ValueFormat::JsonSchema, &text).unwrap(),
            r#"{"schema":{"type":"string","optional":true},"payload":"a"}"#
        );
        let invalid = Payload::Binary(vec![0xff].into());
        assert!(
            convert(ValueFormat::Json, &invalid).is_err() && convert(ValueFormat::String, &invalid).is_ok()
        );
    }

    fn schema(text: &str) -> Option<Schema> {
        Some(text.to_owned().try_into().unwrap())
    }

    #[test]
    fn an_aggregate_id_is_a_number_only_if_it_fits_the_key_schema() {
        let int16 = r#"{"type":"int16","optional":true,"default":0}"#;
        let plain = |format| RecordFormat::new(format, ValueFormat::String);
        let typed = |format| RecordFormat { key_schema: schema(int16), ..plain(format) };
        assert_eq!(typed(KeyFormat::Json).key("-7"), "-7");
        for format in [KeyFormat::JsonSchema, KeyFormat::JsonSchemaOptional] {
            assert_eq!(typed(format).key("7"), format!(r#"{{"schema":{int16},"payload":7}}"#));
        }
        for format in [KeyFormat::Json, KeyFormat::JsonSchema, KeyFormat::JsonSchemaOptional] {
            for id in ["", "abc", "007", "+7", "-0", "7.0", "32768"] {
                assert_eq!(typed(format).key(id), plain(format).key(id));
            }
        }
    }

    #[test]
    fn a_tombstone_gets_the_value_schema_only_if_that_is_optional() {
        let value = |text, payload: &Payload| {
            let plain = RecordFormat::new(KeyFormat::String, ValueFormat::JsonSchema);
            RecordFormat { value_schema: schema(text), ..plain }.value(payload).unwrap().unwrap()
        };
        assert_eq!(
            value(REQUIRED_STRING, &Payload::Json("1".into())),
            with_schema(REQUIRED_STRING, r#""1""#)
        );
        assert_eq!(value(OPTIONAL_STRING, &Payload::Tombstone), with_schema(OPTIONAL_STRING, "null"));
        assert_eq!(value(REQUIRED_STRING, &Payload::Tombstone), with_schema(OPTIONAL_JSON, "null"));
    }

    #[test]
    fn a_schema_loses_only_the_whitespace_between_its_tokens() {
        let copied = r#"{ "type": "string", "optional": false,
            "doc": "a \" b \\", "default": "\u001F " }"#;
        assert_eq!(
            schema(copied).unwrap().text,
            r#"{"type":"string","optional":false,"doc":"a \" b \\","default":"\u001F "}"#
        );
    }
}
