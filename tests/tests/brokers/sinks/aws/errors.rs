//! Injects each error that AWS documents, and checks how the sink reports it.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_sinks::ErrorKind::{Authentication, Content, Message, Place, Server, Throttled, Unclear};
use outbox_sinks::{ErrorKind, Progress, SendResult, Sink, SinkSpec};
use outbox_store::Event;
use tokio::time::Instant;

use super::Service;
use super::gateway::{Fault, Gateway};

const SERVICES: [Service; 2] = [Service::Sqs, Service::Sns];

/// A sink that sends to a gateway without an emulator.
struct Subject {
    gateway: Gateway,
    sink: Arc<dyn Sink>,
    destination: String,
}

impl Subject {
    async fn start(service: Service, options: &str) -> Result<Self> {
        let gateway = Gateway::start(service, None).await?;
        let spec: SinkSpec = toml::from_str(&(service.sink(gateway.port) + options))?;
        let destination = match service {
            Service::Sqs => format!("http://127.0.0.1:{}/1/orders.fifo", gateway.port),
            Service::Sns => service.destination("orders.fifo"),
        };
        Ok(Self { gateway, sink: spec.build("aws").map_err(anyhow::Error::msg)?, destination })
    }

    /// Sends one message for each pair of key and body.
    async fn send(&self, messages: &[(&str, &str)]) -> Vec<SendResult> {
        let events: Vec<Event> = (1..).zip(messages).map(|(seq, (key, _))| Event::bare(seq, *key)).collect();
        let batch = events.iter().zip(messages).map(|(event, (_, body))| outbox_sinks::Message {
            event,
            queue: "default",
            destination: Some(self.destination.as_str().into()),
            headers: Vec::new(),
            body: Some((*body).to_owned().into()),
            claimed_at: event.created_at,
        });
        let progress = Progress::new(Instant::now() + Duration::from_secs(60));
        self.sink
            .deliver(&batch.collect::<Vec<_>>(), &progress)
            .await
            .into_iter()
            .map(|report| report.seen)
            .collect()
    }

    /// Injects `fault` for the entries whose body is `bad`.
    fn fail_bad(&self, fault: Fault) {
        self.gateway.inject(move |entry| entry.filter(|entry| entry.body == "bad").map(|_| fault));
    }
}

fn kind(result: &SendResult) -> Option<ErrorKind> {
    if let SendResult::Refused(error) = result { Some(error.about) } else { None }
}

const CODES: &[(ErrorKind, u16, &[&str])] = &[
    (
        Message,
        400,
        &["InvalidMessageContents", "BatchRequestTooLong", "AWS.SimpleQueueService.BatchRequestTooLong"],
    ),
    (
        Throttled,
        400,
        &[
            "RequestThrottled",
            "ThrottlingException",
            "Throttled",
            "KmsThrottled",
            "KMSThrottling",
            "KMS.ThrottlingException",
        ],
    ),
    (Throttled, 503, &["ServiceUnavailable"]),
    (
        Place,
        400,
        &[
            "QueueDoesNotExist",
            "AWS.SimpleQueueService.NonExistentQueue",
            "InvalidAddress",
            "UnsupportedOperation",
        ],
    ),
    (Place, 400, &["EndpointDisabled", "PlatformApplicationDisabled", "KmsDisabled", "KMSAccessDenied"]),
    (Place, 403, &["AccessDenied", "AccessDeniedException", "AuthorizationError"]),
    (Place, 404, &["NotFound"]),
    (
        Authentication,
        403,
        &[
            "InvalidSecurity",
            "InvalidClientTokenId",
            "SignatureDoesNotMatch",
            "ExpiredToken",
            "RequestExpired",
        ],
    ),
    (
        Content,
        400,
        &["InvalidParameterValue", "InvalidAttributeValue", "MissingParameter", "InvalidParameter"],
    ),
    (Content, 400, &["ParameterValueInvalid", "ValidationException"]),
    (Server, 500, &["InternalError", "SomethingNew"]),
    (Unclear, 400, &["InvalidBatchEntryId", "SomethingNew"]),
];

