//! What the relay knows about a batch once its sends have ended.

use outbox_sinks::internal::InternalSink;
use outbox_sinks::{Message, Progress, Report};

pub struct Sends<'a> {
    pub sink_name: &'a str,
    pub sink: &'a dyn InternalSink,
    pub messages: &'a [Message<'a>],
    /// One report per message.
    pub reports: &'a [Report],
    pub progress: &'a Progress,
}
