//! Converts an event's fields to column values.

use std::time::Duration;

use serde_json::Value;

use crate::NewEvent;
use crate::event::Payload;

impl NewEvent {
    pub(crate) fn payload_bytes(&self) -> usize {
        self.payload.len()
    }

    /// The stores find the duplicates of a unique job only among rows that have an `available_at`.
    fn stored_delay(&self) -> Option<Duration> {
        self.delay.or(self.unique_key.is_some().then_some(Duration::ZERO))
    }

    /// Returns the delay in PostgreSQL's resolution. The cast cannot overflow for a validated event.
    pub(crate) fn delay_us(&self) -> Option<i64> {
        self.stored_delay().map(|delay| delay.as_micros() as i64)
    }

    /// Returns the delay in SQLite's resolution, rounded up. The cast cannot overflow for a validated event.
    pub(crate) fn delay_ms(&self) -> Option<i64> {
        self.stored_delay().map(|delay| delay.as_nanos().div_ceil(1_000_000) as i64)
    }

    /// Returns the delay in MySQL's resolution, rounded up. The cast cannot overflow for a validated event.
    #[cfg(feature = "mysql")]
    pub(crate) fn delay_seconds(&self) -> Option<i64> {
        self.stored_delay().map(|delay| delay.as_nanos().div_ceil(1_000_000_000) as i64)
    }

    /// Returns the headers as a JSON object in insertion order, or `None` if there are no headers.
    pub(crate) fn headers_json(&self) -> Option<String> {
        let headers = (!self.headers.is_empty()).then_some(&self.headers)?;
        let pairs: Vec<String> = headers
            .iter()
            .map(|(name, value)| format!("{}:{}", Value::from(name.as_str()), Value::from(value.as_str())))
            .collect();
        Some(format!("{{{}}}", pairs.join(",")))
    }
}

impl Payload {
    pub(crate) fn json(&self) -> Option<&str> {
        match self {
            Self::Json(text) | Self::JsonText(text) => Some(text),
            Self::Bytes(_) | Self::Tombstone => None,
        }
    }

    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::Json(_) | Self::JsonText(_) | Self::Tombstone => None,
        }
    }
}
