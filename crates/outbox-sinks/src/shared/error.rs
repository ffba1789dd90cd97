//! Error types shared by the sinks. Each type wraps a one-line message and represents one kind of failure.

use std::ops::Deref;
use std::path::Path;
use std::{fmt, io};

use crate::interface::{ErrorKind, SendError, SendResult};

macro_rules! string_errors {
    ($(#[$doc:meta] $name:ident;)*) => {$(
        #[$doc]
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub(crate) struct $name(String);

        impl From<String> for $name {
            fn from(message: String) -> Self {
                Self(message)
            }
        }

        impl From<&str> for $name {
            fn from(message: &str) -> Self {
                Self(message.to_owned())
            }
        }

        impl From<$name> for String {
            fn from(error: $name) -> Self {
                error.0
            }
        }

        impl Deref for $name {
            type Target = str;

            fn deref(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    )*};
}

string_errors! {
    /// The sink's configuration is invalid.
    OptionError;
    /// A message cannot be encoded for its sink.
    Unsendable;
}

/// Builds the error for an unreadable file. `what` is printed before the path.
pub(crate) fn read_error(sink: &str, what: &str, path: &Path, error: &io::Error) -> OptionError {
    format!("sinks.{sink}: {what} \"{}\" cannot be read: {error}; check path and permissions", path.display())
        .into()
}

/// A server, or a part of it, is currently unavailable or rejects the sink's credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unreachable {
    pub(crate) kind: ErrorKind,
    pub(crate) message: String,
}

impl Unreachable {
    /// Creates the error for a server that rejects the credentials.
    pub(crate) fn authentication(message: String) -> Self {
        Self { kind: ErrorKind::Authentication, message }
    }

    /// Rewrites the message and keeps the kind.
    pub(crate) fn map_message(self, rewrite: impl FnOnce(&str) -> String) -> Self {
        Self { message: rewrite(&self.message), ..self }
    }
}

impl From<String> for Unreachable {
    fn from(message: String) -> Self {
        Self { kind: ErrorKind::Sink, message }
    }
}

impl From<&str> for Unreachable {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}

impl From<Unreachable> for String {
    fn from(error: Unreachable) -> Self {
        error.message
    }
}

impl Deref for Unreachable {
    type Target = str;

    fn deref(&self) -> &str {
        &self.message
    }
}

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<Unsendable> for SendError {
    fn from(error: Unsendable) -> Self {
        Self::new(ErrorKind::Message, error)
    }
}

impl From<Unreachable> for SendError {
    fn from(error: Unreachable) -> Self {
        Self::new(error.kind, error.message)
    }
}

impl From<Unsendable> for SendResult {
    fn from(error: Unsendable) -> Self {
        Self::Refused(error.into())
    }
}

impl From<Unreachable> for SendResult {
    fn from(error: Unreachable) -> Self {
        Self::Refused(error.into())
    }
}
