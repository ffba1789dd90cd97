//! Health and connectivity checks for an HTTP receiver.

use std::time::Duration;

use reqwest::StatusCode;
use tokio::time::{Instant, timeout_at};

use super::connection::Endpoint;
use super::errors::{describe, error_kind, hint, is_connect_failure, status_text};
use crate::interface::{ErrorKind, SendError};
use crate::shared::error::Unreachable;

/// Extra time after `connect_timeout`, so that the client can report its own timeout error first.
const CONNECT_TIMEOUT_MARGIN: Duration = Duration::from_millis(100);

/// Sends a HEAD request and returns a one-line summary for `outbox check`.
///
/// # Errors
/// Returns an error if the request fails or its status suggests that events cannot be delivered.
pub(super) async fn health(endpoint: &Endpoint, deadline: Instant) -> Result<String, SendError> {
    let (request, origin) = (endpoint.template.probe(), &endpoint.origin);
    match timeout_at(deadline, endpoint.unpooled_client.execute(request)).await {
        Err(_) => Err(SendError::new(ErrorKind::Sink, format!("{origin} did not respond in time"))),
        Ok(Err(error)) => Err(SendError::new(ErrorKind::Sink, describe(origin, &error))),
        Ok(Ok(response)) => check_status(origin, response.status())
            .map(|found| format!("{found}{}", security_warnings(endpoint))),
    }
}

/// Sends a HEAD request to check that a connection can be opened. Ignores the response, because a receiver
/// that rejects HEAD may still accept POST.
///
/// # Errors
/// Returns an error if connecting fails.
pub(super) async fn reach(endpoint: &Endpoint, deadline: Instant) -> Result<(), Unreachable> {
    let end = deadline.min(Instant::now() + endpoint.connect_timeout + CONNECT_TIMEOUT_MARGIN);
    match timeout_at(end, endpoint.unpooled_client.execute(endpoint.template.probe())).await {
        Ok(Err(error)) if is_connect_failure(&error) => Err(describe(&endpoint.origin, &error).into()),
        _ => Ok(()),
    }
}

/// Describes the status of the response to a HEAD request.
///
/// # Errors
/// Returns an error if the status suggests that events cannot be delivered.
fn check_status(origin: &str, status: StatusCode) -> Result<String, SendError> {
    let found =
        format!("{origin} responded to HEAD with {}", status_text(status).trim_start_matches("HTTP "));
    match status.as_u16() {
        // A working receiver may not support HEAD, or may reject a request without a body.
        200..=299 | 400 | 404 | 405 | 415 | 422 | 501 => Ok(found),
        _ => Err(SendError::new(error_kind(status), format!("{found}{}", hint(status)))),
    }
}

fn security_warnings(endpoint: &Endpoint) -> String {
    let mut found = String::new();
    if endpoint.is_plain {
        found.push_str("; not encrypted");
    }
    if !endpoint.template.is_signed() {
        found.push_str("; requests are not signed: set `signing_secret`");
    }
    found
}
