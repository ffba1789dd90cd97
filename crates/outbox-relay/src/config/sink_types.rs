//! The sink types of this program: the built-in ones, and the custom ones that its `main` has registered.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::OnceLock;

use figment::value::{Dict, Value};
use outbox_sinks::SinkSpec;
use outbox_sinks::custom::CustomSink;
use serde::de::{DeserializeOwned, Error as _};

use super::option_kind::OptionKind;
use super::tables::{Parsed, deserialize};

static CUSTOM_TYPES: OnceLock<Vec<CustomType>> = OnceLock::new();

pub(crate) struct CustomType {
    pub(crate) name: &'static str,
    parse: Box<dyn Fn(Dict) -> Parsed<SinkSpec> + Send + Sync>,
    option_kind: fn(&str) -> OptionKind,
}

impl CustomType {
    /// Panics if `O` has an option that users could not set.
    pub(crate) fn new<O: DeserializeOwned + 'static, S: CustomSink, E: Display + 'static>(
        name: &'static str,
        create: fn(O) -> Result<S, E>,
    ) -> Self {
        let fields = match OptionKind::of::<O>() {
            OptionKind::Struct(fields) => Some(fields),
            _ => None,
        };
        for field in fields.unwrap_or_default() {
            // An environment variable cannot express other names.
            let is_snake_case = field.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'));
            assert!(
                is_snake_case && !is_reserved(field),
                "the option {field:?} of the sink type {name:?} is reserved or not in snake_case: rename it"
            );
        }
        let parse = move |mut table: Dict| -> Parsed<SinkSpec> {
            table.remove("type");
            // Unless the author has set `deny_unknown_fields`, Serde would ignore a misspelled option.
            if let Some(fields) = fields
                && let Some(unknown) = table.keys().find(|key| !fields.contains(&key.as_str()))
            {
                return Err(figment::Error::unknown_field(unknown, fields));
            }
            deserialize::<O>(table.clone())?;
            let is_secret = |option: &str| OptionKind::of_field::<O>(option) == OptionKind::Secret;
            SinkSpec::custom(name, create, &table, is_secret).map_err(figment::Error::from)
        };
        Self { name, parse: Box::new(parse), option_kind: OptionKind::of_field::<O> }
    }

    /// Finds the custom type for a sink's `type`. It takes precedence over a built-in type, so that a new
    /// built-in sink cannot break a program.
    pub(super) fn find(kind: &Value) -> Option<&'static Self> {
        let kind = kind.as_str()?.trim();
        custom_types().find(|custom| custom.name.eq_ignore_ascii_case(kind))
    }

    pub(super) fn option_kind(&self, option: &str) -> OptionKind {
        if is_reserved(option) { OptionKind::Unknown } else { (self.option_kind)(option) }
    }
}

/// Returns whether the relay handles the option for a custom sink. Reserving another name could break a program.
pub(super) fn is_reserved(option: &str) -> bool {
    ["type", "envelope"].contains(&option)
}

/// Makes the types known to every configuration that this process loads. Only the first call has an effect.
pub(crate) fn register(types: Vec<CustomType>) {
    CUSTOM_TYPES.get_or_init(|| types);
}

fn custom_types() -> impl Iterator<Item = &'static CustomType> {
    CUSTOM_TYPES.get().into_iter().flatten()
}

/// Returns the types that this program can build.
pub(super) fn names() -> Vec<&'static str> {
    let custom = custom_types().map(|custom| custom.name).filter(|name| !SinkSpec::TYPES.contains(name));
    SinkSpec::TYPES.iter().copied().chain(custom).collect()
}

/// Parses a sink's table, without the options of its envelope.
pub(super) fn parse(table: Dict) -> Parsed<SinkSpec> {
    match table.get("type").and_then(CustomType::find) {
        Some(custom) => (custom.parse)(table),
        None => deserialize(table),
    }
}

/// Returns whether the setting at `path` can be a secret of a custom sink.
pub(crate) fn may_be_secret(sinks: &BTreeMap<String, Dict>, path: &[&str]) -> bool {
    let ["sinks", sink, option, nested @ ..] = path else { return false };
    let is_secret_of = |custom: &CustomType| match custom.option_kind(option) {
        OptionKind::Secret | OptionKind::Struct(_) | OptionKind::Other => true,
        // A variant of an enum can have fields.
        OptionKind::Plain => !nested.is_empty(),
        OptionKind::Unknown => false,
    };
    // `outbox work` does not load the sinks.
    let Some(kind) = sinks.get(*sink).and_then(|table| table.get("type")) else {
        return custom_types().any(is_secret_of);
    };
    // An unknown type may belong to another program.
    CustomType::find(kind).map_or_else(|| !is_reserved(option) && !is_built_in(kind), is_secret_of)
}

/// Unlike [`SinkSpec::TYPES`], this includes the types whose feature is disabled.
fn is_built_in(kind: &Value) -> bool {
    let kind = kind.as_str().unwrap_or_default().trim().to_lowercase();
    let parsed = deserialize::<SinkSpec>(Dict::from([("type".to_owned(), kind.into())]));
    !parsed.is_err_and(|error| matches!(error.kind, figment::error::Kind::UnknownVariant(..)))
}
