//! Released names and types that the crate no longer uses itself.

pub use crate::report::{ErrorKind as About, Scope as Place, SendError as Complaint, SendResult as Seen};

/// The released name of [`classify`](crate::classify).
pub mod blame {
    pub use crate::classify::{Classifier as Judge, Failure as Blame, FailureClass as Fault, Finding};
}
