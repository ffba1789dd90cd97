//! Converts HTTP responses and transport errors to send results.

use std::error::Error;
use std::io;
use std::iter::successors;
use std::time::Duration;

use reqwest::StatusCode;
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

use super::resolver::{PrivateAddress, Unresolved};
use crate::interface::{ErrorKind, SendError, SendResult};
use crate::shared::tls::hints::tls_hint;

/// Fragments of transport errors, each with the cause that a customer is shown. The first match counts.
const CUSTOMER_CAUSES: [(&[&str], &str); 9] = [
    (&["not valid for name", "NotValidForName"], "the certificate is not valid for this host"),
    (&["certificate expired", "certificate: Expired"], "the certificate has expired"),
    (&["UnknownIssuer"], "the certificate's issuer is not trusted, or its chain is incomplete"),
    (&["invalid peer certificate"], "the certificate is invalid"),
    (
        &["fatal alert", "corrupt message", "peer is incompatible", "peer misbehaved", "tls handshake"],
        "the TLS handshake failed",
    ),
    (&["dns error"], "the DNS lookup failed"),
    (&["timed out", "deadline has elapsed"], "timed out"),
    (&["content-length", "transfer-encoding"], "Content-Length or Transfer-Encoding is invalid"),
    (&["head is too large"], "the headers are too large"),
];

/// Returns the error kind for a non-2xx status.
pub(super) fn error_kind(status: StatusCode) -> ErrorKind {
    match status.as_u16() {
        413 | 431 => ErrorKind::Message,
        // These statuses can mean an invalid event, or a signature that the receiver cannot verify.
        400 | 415 | 422 => ErrorKind::Content,
        // A web application firewall may block a single event, so these statuses do not prove that all events
        // will fail.
        401 | 403 | 407 => ErrorKind::Access,
        300..=399 | 404 | 405 => ErrorKind::Place,
        408 | 425 | 429 | 503 => ErrorKind::Load,
        // 410 Gone can refer to the endpoint, to one destination or to the event's subject.
        410 => ErrorKind::Server,
        400..=499 => ErrorKind::Unclear,
        _ => ErrorKind::Server,
    }
}

/// Converts a response to a send result. `now` is used for `Retry-After` if there is no valid `Date` header.
pub(super) fn response_result(
    status: StatusCode,
    headers: &HeaderMap,
    destination: Option<&str>,
    now: OffsetDateTime,
) -> SendResult {
    if status.is_success() {
        return SendResult::Accepted { receipt: Some(status.as_str().to_owned()) };
    }
    let (kind, mut error) = (error_kind(status), format!("{}{}", status_text(status), hint(status)));
    if let (ErrorKind::Place, Some(destination)) = (kind, destination) {
        error = format!("{error}; the destination is {destination:?}");
    }
    SendResult::Refused(SendError::new(kind, error).until(retry_after(headers, now)))
}

/// Converts a transport error to a send result.
///
/// If the connection was established, the event may have arrived and may even have caused the failure.
pub(super) fn transport_error_result(origin: &str, error: &reqwest::Error) -> SendResult {
    let text = describe(origin, error);
    if is_connect_failure(error) {
        SendResult::refused(ErrorKind::Sink, text)
    } else {
        SendResult::Silent { error: text }
    }
}

/// Returns whether a connection was established but closed before the response arrived.
pub(crate) fn is_connection_lost(error: &reqwest::Error) -> bool {
    !is_connect_failure(error) && !is_invalid_response(error)
}

/// Returns whether the server responded with something that cannot be parsed. Resending would only repeat the request.
pub(crate) fn is_invalid_response(error: &reqwest::Error) -> bool {
    find_cause(error).is_some_and(hyper::Error::is_parse)
}

pub(crate) fn is_connect_failure(error: &reqwest::Error) -> bool {
    error.is_connect() || find_cause::<PrivateAddress>(error).is_some() || is_refused_by_tls(error)
}

/// Returns whether the server sent a TLS alert.
///
/// In TLS 1.3, a server rejects a client certificate after the client has finished its handshake, so the
/// rejection does not appear as a connect error.
fn is_refused_by_tls(error: &reqwest::Error) -> bool {
    causes(error).contains("received fatal alert")
}

