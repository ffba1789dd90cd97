//! Parses the durations in settings, command-line options and the web console.
//!
//! Use it on a `Duration` field with `#[serde(with = "outbox_store::duration")]`.

mod fields;
mod spelling;
#[cfg(test)]
mod tests;

pub(crate) use fields::deserialize_or_off;
pub use fields::{deserialize, optional, or_forever, serialize};
pub use spelling::{FOREVER, InvalidDuration, parse};
