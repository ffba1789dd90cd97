//! Everything that you need to write a sink: implement [`CustomSink`], and define its options with Serde.

mod adapter;
mod custom_sink;
pub(crate) mod spec;

pub use adapter::into_sink;
pub use custom_sink::{CheckSummary, CustomSink};
pub use outbox_store::Event;

pub use crate::interface::{ErrorKind, Header, Message, SendError};
pub use crate::shared::secrets::secret::Secret;

/// The format of durations in the configuration, such as `"5s"`. Use it with `#[serde(with = "duration")]`.
pub mod duration {
    #[doc(inline)]
    pub use outbox_store::duration::{deserialize, serialize};
}