/// Describes a transport error in one line. Omits the URL's path and query, which may be secret.
pub(super) fn describe(origin: &str, error: &reqwest::Error) -> String {
    if let Some(private) = find_cause::<PrivateAddress>(error) {
        return private.to_string();
    }
    let what = if is_connect_failure(error) {
        "cannot connect to"
    } else if is_invalid_response(error) {
        "cannot parse the response from"
    } else {
        "connection lost while waiting for a response from"
    };
    let causes = causes(error);
    format!("{what} {origin}{causes}{}", connection_hint(origin, &causes))
}

/// Returns a hint to append to a transport error, or an empty string.
///
/// In TLS 1.3, a server rejects a client certificate after the client has finished its handshake. If the
/// request has not been sent by then, the client library reports a closed connection instead of the TLS
/// alert.
fn connection_hint(origin: &str, causes: &str) -> &'static str {
    match tls_hint(causes) {
        "" if causes.contains("tunnel error") => "; the proxy did not open a tunnel to the receiver",
        // A TLS server accepts the connection, but then fails on a plaintext request.
        "" if origin.starts_with("http:") && !causes.contains("(Connect)") => {
            "; if the server uses TLS on this port, `url` must begin with https://"
        }
        "" if origin.starts_with("https:") && causes.contains("connection was not ready") => {
            "; if the server requires a client certificate, check `cert_file` and `key_file`"
        }
        hint => hint,
    }
}

/// Formats the error's chain of sources as `: cause: cause`, without duplicates.
pub(crate) fn causes(error: &reqwest::Error) -> String {
    let mut text = String::new();
    for line in successors(error.source(), |&cause| cause.source()).map(ToString::to_string) {
        if !text.contains(&line) {
            text = format!("{text}: {line}");
        }
    }
    text
}

/// Formats an error's cause as `: cause` for a customer, or returns an empty string if the cause is unknown.
///
/// The error's own text is never used, because it can quote the server, for example the names in its certificate.
pub(crate) fn customer_cause(error: &reqwest::Error) -> String {
    if let Some(code) = find_cause(error).and_then(io::Error::raw_os_error) {
        return format!(": {}", io::Error::from_raw_os_error(code));
    }
    let causes = causes(error);
    let known =
        CUSTOMER_CAUSES.iter().find(|(fragments, _)| fragments.iter().any(|part| causes.contains(part)));
    known.map(|(_, cause)| format!(": {cause}")).unwrap_or_default()
}

/// Returns whether a host name is private or unknown. A customer who could tell the two apart could discover internal names.
pub(crate) fn lacks_public_address(error: &reqwest::Error) -> bool {
    find_cause::<PrivateAddress>(error).is_some() || find_cause::<Unresolved>(error).is_some()
}

fn find_cause<T: Error + 'static>(error: &reqwest::Error) -> Option<&T> {
    successors(error.source(), |&cause| cause.source()).find_map(|cause| cause.downcast_ref())
}

/// Formats a status with its standard reason phrase. The phrase that the receiver sent is ignored, because it
/// could contain event data.
pub(crate) fn status_text(status: StatusCode) -> String {
    match status.canonical_reason() {
        Some(reason) => format!("HTTP {} {reason}", status.as_u16()),
        None => format!("HTTP {}", status.as_u16()),
    }
}

pub(super) fn hint(status: StatusCode) -> &'static str {
    match status.as_u16() {
        300..=399 => ": redirects are not followed; set `url` to the redirect target",
        401 | 403 | 407 => ": check the credentials",
        404 | 405 => ": check `url` and the event's destination",
        _ => "",
    }
}

