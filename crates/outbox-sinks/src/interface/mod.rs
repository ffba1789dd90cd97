//! The interface between the relay and its sinks: the [`Sink`] trait, its messages and their results.

#[allow(dead_code, reason = "a build with few sinks uses only some of the conversions")]
pub(crate) mod answer;
pub mod classify;
pub(crate) mod headers;
mod line_waker;
mod message;
pub(crate) mod progress;
pub(crate) mod report;
mod sink;

pub use answer::{Answer, Cause, Refusal};
pub use headers::Header;
pub use line_waker::LineWaker;
pub use message::Message;
pub use progress::Progress;
pub use report::{ErrorKind, Report, Scope, SendError, SendResult};
pub use sink::{PROXY_IS_DOWN, SLOW_RESPONSE_TIME, SendMode, Sink};
