//! The API calls that differ between SQS and SNS.

use async_trait::async_trait;
use aws_config::SdkConfig;

use super::config::Options;
use super::errors::Failure;
use super::message::Entry;
use crate::shared::error::Unsendable;

/// The id of a request's entry, with the message id that AWS assigned or the reason that the entry failed.
pub(super) type EntryResult = (String, Result<String, Failure>);

/// A client for one AWS service.
#[async_trait]
pub(super) trait Service: Send + Sync + 'static {
    /// The sink's `type`.
    const KIND: &'static str;
    /// What the service calls a destination.
    const DESTINATION: &'static str;
    const DEFAULT_MAX_MESSAGE_BYTES: u32;

    /// Creates the client. The sink's `endpoint` takes precedence over any in `sdk` or the environment.
    fn new(sdk: &SdkConfig, options: &Options) -> Self;

    /// Rejects a destination that cannot exist.
    fn validate(destination: &str) -> Result<(), Unsendable>;

    /// Returns the region that a destination names, if any.
    fn region_of(destination: &str) -> Option<&str>;

    /// Returns the region that the client sends to.
    fn region(&self) -> Option<&str>;

    /// Sends one request. Each entry's id is its position in `entries`.
    async fn send(&self, destination: &str, entries: &[Entry]) -> Result<Vec<EntryResult>, Failure>;

    /// Sends a signed request that changes nothing.
    async fn ping(&self) -> Result<(), Failure>;

    /// Checks that a destination exists, and returns a one-line summary.
    async fn look_up(&self, destination: &str) -> Result<String, Failure>;

    /// Returns a warning for each setting of a destination that can lose accepted messages.
    async fn durability_warnings(&self, destination: &str) -> Result<Vec<String>, Failure>;
}
