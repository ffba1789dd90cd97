//! Describes the stream of `create = true`.

use std::time::Duration;

/// Settings for the stream to create when no stream captures a subject.
#[derive(Clone, Debug)]
pub(super) struct NewStream {
    pub(super) name: String,
    pub(super) subjects: Vec<String>,
    pub(super) replicas: usize,
    /// How long the stream retains messages. Zero means unlimited.
    pub(super) max_age: Duration,
}
