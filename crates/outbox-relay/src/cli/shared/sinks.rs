//! Builds the configured sinks. Their options are checked first, because some sinks also need the database.

use std::sync::Arc;

use outbox_routing::FanOut;
use outbox_sinks::Sink;
use outbox_store::Store;

use crate::config::sink_kind::SinkKind;

type Bind = Box<dyn FnOnce(Arc<dyn Store>) -> Arc<dyn Sink> + Send>;

pub(crate) enum PreparedSink {
    Ready(Arc<dyn Sink>),
    NeedsStore(Bind),
}

impl PreparedSink {
    /// Checks the sink's options and loads its certificates, without connecting.
    pub(crate) fn new(name: &str, kind: &SinkKind) -> Result<Self, String> {
        Ok(match kind {
            SinkKind::Standalone(spec) => Self::Ready(spec.build(name)?),
            #[cfg(feature = "http")]
            SinkKind::Endpoints(options) => {
                outbox_runtime::process::open_files::raise_open_file_limit();
                Self::NeedsStore(Box::new(options.prepare(name)?))
            }
            SinkKind::FanOut(settings) => {
                let settings = Arc::clone(settings);
                Self::NeedsStore(Box::new(|store| Arc::new(FanOut::new(settings, store))))
            }
        })
    }

    pub(crate) fn build(self, store: &Arc<dyn Store>) -> Arc<dyn Sink> {
        match self {
            Self::Ready(sink) => sink,
            Self::NeedsStore(bind) => bind(Arc::clone(store)),
        }
    }
}
