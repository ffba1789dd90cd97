//! The worker API's error responses. Their codes are stable across releases.

use axum::http::{StatusCode, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use outbox_runtime::http_server::body::BodyError;
use outbox_runtime::jobs::dispatch::DispatchError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    #[error("{0}")]
    InvalidRequest(String),
    #[error(
        "the bearer token is missing or unknown: send `Authorization: Bearer TOKEN` with a token from the \
         relay's workers.token_file"
    )]
    Unauthorized,
    #[error("the worker API does not accept requests from web pages: remove the Origin header")]
    Forbidden,
    #[error(
        "this relay has no job queue {queue:?}: use one of {served}, or change the relay's configuration: \
         add the queue to `workers.queues`, or set `workers = true` for it"
    )]
    UnknownQueue { queue: String, served: String },
    #[error(
        "no route has this method and path: use POST /v1/queues/QUEUE/claim, \
         POST /v1/jobs/{{ack,nack,snooze,heartbeat}} or GET /v1/openapi.json"
    )]
    NotFound,
    #[error("the request body is larger than 1 MiB: send fewer jobs or shorter texts")]
    TooLarge,
    #[error("{0}; retry the request")]
    Unavailable(String),
}

impl From<DispatchError> for ApiError {
    fn from(error: DispatchError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::TooLarge => Self::TooLarge,
            BodyError::Unreadable(_) => Self::InvalidRequest(error.to_string()),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let (status, code) = match self {
            Self::InvalidRequest(_) => (StatusCode::BAD_REQUEST, "invalid-request"),
            Self::Unauthorized => (StatusCode::UNAUTHORIZED, "unauthorized"),
            Self::Forbidden => (StatusCode::FORBIDDEN, "forbidden"),
            Self::UnknownQueue { .. } => (StatusCode::NOT_FOUND, "unknown-queue"),
            Self::NotFound => (StatusCode::NOT_FOUND, "not-found"),
            Self::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too-large"),
            Self::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        };
        let extra_headers = AppendHeaders(match self {
            Self::Unauthorized => vec![(header::WWW_AUTHENTICATE, "Bearer")],
            // A load balancer may send the client's next connection to another relay.
            Self::Unavailable(_) => vec![(header::RETRY_AFTER, "1"), (header::CONNECTION, "close")],
            _ => Vec::new(),
        });
        let body = serde_json::json!({ "error": { "code": code, "message": self.to_string() } });
        (status, [(header::CONTENT_TYPE, "application/json")], extra_headers, format!("{body}\n"))
            .into_response()
    }
}
