//! Finds the type of a custom sink's option, so that a secret is hidden whatever its name.
//!
//! Serde has no reflection, but a type tells its deserializer what it expects. [`Probe`] returns that as its error.

use std::any::type_name;
use std::{fmt, iter};

use outbox_sinks::secret::Secret;
use serde::de::value::MapDeserializer;
use serde::de::{self, DeserializeOwned, Deserializer, IntoDeserializer, Visitor};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OptionKind {
    /// Text, a number, a boolean or a keyword.
    Plain,
    Secret,
    /// A table with these keys.
    Struct(&'static [&'static str]),
    /// A list, a map or a value of any type. It may contain secrets.
    Other,
    /// The sink has no such option.
    Unknown,
}

impl OptionKind {
    pub(super) fn of<T: DeserializeOwned>() -> Self {
        T::deserialize(Probe).err().unwrap_or(Self::Other)
    }

    pub(super) fn of_field<T: DeserializeOwned>(name: &str) -> Self {
        match Self::of::<T>() {
            Self::Struct(fields) if !fields.contains(&name) => Self::Unknown,
            _ => T::deserialize(MapDeserializer::new(iter::once((name, Probe)))).err().unwrap_or(Self::Other),
        }
    }
}

impl fmt::Display for OptionKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl std::error::Error for OptionKind {}

impl de::Error for OptionKind {
    fn custom<T>(_: T) -> Self {
        Self::Other
    }
}

struct Probe;

macro_rules! plain {
    ($($method:ident($($argument:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $argument,)* _: V) -> Result<V::Value, OptionKind> {
            Err(OptionKind::Plain)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe {
    type Error = OptionKind;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, OptionKind> {
        // `TypeId` is not available, because a visitor's value may borrow.
        Err(if type_name::<V::Value>() == type_name::<Secret>() {
            OptionKind::Secret
        } else {
            OptionKind::Other
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, OptionKind> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, OptionKind> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, OptionKind> {
        Err(OptionKind::Struct(fields))
    }

    plain! {
        deserialize_bool() deserialize_char() deserialize_str() deserialize_string() deserialize_enum(&str, &[&str])
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
    }

    serde::forward_to_deserialize_any! {
        bytes byte_buf unit unit_struct seq tuple tuple_struct map identifier ignored_any
    }
}

impl IntoDeserializer<'_, OptionKind> for Probe {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

#[cfg(test)]
#[expect(dead_code, reason = "the tests examine only the types of the fields")]
mod tests {
    use serde::Deserialize;

    use super::OptionKind::{Other, Plain, Struct, Unknown};
    use super::*;

    #[derive(Deserialize)]
    struct Key(Secret);

    #[derive(Deserialize)]
    struct Login {
        pin: Secret,
    }

    #[derive(Deserialize)]
    struct Options {
        port: Option<u16>,
        #[serde(alias = "old_key")]
        key: Option<Key>,
        keys: Vec<Secret>,
        login: Login,
    }

    #[derive(Deserialize)]
    struct Flattened {
        port: u16,
        #[serde(flatten)]
        login: Login,
    }

    #[test]
    fn no_option_that_can_hold_a_secret_is_plain() {
        assert_eq!(
            ["port", "key", "old_key", "keys", "login", "other"].map(OptionKind::of_field::<Options>),
            [Plain, OptionKind::Secret, OptionKind::Secret, Other, Struct(&["pin"]), Unknown]
        );
        assert_eq!(["port", "pin"].map(OptionKind::of_field::<Flattened>), [Plain, Other]);
    }
}
