//! Classifies and describes failed requests.

use std::error::Error;
use std::fmt::Display;
use std::iter;

use reqwest::StatusCode;
use serde::Deserialize;

use crate::custom::{ErrorKind, SendError};

/// Limits the text that an error quotes from a server or a library.
const MAX_QUOTED_CHARS: usize = 400;

/// The reasons for `PERMISSION_DENIED` that apply to every method, whatever the caller's roles.
const BLANKET_DENIALS: [&str; 7] = [
    "ACCESS_TOKEN_SCOPE_INSUFFICIENT",
    "BILLING_DISABLED",
    "CONSUMER_INVALID",
    "CONSUMER_SUSPENDED",
    "SECURITY_POLICY_VIOLATED",
    "SERVICE_DISABLED",
    "USER_PROJECT_DENIED",
];

pub(super) enum Failure {
    /// Pub/Sub responded with an error.
    Status(Status),
    /// There was no token, no connection or no valid response.
    Other(SendError),
}

#[derive(Deserialize)]
struct ErrorResponse {
    error: Status,
}

#[derive(Deserialize)]
pub(super) struct Status {
    pub(super) status: String,
    #[serde(default)]
    message: String,
    #[serde(default)]
    details: Vec<Detail>,
}

#[derive(Deserialize)]
struct Detail {
    #[serde(default)]
    reason: String,
}

impl Status {
    /// Ignores the HTTP status, because 400 stands for both an invalid message and disabled billing.
    fn kind(&self) -> ErrorKind {
        match &*self.status {
            "INVALID_ARGUMENT" => ErrorKind::Content,
            "NOT_FOUND" | "PERMISSION_DENIED" | "FAILED_PRECONDITION" => ErrorKind::Place,
            "UNAUTHENTICATED" => ErrorKind::Authentication,
            "RESOURCE_EXHAUSTED" | "UNAVAILABLE" => ErrorKind::Throttled,
            "ABORTED" | "CANCELLED" | "DEADLINE_EXCEEDED" | "INTERNAL" | "UNKNOWN" => ErrorKind::Server,
            _ => ErrorKind::Unclear,
        }
    }

    fn lacks_role(&self) -> bool {
        self.status == "PERMISSION_DENIED"
            && !self.details.iter().any(|detail| BLANKET_DENIALS.contains(&&*detail.reason))
    }

    fn hint(&self) -> &'static str {
        match &*self.status {
            "NOT_FOUND" => "; create it, or correct its name",
            "UNAUTHENTICATED" => {
                "; check that the credentials are still valid, and that the clock is correct"
            }
            _ if self.lacks_role() => "; grant the relay's account roles/pubsub.publisher",
            _ => "",
        }
    }
}

impl Failure {
    /// Interprets a response that does not contain the expected result.
    pub(super) fn from_response(origin: &str, code: StatusCode, body: &[u8]) -> Self {
        if let Ok(ErrorResponse { error }) = serde_json::from_slice(body) {
            return Self::Status(error);
        }
        // Google's front end or a proxy can fail a single request, which must not look like an outage.
        let kind = match code.as_u16() {
            413 => ErrorKind::Content,
            // Google's gRPC clients treat these as `UNAVAILABLE`.
            429 | 502 | 503 => ErrorKind::Throttled,
            408 | 500.. => ErrorKind::Server,
            _ => ErrorKind::Sink,
        };
        let text = format!(
            "{origin} responded with HTTP {code}, but without a Pub/Sub result or error; if this persists, check \
             `region` and `endpoint`"
        );
        Self::Other(SendError::new(kind, text))
    }

    pub(super) fn from_transport(origin: &str, error: &reqwest::Error) -> Self {
        let cause = chain(error).last().map(ToString::to_string).unwrap_or_default();
        if !error.is_connect() {
            let text = format!("connection lost while waiting for a response from {origin}: {cause}");
            return Self::Other(SendError::new(ErrorKind::Server, text));
        }
        let hint = match cause.contains("certificate") {
            true => "check `endpoint`, and set `ca_file` if the server has a private CA",
            false => "check the network, `region` and `endpoint`",
        };
        Self::Other(SendError::new(ErrorKind::Sink, format!("cannot connect to {origin}: {cause}; {hint}")))
    }

    /// Returns whether publishing may work although a read failed in this way. Reads have their own permissions
    /// and their own quota.
    pub(super) fn may_affect_only_reads(&self) -> bool {
        matches!(self, Self::Status(status) if status.lacks_role() || status.status == "RESOURCE_EXHAUSTED")
    }

    /// Returns a short cause, without the advice for publishing.
    pub(super) fn cause(&self) -> String {
        match self {
            Self::Status(status) if status.lacks_role() => "the account lacks roles/pubsub.viewer".to_owned(),
            Self::Status(status) => one_line(&status.status),
            Self::Other(error) => error.error.clone(),
        }
    }

    pub(super) fn into_error(self, resource: impl Display) -> SendError {
        match self {
            Self::Status(status) => {
                let text = one_line(&format!("{}: {}", status.status, status.message));
                SendError::new(status.kind(), format!("{resource}: {text}{}", status.hint()))
            }
            Self::Other(error) => error,
        }
    }
}

/// Returns `error` and its sources, from the outermost to the innermost.
pub(super) fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

pub(super) fn one_line(text: &str) -> String {
    let text = text.trim_end_matches(['.', ':', ' ', '\n']);
    text.chars().take(MAX_QUOTED_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}
