//! The kinds of sink that a configuration can define.

use std::sync::Arc;

use outbox_routing::FanOutSettings;
use outbox_sinks::SinkSpec;

use crate::settings::EnvelopeFormat;

/// The validated settings of one sink.
pub(crate) struct ResolvedSink {
    pub(crate) kind: SinkKind,
    /// The message format for this sink.
    pub(crate) envelope: EnvelopeFormat,
}

#[allow(clippy::large_enum_variant, reason = "only a few values are created, at startup")]
pub(crate) enum SinkKind {
    Standalone(SinkSpec),
    #[cfg(feature = "http")]
    Endpoints(outbox_sinks::internal::EndpointOptions),
    FanOut(Arc<FanOutSettings>),
}

impl SinkKind {
    /// Returns the header that has an event's tenant, if the sink delivers to endpoints.
    pub(crate) fn tenant_header(&self) -> Option<&str> {
        match self {
            #[cfg(feature = "http")]
            Self::Endpoints(options) => Some(options.tenant_header()),
            _ => None,
        }
    }
}
