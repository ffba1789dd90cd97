//! Compares a table with the settings of the sinks that write Debezium's records.
//!
//! Debezium derives a record's schemas from the table's columns. The relay reads them from its configuration.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use outbox_admin::command_line::shell;
use outbox_store::adoption::{Mapping, SourceTable};

use crate::config::ResolvedConfig;
use crate::debezium::{KeyFormat, RecordFormat, Schema, SchemaType, ValueFormat};
use crate::settings::EnvelopeFormat;

/// The suggested `id_header`. It is not `id`, which makes an event a dead letter in a sink without that option.
const ID_HEADER: &str = "source-id";

/// Returns a warning for each part of a record that would differ from Debezium's.
pub(super) fn warnings(settings: &ResolvedConfig, table: &SourceTable, mapping: &Mapping) -> Vec<String> {
    // Debezium has no connector for SQLite.
    if settings.store.engine != "postgres" {
        return Vec::new();
    }
    let source = |target: &str| Column::read_by(mapping.columns.get(target)?, table);
    let (key, payload) = (source("aggregate_id"), source("payload").or_else(|| source("payload_bytes")));
    let sinks = sinks(settings, mapping, key.as_ref().is_some_and(|key| key.name == "aggregateid"));
    let mut warnings = Vec::new();
    for sink in &sinks {
        warnings.extend(key.as_ref().and_then(|key| sink.key_warning(key)));
        warnings.extend(payload.as_ref().and_then(|payload| sink.value_warning(payload, mapping)));
        warnings.extend(sink.id_warning(table, mapping));
    }
    if !sinks.is_empty() {
        warnings.extend(["aggregate_id", "payload"].into_iter().filter_map(|target| {
            let (column, sql) = (source(target)?, &mapping.columns[target]);
            let (difference, needed) = column.needed_sql().filter(|(_, needed)| !sql.contains(needed))?;
            Some(format!(
                "{column}, and Debezium {difference}. To do the same, add {}",
                map_option(target, &needed)
            ))
        }));
    }
    warnings
}

/// Returns the sinks with the Debezium envelope that can receive the table's events.
fn sinks(settings: &ResolvedConfig, mapping: &Mapping, is_debezium_table: bool) -> Vec<DebeziumSink> {
    let queue = mapping.columns.get("queue").map_or("'default'", String::as_str);
    let fixed_queue = queue.strip_prefix('\'').and_then(|name| name.strip_suffix('\''));
    let fixed_queue = fixed_queue.filter(|name| !name.contains('\''));
    let queues =
        settings.queues.iter().filter(|queue| fixed_queue.is_none_or(|name| name == queue.policy.name));
    let names: BTreeSet<&String> = queues.map(|queue| &queue.sink).collect();
    if names.is_empty() && is_debezium_table {
        // The relay's configuration may be elsewhere, so assume the default converters of Kafka Connect.
        let format = Arc::new(RecordFormat::new(KeyFormat::JsonSchema, ValueFormat::JsonSchema));
        return vec![DebeziumSink {
            place: "the Kafka sink (assuming \"json-schema\" formats)".to_owned(),
            format,
        }];
    }
    let debezium_sink = |name: &String| match &settings.sinks.get(name)?.envelope {
        EnvelopeFormat::Debezium(format) => {
            Some(DebeziumSink { place: format!("[sinks.{name}]"), format: Arc::clone(format) })
        }
        EnvelopeFormat::Raw | EnvelopeFormat::CloudeventsBinary | EnvelopeFormat::CloudeventsStructured => {
            None
        }
    };
    names.into_iter().filter_map(debezium_sink).collect()
}

struct DebeziumSink {
    /// Where to put the suggested settings.
    place: String,
    format: Arc<RecordFormat>,
}

impl DebeziumSink {
    fn key_warning(&self, key: &Column<'_>) -> Option<String> {
        let Self { place, format } = self;
        let Some(schema) = key.schema() else {
            return format.key_schema.is_none().then(|| {
                format!(
                    "{key}, and Debezium's keys for this type are unknown. Keys move to other partitions unless they \
                     are equal, so compare a record's key with the aggregate id. If the key has a schema, copy it to \
                     key_schema in {place}"
                )
            });
        };
        let needed = RecordFormat { key_schema: Some(schema.clone()), ..RecordFormat::clone(format) };
        // Every type can hold this id.
        (format.key("1") != needed.key("1")).then(|| {
            format!(
                "{key}, so keys would differ from Debezium's and move to other partitions. Set key_schema = '{}' in \
                 {place}",
                schema.text
            )
        })
    }

    fn value_warning(&self, payload: &Column<'_>, mapping: &Mapping) -> Option<String> {
        let Self { place, format } = self;
        let schema = payload.schema().filter(|schema| schema.kind == SchemaType::String)?;
        let matches = match &format.value_schema {
            Some(configured) => *configured == schema,
            None => schema.is_default_for_json() && mapping.columns.contains_key("payload"),
        };
        (format.value_format == ValueFormat::JsonSchema && !matches).then(|| {
            format!(
                "{payload}, so the schema of values would differ from Debezium's. Set value_schema = '{}' in {place}",
                schema.text
            )
        })
    }

