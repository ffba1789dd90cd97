//! The interface between the relay and its sinks: the [`Sink`] trait, its messages and their results.

pub(crate) mod answer;
pub mod classify;
pub(crate) mod headers;
mod line_waker;
mod message;
mod progress;
pub(crate) mod report;
mod sink;

pub use answer::{Answer, Cause, Refusal};
pub use headers::Header;
pub use line_waker::LineWaker;
pub use message::Message;
pub use progress::Progress;
pub use report::{ErrorKind, Report, Scope, SendError, SendResult};
pub use sink::Sink;
pub use sink::internal::{InternalSink, SLOW_RESPONSE_TIME, SendMode};
