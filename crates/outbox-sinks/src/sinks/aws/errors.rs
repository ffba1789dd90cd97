//! Classifies the errors of SQS and SNS.
//!
//! The error code decides, because AWS uses HTTP 400 for throttling, a missing queue and invalid content alike.

use std::error::Error;
use std::iter;

use aws_credential_types::provider::error::CredentialsError;
use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use aws_smithy_runtime_api::client::result::SdkError;
use aws_smithy_types::error::metadata::ProvideErrorMetadata;
use aws_smithy_types::error::operation::BuildError;

use crate::interface::{ErrorKind, SendResult};
use crate::shared::tls::hints::tls_hint;

const MAX_ERROR_CHARS: usize = 600;

/// The codes that deny an action on one queue or topic. The credentials themselves are valid.
const DENIED: &[&str] = &["accessdenied", "authorizationerror", "notauthorized"];

/// The error codes by kind, in the form that [`normalized`] returns.
const CODES: &[(ErrorKind, &[&str])] = &[
    (ErrorKind::Message, &["invalidmessagecontents", "batchrequesttoolong", "requestentitytoolarge"]),
    (ErrorKind::Throttled, &["requestthrottled", "throttling", "throttled", "kmsthrottled", "kmsthrottling"]),
    (ErrorKind::Place, DENIED),
    (
        ErrorKind::Place,
        &[
            "queuedoesnotexist",
            "nonexistentqueue",
            "invalidaddress",
            "unsupportedoperation",
            "notfound",
            "endpointdisabled",
            "platformapplicationdisabled",
        ],
    ),
    (
        ErrorKind::Authentication,
        &[
            "invalidsecurity",
            "invalidclienttokenid",
            "unrecognizedclient",
            "signaturedoesnotmatch",
            "incompletesignature",
            "invalidsignature",
            "missingauthenticationtoken",
            "expiredtoken",
            "requestexpired",
            "optinrequired",
        ],
    ),
    (
        ErrorKind::Content,
        &[
            "invalidparametervalue",
            "invalidattributevalue",
            "missingparameter",
            "invalidparameter",
            "parametervalueinvalid",
            "validation",
            "validationerror",
        ],
    ),
    (ErrorKind::Server, &["requesttimeout", "internalerror", "internalfailure"]),
];

/// The reason that a request, or one of its entries, failed.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// The server responded with an error code.
    Api {
        code: String,
        message: String,
        is_server_fault: bool,
    },
    /// The response has no error code or cannot be parsed, as when it comes from a proxy.
    Status(u16),
    /// Connecting failed, or the connection was lost.
    Connection(String),
    Credentials(String),
    NoRegion,
    /// The destination is in another region than the sink, so nothing was sent.
    OtherRegion(String),
    Timeout,
}

impl<E: ProvideErrorMetadata + Error + 'static> From<SdkError<E, HttpResponse>> for Failure {
    fn from(error: SdkError<E, HttpResponse>) -> Self {
        if let Some(status) = error.raw_response().map(|response| response.status().as_u16()) {
            return match error.code().filter(|_| !is_overload(status)) {
                Some(code) => Self::api(code, error.message(), status >= 500),
                None => Self::Status(status),
            };
        }
        let text = describe_causes(error.source());
        if causes(error.source()).any(<dyn Error>::is::<CredentialsError>) {
            Self::Credentials(text)
        } else {
            Self::Connection(text)
        }
    }
}

impl From<BuildError> for Failure {
    fn from(error: BuildError) -> Self {
        Self::api("InvalidRequest", Some(&error.to_string()), false)
    }
}

impl Failure {
    pub(super) fn api(code: &str, message: Option<&str>, is_server_fault: bool) -> Self {
        Self::Api { code: one_line(code), message: one_line(message.unwrap_or_default()), is_server_fault }
    }