    fn id_warning(&self, table: &SourceTable, mapping: &Mapping) -> Option<String> {
        let mapped = mapping.columns.get("id").and_then(|sql| Column::read_by(sql, table));
        let id = mapped.or_else(|| Column::read_by("id", table))?;
        let condition = match mapped {
            Some(Column { kind: "uuid", .. }) => return None,
            Some(_) => " unless the id is a UUID in lower case with hyphens",
            None => "",
        };
        let header = self.format.id_header.as_deref().unwrap_or(ID_HEADER);
        let (name, headers) = (format!("'{}'", header.replace('\'', "''")), mapping.columns.get("headers"));
        let pair = format!("{name}, {}::text", id.sql);
        let needed = match headers {
            Some(sql) if sql.contains(&name) => None,
            Some(sql) => Some(format!("coalesce(({sql})::jsonb, '{{}}') || jsonb_build_object({pair})")),
            None => Some(format!("json_build_object({pair})")),
        };
        let set = self
            .format
            .id_header
            .is_none()
            .then(|| format!("set id_header = \"{header}\" in {}", self.place));
        let add = needed.map(|sql| format!("add {}", map_option("headers", &sql)));
        let steps = set.into_iter().chain(add).reduce(|set, add| format!("{set}, and {add}"))?;
        Some(format!(
            "{id}, so the `id` header would differ from Debezium's{condition}. For consumers to recognize \
             duplicates, {steps}"
        ))
    }
}

fn map_option(target: &str, sql: &str) -> String {
    format!("--map {}", shell::quote(&format!("{target}={sql}")))
}

/// A column of a PostgreSQL table.
#[derive(Clone, Copy)]
struct Column<'a> {
    name: &'a str,
    /// The name as the mapping spells it, with any quotes.
    sql: &'a str,
    kind: &'a str,
    is_optional: bool,
    default: Option<&'a str>,
}

impl fmt::Display for Column<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nullability = if self.is_optional { "nullable" } else { "NOT NULL" };
        let default = if self.default.is_some() { " with a default" } else { "" };
        write!(formatter, "{} is a {nullability} {} column{default}", self.sql, self.kind)
    }
}

impl<'a> Column<'a> {
    /// Returns the column that `sql` passes on, apart from casts and a replacement for NULL. Debezium cannot
    /// evaluate other expressions, so there is nothing to compare them with.
    fn read_by(mut sql: &'a str, table: &'a SourceTable) -> Option<Self> {
        while let Some((function, arguments)) = sql.split_once('(')
            && ["", "cast", "coalesce", "concat"].contains(&function.trim().to_lowercase().as_str())
        {
            sql = arguments.trim_start();
        }
        let (name, length) = match sql.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').map(|(name, _)| (name.to_owned(), name.len() + 2))?,
            None => {
                let name = sql.split(|c: char| !c.is_alphanumeric() && c != '_').next()?;
                (name.to_ascii_lowercase(), name.len())
            }
        };
        let (sql, rest) = sql.split_at(length);
        let rest = rest.trim_start().to_lowercase();
        let is_whole = rest.is_empty() || [",", ")", "::", "as "].iter().any(|next| rest.starts_with(next));
        let (name, kind) = table.columns.get_key_value(&name).filter(|_| is_whole)?;
        let default = table.defaults.get(name).map(String::as_str);
        Some(Self { name, sql, kind, is_optional: !table.not_null.contains(name), default })
    }

    /// Returns the type and name of Debezium's schema, and the placeholder for a default that calls a function.
    fn connect_type(&self) -> Option<(SchemaType, Option<&'static str>, &'static str)> {
        Some(match self.kind {
            "text" | "character varying" | "character" => (SchemaType::String, None, ""),
            "uuid" => {
                (SchemaType::String, Some("io.debezium.data.Uuid"), "00000000-0000-0000-0000-000000000000")
            }
            "json" | "jsonb" => (SchemaType::String, Some("io.debezium.data.Json"), "{}"),
            "smallint" => (SchemaType::Int16, None, "0"),
            "integer" => (SchemaType::Int32, None, "0"),
            "bigint" => (SchemaType::Int64, None, "0"),
            _ => return None,
        })
    }

    /// Returns Debezium's schema for this column, or `None` if its type is unknown.
    fn schema(&self) -> Option<Schema> {
        let (kind, name, _) = self.connect_type()?;
        Some(Schema::new(kind, self.is_optional, name, self.default_value()))
    }

    /// Reads the default as Debezium's `PostgresDefaultValueConverter` does, which evaluates nothing. It takes the
    /// text between the first two quotes, even if the second one is escaped.
    fn default_value(&self) -> Option<&'a str> {
        let (sql, (kind, _, placeholder)) = (self.default?, self.connect_type()?);
        let is_name = |text: &str| {
            !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.'))
        };
        let is_call =
            sql.strip_prefix('(').unwrap_or(sql).split_once('(').is_some_and(|(name, _)| is_name(name));
        let is_clock = ["CURRENT_TIMESTAMP", "CURRENT_TIME", "CURRENT_DATE", "LOCALTIME", "LOCALTIMESTAMP"]
            .contains(&sql);
        let value = match sql.split('\'').nth(1) {
            _ if is_call || is_clock => placeholder,
            Some(literal) => literal,
            None if sql.starts_with("NULL::") => return None,
            None => sql,
        };
        let is_valid =
            kind.json(value).is_some() && (self.kind != "uuid" || uuid::Uuid::try_parse(value).is_ok());
        is_valid.then_some(value)
    }

    /// Returns how Debezium's value differs from a cast to text, and the SQL that reproduces it.
    fn needed_sql(&self) -> Option<(&'static str, String)> {
        let default = self.default_value().filter(|_| self.is_optional);
        let sql =
            default.map_or(self.sql.to_owned(), |default| format!("coalesce({}, '{default}')", self.sql));
        match (self.kind, default) {
            ("character", _) => Some(("keeps its trailing spaces", format!("concat({sql})"))),
            (_, Some(_)) => Some(("sends that default instead of NULL", sql)),
            (_, None) => None,
        }
    }
}