async fn classifies_failed_requests(service: Service) -> Result<()> {
    let subject = Subject::start(service, "").await?;
    let coded = CODES.iter().flat_map(|(kind, status, codes)| {
        codes.iter().map(|code| (*kind, Fault::Request(*status, code, "no")))
    });
    let others = [
        (Place, Fault::Request(400, "InvalidParameter", "Invalid parameter: TopicArn")),
        (Throttled, Fault::Status(429)),
        (Server, Fault::Status(408)),
        (Server, Fault::Status(502)),
        (ErrorKind::Sink, Fault::Status(404)),
    ];
    for (expected, fault) in coded.chain(others) {
        subject.fail_bad(fault);
        let results = subject.send(&[("a", "bad"), ("a", "1")]).await;
        ensure!(
            kind(&results[0]) == Some(expected) && results[1] == SendResult::Unsent,
            "{fault:?}: {results:?}"
        );
        let sends = if matches!(expected, Throttled | Server) { 4 } else { 1 };
        ensure!(subject.gateway.take_calls()?.0.len() == sends, "{fault:?} must be sent {sends} times");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_request_is_classified_by_its_code() -> Result<()> {
    tokio::try_join!(classifies_failed_requests(Service::Sqs), classifies_failed_requests(Service::Sns))
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_entry_stops_only_its_key() -> Result<()> {
    for service in SERVICES {
        let subject = Subject::start(service, "").await?;
        for (fault, expected) in [
            (Fault::Entry("InvalidParameterValue", true), Some(Content)),
            (Fault::Entry("Throttled", false), Some(Throttled)),
            (Fault::Entry("SomethingNew", false), Some(Server)),
            (Fault::Omitted, None),
        ] {
            subject.fail_bad(fault);
            let results = subject.send(&[("a", "1"), ("b", "bad"), ("c", "1"), ("b", "2"), ("c", "2")]).await;
            let accepted: Vec<bool> = results.iter().map(SendResult::is_accepted).collect();
            assert_eq!(accepted, [true, false, true, false, true], "{fault:?}");
            assert_eq!(
                (kind(&results[1]), results[1].error().is_some(), &results[3]),
                (expected, true, &SendResult::Unsent)
            );
            assert_eq!(subject.gateway.take_calls()?.0, [3, 1]);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_with_invalid_content_is_resent_one_message_at_a_time() -> Result<()> {
    for service in SERVICES {
        let subject = Subject::start(service, "").await?;
        subject.fail_bad(Fault::Request(400, "InvalidParameterValue", "no"));
        let results = subject.send(&[("a", "1"), ("b", "bad"), ("c", "1")]).await;
        assert_eq!(results.iter().map(kind).collect::<Vec<_>>(), [None, Some(Content), None]);
        assert!(results[0].is_accepted() && results[2].is_accepted());
        assert_eq!(subject.gateway.take_calls()?.0, [3, 1, 1, 1]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_filled_up_to_the_limits() -> Result<()> {
    let subject = Subject::start(Service::Sqs, "concurrency = 1\nmax_message_bytes = 1024").await?;
    let keys: Vec<String> = (0..23).map(|n| n.to_string()).collect();
    let results = subject.send(&keys.iter().map(|key| (key.as_str(), "1")).collect::<Vec<_>>()).await;
    assert!(results.iter().all(SendResult::is_accepted));
    assert_eq!(subject.gateway.take_calls()?.0, [10, 10, 3]);

    let (half, too_large) = ("x".repeat(512), "x".repeat(1025));
    let results = subject.send(&[("a", &half), ("b", &too_large), ("c", &half), ("d", "1")]).await;
    assert_eq!(results.iter().map(kind).collect::<Vec<_>>(), [None, Some(Message), None, None]);
    assert_eq!(subject.gateway.take_calls()?.0, [2, 1]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timeouts_unreachable_endpoints_and_impossible_names_are_reported() -> Result<()> {
    for service in SERVICES {
        let mut subject = Subject::start(service, "request_timeout = \"300ms\"").await?;
        subject.fail_bad(Fault::Hang);
        let results = subject.send(&[("a", "bad")]).await;
        ensure!(matches!(results[0], SendResult::Silent { .. }), "{results:?}");

        // Nothing listens on port 1.
        subject.sink =
            toml::from_str::<SinkSpec>(&service.sink(1))?.build("aws").map_err(anyhow::Error::msg)?;
        assert_eq!(kind(&subject.send(&[("a", "1")]).await[0]), Some(ErrorKind::Sink));
        subject.destination = service.destination("order.events");
        assert_eq!(kind(&subject.send(&[("a", "1")]).await[0]), Some(Message));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checks_need_valid_credentials_but_no_permission() -> Result<()> {
    for service in SERVICES {
        let Subject { gateway, sink, destination } = Subject::start(service, "").await?;
        let deadline = Instant::now() + Duration::from_secs(60);
        gateway.inject(|_| Some(Fault::Request(403, "AccessDenied", "no")));
        assert_eq!(sink.reach(deadline).await, Ok(()));
        let found = sink.look_up(&destination, deadline).await;
        ensure!(
            found
                .as_ref()
                .is_ok_and(|found| found.as_ref().is_some_and(|text| text.starts_with("not checked"))),
            "{found:?}"
        );
        gateway.inject(|_| Some(Fault::Request(403, "InvalidClientTokenId", "no")));
        assert_eq!(
            sink.into_internal().reach(deadline).await.map_err(|error| error.about),
            Err(Authentication)
        );
    }
    Ok(())
}
