//! Injects each error that Google documents, and checks how the sink reports it.

use anyhow::{Result, bail, ensure};
use outbox_sinks::SendResult;
use outbox_sinks::internal::error_kind_name;
use outbox_store::Event;
use serde_json::json;

use super::{Server, message};

/// Sends a message, and returns the name of its error class and the error's text.
async fn failure(server: &Server) -> Result<(&'static str, String)> {
    match server.send(message(&Event::bare(1, "a"))).await? {
        // The name `load` also stands for errors that can use an attempt.
        SendResult::Refused(error) if error.about == outbox_sinks::ErrorKind::Throttled => {
            Ok(("throttled", error.error))
        }
        SendResult::Refused(error) => Ok((error_kind_name(Some(error.about)), error.error)),
        SendResult::Silent { error } => Ok((error_kind_name(None), error)),
        other => bail!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_status_has_its_documented_class() -> Result<()> {
    let server = Server::start().await?;
    for (expected, statuses) in [
        ("content", &["INVALID_ARGUMENT"][..]),
        ("destination", &["NOT_FOUND", "PERMISSION_DENIED", "FAILED_PRECONDITION"]),
        ("authentication", &["UNAUTHENTICATED"]),
        ("throttled", &["RESOURCE_EXHAUSTED", "UNAVAILABLE"]),
        ("timeout", &["ABORTED", "CANCELLED", "DEADLINE_EXCEEDED", "INTERNAL", "UNKNOWN"]),
        ("unknown", &["DATA_LOSS"]),
    ] {
        for status in statuses {
            server.set_behavior(json!({"publishStatus": status})).await?;
            let (class, text) = failure(&server).await?;
            assert_eq!(class, expected, "{text}");
            ensure!(
                text.starts_with(&format!("projects/shop/topics/orders: {status}: injected by the test")),
                "{text}"
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_counts_as_delivered_without_a_message_id() -> Result<()> {
    let mut server = Server::start().await?;
    for (behavior, expected, fragment) in [
        (json!({"bareCode": 200}), "sink", "HTTP 200"),
        (json!({"bareCode": 404}), "sink", "HTTP 404"),
        (json!({"bareCode": 408}), "timeout", "HTTP 408"),
        (json!({"bareCode": 504}), "timeout", "HTTP 504"),
        (json!({"bareCode": 502}), "throttled", "HTTP 502"),
        (json!({"bareCode": 503}), "throttled", "HTTP 503"),
        (json!({"bareCode": 429}), "throttled", "HTTP 429"),
        (json!({"bareCode": 413}), "content", "HTTP 413"),
        (json!({"lostResponses": 1}), "timeout", "connection lost"),
    ] {
        server.set_behavior(behavior).await?;
        let (class, text) = failure(&server).await?;
        ensure!(class == expected && text.contains(fragment), "{class}: {text}");
    }
    server.endpoint = format!("http://{}", outbox_tests::http::free_address()?);
    let (class, text) = failure(&server).await?;
    ensure!(class == "sink" && text.contains(&format!("cannot connect to {}", server.endpoint)), "{text}");
    Ok(())
}
