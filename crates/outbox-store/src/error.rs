//! The errors that store operations return.

/// An error from a store operation.
///
/// An error means that the transaction changed nothing, with one exception: after `Unavailable`, the commit
/// may have succeeded even though its response was lost. If that happens while claiming or settling, lease
/// expiry recovers any events that remain in flight.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The database is unreachable, rejected the connection, or timed out.
    #[error("database unavailable: {0}")]
    Unavailable(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// Another transaction changed the same rows concurrently. Retry the call.
    #[error("conflict with a concurrent change: {0}")]
    Conflict(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The database or its configuration does not meet this binary's requirements. The message explains the
    /// fix.
    #[error("{0}")]
    Unfit(String),
    /// Any other error, such as a failed statement or a value that cannot be decoded.
    #[error("database error: {0}")]
    Failed(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl StoreError {
    /// Returns `true` for a connection failure that an operator must fix. Such an error is a
    /// [`StoreError::Unavailable`] whose source is [`Refused`].
    #[must_use]
    pub fn is_refused(&self) -> bool {
        matches!(self, Self::Unavailable(error) if error.is::<Refused>())
    }
}

/// A connection failure that waiting will not resolve. The message explains the fix.
///
/// Examples are an authentication failure, an unreadable certificate, and a connection pooler that lacks a
/// required feature.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);

impl From<Refused> for StoreError {
    fn from(refused: Refused) -> Self {
        Self::Unavailable(Box::new(refused))
    }
}
