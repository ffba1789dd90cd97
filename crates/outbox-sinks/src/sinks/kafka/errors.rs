//! Categorises Kafka error codes and validates topic names.

use rdkafka::types::RDKafkaErrorCode as Code;

use crate::interface::ErrorKind;

/// Maps a Kafka error code to an [`ErrorKind`].
pub(super) fn error_kind(code: Code) -> ErrorKind {
    match code {
        Code::MessageSizeTooLarge | Code::MessageBatchTooLarge | Code::InvalidMessageSize => {
            ErrorKind::Message
        }
        Code::InvalidRecord => ErrorKind::Content,
        // Malformed names are never sent, so an invalid topic is one that the broker reserves or cannot create.
        Code::InvalidTopic
        | Code::UnknownTopic
        | Code::UnknownTopicOrPartition
        | Code::UnknownTopicId
        | Code::UnknownPartition
        | Code::TopicAuthorizationFailed
        | Code::InvalidTimestamp
        | Code::PolicyViolation
        | Code::UnsupportedForMessageFormat
        | Code::UnsupportedCompressionType => ErrorKind::Place,
        Code::Authentication | Code::SaslAuthenticationFailed => ErrorKind::Authentication,
        Code::UnsupportedSASLMechanism
        | Code::IllegalSASLState
        | Code::ClusterAuthorizationFailed
        | Code::TransactionalIdAuthorizationFailed
        | Code::SecurityDisabled
        | Code::SSL
        | Code::Resolve
        | Code::BrokerTransportFailure
        | Code::AllBrokersDown
        | Code::CriticalSystemResource
        | Code::QueueFull
        | Code::OperationTimedOut
        | Code::TimedOutQueue
        | Code::RequestTimedOut
        | Code::NetworkException
        | Code::BrokerNotAvailable
        | Code::LeaderNotAvailable
        | Code::NotLeaderForPartition
        | Code::NotEnoughReplicas
        | Code::NotEnoughReplicasAfterAppend
        | Code::KafkaStorageError
        | Code::ThrottlingQuotaExceeded
        | Code::Fatal
        | Code::Fenced
        | Code::ProducerFenced
        | Code::InvalidProducerEpoch
        | Code::OutOfOrderSequenceNumber
        | Code::UnknownProducerId
        | Code::UnsupportedVersion
        | Code::UnsupportedFeature => ErrorKind::Sink,
        _ => ErrorKind::Unclear,
    }
}

/// Returns whether brokers report this error for a whole producer batch, even if only one message in the
/// batch is invalid.
pub(super) fn is_batch_error(code: Code) -> bool {
    matches!(
        code,
        Code::MessageSizeTooLarge
            | Code::MessageBatchTooLarge
            | Code::InvalidRecord
            | Code::InvalidDifferentRecord
            | Code::InvalidTimestamp
    )
}

/// Returns whether the code means that the message was purged or expired without a broker response.
pub(super) fn is_unacknowledged(code: Code) -> bool {
    matches!(code, Code::PurgeQueue | Code::PurgeInflight | Code::MessageTimedOut)
}

/// Returns whether the code is a SASL authentication or TLS failure.
pub(super) fn is_auth_error(code: Code) -> bool {
    matches!(
        code,
        Code::Authentication | Code::SaslAuthenticationFailed | Code::UnsupportedSASLMechanism | Code::SSL
    )
}

/// Returns whether a client error occurred before the connection was ready, so that no message can have caused it.
///
/// librdkafka uses one error code for failed and lost connections, but appends the connection's state to the text.
pub(super) fn is_connect_error(reason: &str) -> bool {
    reason.rsplit_once("ms in state ").is_some_and(|(_, state)| !state.starts_with("UP"))
}

/// Returns an error message if `topic` is not a valid Kafka topic name.
pub(super) fn topic_name_error(topic: &str) -> Option<String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let good =
        (1..=249).contains(&topic.len()) && topic != "." && topic != ".." && topic.bytes().all(is_allowed);
    (!good).then(|| {
        let shown: String = topic.chars().take(100).map(|c| if c.is_control() { '?' } else { c }).collect();
        format!(
            "invalid topic name `{shown}`: use 1 to 249 letters, digits, dots, underscores or hyphens in \
             the destination"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_map_to_error_kinds() {
        for (code, expected) in [
            (Code::MessageSizeTooLarge, ErrorKind::Message),
            (Code::InvalidRecord, ErrorKind::Content),
            (Code::UnsupportedCompressionType, ErrorKind::Place),
            (Code::TopicAuthorizationFailed, ErrorKind::Place),
            (Code::UnknownTopicOrPartition, ErrorKind::Place),
            (Code::UnknownTopic, ErrorKind::Place),
            (Code::InvalidTopic, ErrorKind::Place),
            (Code::ClusterAuthorizationFailed, ErrorKind::Sink),
            (Code::SaslAuthenticationFailed, ErrorKind::Authentication),
            (Code::SSL, ErrorKind::Sink),
            (Code::AllBrokersDown, ErrorKind::Sink),
            (Code::Fatal, ErrorKind::Sink),
            (Code::InvalidTimestamp, ErrorKind::Place),
            (Code::InvalidMessage, ErrorKind::Unclear),
            (Code::Unknown, ErrorKind::Unclear),
        ] {
            assert_eq!(error_kind(code), expected, "{code:?}");
        }
    }

    #[test]
    fn a_lost_connection_is_not_a_connect_error() {
        assert!(is_connect_error(
            "b:9092/1: Connection setup timed out (after 10001ms in state SSL_HANDSHAKE)"
        ));
        assert!(!is_connect_error("b:9092/1: Send failed: Broken pipe (after 12ms in state UP)"));
        assert!(!is_connect_error("1/1 brokers are down"));
    }

    #[test]
    fn invalid_topic_names_are_rejected() {
        assert_eq!(topic_name_error("orders.events_v2-eu"), None);
        for name in ["", ".", "..", "a b", "ä", "a/b", "a\0b", &"x".repeat(250)] {
            let error = topic_name_error(name).unwrap();
            assert!(error.contains("249") && !error.contains('\0'), "{error}");
        }
    }
}