/// Parses `Retry-After` as seconds or as a date. For a date, the delay is measured from the response's `Date`
/// header, or from `now` if that header is missing or invalid.
pub(crate) fn retry_after(headers: &HeaderMap, now: OffsetDateTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = |text: &str| OffsetDateTime::parse(text, &Rfc2822).ok();
    let now = headers.get(DATE).and_then(|value| value.to_str().ok()).and_then(date).unwrap_or(now);
    Duration::try_from(date(text)? - now).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered(status: u16, headers: &[(&'static str, &'static str)]) -> SendResult {
        let headers = headers
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect::<HeaderMap>();
        response_result(
            StatusCode::from_u16(status).unwrap(),
            &headers,
            Some("o\"x"),
            OffsetDateTime::UNIX_EPOCH,
        )
    }

    #[test]
    fn each_status_maps_to_its_error_kind() {
        for (kind, statuses) in [
            (ErrorKind::Message, &[413, 431][..]),
            (ErrorKind::Content, &[400, 415, 422]),
            (ErrorKind::Access, &[401, 403, 407]),
            (ErrorKind::Place, &[300, 301, 302, 304, 307, 308, 404, 405]),
            (ErrorKind::Load, &[408, 425, 429, 503]),
            (ErrorKind::Unclear, &[402, 406, 409, 412, 417, 418, 423, 424, 451, 499]),
            (ErrorKind::Server, &[410, 500, 501, 502, 504, 505, 507, 599]),
        ] {
            for status in statuses {
                let result = answered(*status, &[("retry-after", "7")]);
                let SendResult::Refused(SendError { about, error, retry_after }) = result else {
                    panic!("{status}: {result:?}")
                };
                assert_eq!((about, retry_after), (kind, Some(Duration::from_secs(7))), "{status}");
                assert!(error.starts_with(&format!("HTTP {status}")), "{error}");
                let names_it = error.ends_with("the destination is \"o\\\"x\"");
                assert_eq!(names_it, kind == ErrorKind::Place, "{error}");
            }
        }
        for status in [200, 201, 202, 204, 299] {
            assert_eq!(answered(status, &[]), SendResult::Accepted { receipt: Some(status.to_string()) });
        }
    }

    #[test]
    fn a_lost_connection_gets_a_tls_hint() {
        let causes = ": client error (Canceled): operation was canceled: connection was not ready";
        assert!(connection_hint("https://example.com", causes).contains("`cert_file`"));
        assert!(connection_hint("http://example.com", causes).contains("https://"));
        assert_eq!(connection_hint("http://example.com", ": client error (Connect): connection refused"), "");
        assert_eq!(connection_hint("https://example.com", ": connection reset by peer"), "");
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let seconds = |headers: &[_]| match answered(503, headers) {
            SendResult::Refused(send_error) => send_error.retry_after.map(|delay| delay.as_secs()),
            other => panic!("{other:?}"),
        };
        assert_eq!(seconds(&[]), None);
        assert_eq!(seconds(&[("retry-after", "120")]), Some(120));
        assert_eq!(seconds(&[("retry-after", "soon")]), None);
        let at = ("retry-after", "Thu, 01 Jan 1970 00:01:40 GMT");
        assert_eq!(seconds(&[at]), Some(100));
        assert_eq!(seconds(&[at, ("date", "Thu, 01 Jan 1970 00:01:30 GMT")]), Some(10));
        assert_eq!(
            seconds(&[at, ("date", "Thu, 01 Jan 1970 00:02:00 GMT")]),
            None,
            "the date is in the past"
        );
    }

    #[tokio::test]
    async fn a_customer_is_not_shown_the_names_in_a_certificate() {
        crate::shared::tls::install_crypto_provider();
        let made = rcgen::generate_simple_self_signed(vec!["<img src=x>".to_owned()]).unwrap();
        let key = rustls::pki_types::PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
        let config =
            rustls::ServerConfig::builder_with_provider(crate::shared::tls::crypto_provider().into());
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = config.with_single_cert(vec![made.cert.der().clone()], key).unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}/", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let mut connection = rustls::ServerConnection::new(config.into()).unwrap();
            let _ = connection.complete_io(&mut listener.accept().unwrap().0);
        });
        let trusted = reqwest::Certificate::from_der(made.cert.der()).unwrap();
        let client = reqwest::Client::builder().no_proxy().tls_certs_only([trusted]).build().unwrap();
        let error = client.get(url).send().await.unwrap_err();
        assert!(causes(&error).contains("<img"), "{error:?}");
        assert_eq!(customer_cause(&error), ": the certificate is not valid for this host");
    }
}