    pub(super) fn kind(&self) -> ErrorKind {
        match self {
            Self::Api { code, message, is_server_fault } => {
                api_kind(&normalized(code), message, *is_server_fault)
            }
            Self::Status(status) if is_overload(*status) => ErrorKind::Throttled,
            Self::Status(413) => ErrorKind::Message,
            // A success that cannot be parsed may have been cut short.
            Self::Status(200..=299 | 408 | 500..) | Self::Timeout => ErrorKind::Server,
            Self::Status(_) | Self::Connection(_) | Self::NoRegion => ErrorKind::Sink,
            Self::Credentials(_) => ErrorKind::Authentication,
            Self::OtherRegion(_) => ErrorKind::Place,
        }
    }

    /// Returns whether the credentials are valid but lack a permission.
    pub(super) fn is_denied(&self) -> bool {
        matches!(self, Self::Api { code, .. } if DENIED.contains(&normalized(code).as_str()))
    }

    /// Turns a denied lookup into a note, because sending does not need the permission for `action`.
    pub(super) fn unless_denied(self, action: &str) -> Result<String, Self> {
        if self.is_denied() { Ok(format!("not checked, because {action} is not allowed")) } else { Err(self) }
    }

    /// Returns whether the same request may succeed a moment later.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Connection(_) => true,
            Self::Timeout => false,
            _ => matches!(self.kind(), ErrorKind::Throttled | ErrorKind::Server),
        }
    }

    /// Returns a one-line description. `subject` names the service or the destination.
    pub(super) fn describe(&self, subject: &str) -> String {
        match self {
            Self::Api { code, message, .. } => format!("{subject}: {code}: {message}"),
            Self::Status(status) if self.kind() == ErrorKind::Sink => {
                format!("{subject}: HTTP {status} without an AWS error code; check `endpoint`")
            }
            Self::Status(status @ 200..=299) => {
                format!("{subject}: HTTP {status} with an incomplete response")
            }
            Self::Status(status) => format!("{subject}: HTTP {status}"),
            Self::Connection(text) => format!("{subject}: {text}{}", tls_hint(text)),
            Self::Credentials(text) => format!(
                "{subject}: cannot obtain AWS credentials; check the relay's IAM role or the sink's `access_key_id`, \
                 `secret_access_key` and `role_arn`: {text}"
            ),
            Self::NoRegion => {
                format!("{subject}: no region is configured; set the sink's `region` or AWS_REGION")
            }
            Self::OtherRegion(text) => format!("{subject}: {text}"),
            Self::Timeout => format!("{subject}: the request timed out"),
        }
    }

    pub(super) fn result(&self, subject: &str) -> SendResult {
        match self {
            Self::Timeout => SendResult::Silent { error: self.describe(subject) },
            _ => SendResult::refused(self.kind(), self.describe(subject)),
        }
    }
}

fn causes<'e>(first: Option<&'e (dyn Error + 'static)>) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    iter::successors(first, |&cause| cause.source())
}

/// Formats an error and its causes as one line.
pub(super) fn describe_causes(first: Option<&(dyn Error + 'static)>) -> String {
    one_line(&causes(first).map(ToString::to_string).collect::<Vec<_>>().join(": "))
}

fn is_overload(status: u16) -> bool {
    matches!(status, 429 | 503)
}

fn api_kind(code: &str, message: &str, is_server_fault: bool) -> ErrorKind {
    // SNS reports a topic in another region as an invalid parameter.
    if code == "invalidparameter" && message.contains("TopicArn") {
        return ErrorKind::Place;
    }
    match CODES.iter().find(|(_, codes)| codes.contains(&code)) {
        Some((kind, _)) => *kind,
        None if code.starts_with("kms") => ErrorKind::Place,
        None if is_server_fault => ErrorKind::Server,
        None => ErrorKind::Unclear,
    }
}

/// Removes the differences between the spellings of a code in AWS's JSON and query protocols.
fn normalized(code: &str) -> String {
    let code = code.trim_start_matches("AWS.SimpleQueueService.").trim_end_matches("Exception");
    code.to_ascii_lowercase().replace('.', "")
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(MAX_ERROR_CHARS).collect()
}
