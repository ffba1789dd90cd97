//! Kafka metadata requests: topic lookup and creation, connectivity checks, and configuration warnings.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use rdkafka::admin::{
    AdminClient, AdminOptions, ConfigResource, NewTopic, OwnedResourceSpecifier, ResourceSpecifier,
    TopicReplication,
};
use rdkafka::client::ClientContext;
use rdkafka::config::{FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::error::KafkaError;
use rdkafka::metadata::{Metadata, MetadataBroker, MetadataTopic};
use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::NewTopicSettings;
use super::connection::{Event, Pool, PooledProducer};
use super::errors::{error_kind, topic_name_error};
use super::send_order::max_followed_bytes;
use super::token::Subscription;
use crate::interface::{ErrorKind, SendError};
use crate::shared::check_summary::{counted, with_warnings};
use crate::shared::error::Unreachable;

/// How long a broker may take to create a topic.
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between metadata requests while waiting for a newly created topic to appear.
const NEW_TOPIC_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Interval between metadata requests when a previously known topic is reported as missing.
const KNOWN_TOPIC_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Limits on the number of topics to check for risky settings, and on the number of names in each warning.
const MAX_CHECKED_TOPICS: usize = 100;
const MAX_LISTED_TOPICS: usize = 3;

/// Returns the topic's partition count, creating the topic if it is missing and `creation` is set.
///
/// If a broker reports the topic as missing, the lookup is repeated until `retry_until`. A returned error
/// applies to every message for this topic.
pub(super) async fn look_up_topic(
    producer: &mut PooledProducer<'_>,
    pool: &Pool,
    creation: Option<NewTopicSettings>,
    topic: &str,
    retry_until: Instant,
    end: Instant,
) -> Result<usize, SendError> {
    if let Some(error) = topic_name_error(topic) {
        return Err(SendError::new(ErrorKind::Message, error));
    }
    let mut created = false;
    loop {
        let metadata = fetch_metadata(producer, Some(topic), end).await?;
        let found = metadata.topics().iter().find(|found| found.name() == topic);
        let partitions = found.map_or(0, |found| found.partitions().len());
        let error = match found {
            Some(found) => found.error().map(Code::from),
            None => Some(Code::UnknownTopicOrPartition),
        };
        if error == Some(Code::TopicAuthorizationFailed) {
            producer.renew_login();
        }
        match (error, creation) {
            (None, _) => return Ok(partitions),
            (Some(Code::UnknownTopicOrPartition | Code::UnknownTopic), _) if Instant::now() < retry_until => {
                sleep(KNOWN_TOPIC_POLL_INTERVAL).await;
            }
            (Some(Code::UnknownTopicOrPartition | Code::UnknownTopic), Some(creation)) => {
                if !created {
                    create(pool, creation, topic, end).await.inspect_err(|_| producer.renew_login())?;
                    created = true;
                }
                sleep(NEW_TOPIC_POLL_INTERVAL).await;
            }
            // The topic exists. Sending will reveal whether it is writable.
            (Some(Code::LeaderNotAvailable | Code::ReplicaNotAvailable), _) => return Ok(partitions),
            (Some(code), _) => return Err(topic_error(topic, code)),
        }
    }
}

fn topic_error(topic: &str, code: Code) -> SendError {
    let error = match code {
        Code::UnknownTopicOrPartition | Code::UnknownTopic => {
            format!("topic {topic} does not exist; create it, or set `create = true`")
        }
        Code::TopicAuthorizationFailed => {
            format!("no permission to access topic {topic}; grant DESCRIBE and WRITE ({code})")
        }
        code => format!("topic {topic}: {code}"),
    };
    SendError::new(error_kind(code), error)
}

/// Fetches metadata for `topic`, or for all topics if `topic` is `None`.
async fn fetch_metadata(
    producer: &mut PooledProducer<'_>,
    topic: Option<&str>,
    end: Instant,
) -> Result<Metadata, Unreachable> {
    let left = end.saturating_duration_since(Instant::now());
    if left.is_zero() {
        return Err("no broker responded before the deadline".into());
    }
    let response = producer.metadata(topic, left);
    let mut rejection = None;
    let denied = async {
        loop {
            match producer.event().await {
                // The next login may succeed, because a rejected token is replaced. A broker also rejects a
                // valid token once, if its principal differs from the connection's.
                Event::AuthFailed(error)
                    if error.kind == ErrorKind::Authentication && producer.tokens().is_some() =>
                {
                    rejection = Some(error);
                }
                Event::AuthFailed(error) => return error,
                Event::Fatal(error) => return error.into(),
                Event::Report(_) => {}
            }
        }
    };
    let response = tokio::select! {
        response = timeout_at(end, response) => response,
        error = denied => return Err(error),
    };
    let error = match response {
        Ok(Ok(Ok(metadata))) => return Ok(metadata),
        Ok(Ok(Err(KafkaError::MetadataFetch(code)))) => code.to_string(),
        Ok(Ok(Err(error))) => error.to_string(),
        Ok(Err(_)) => return Err("cannot fetch Kafka metadata: failed to spawn a thread".into()),
        Err(_) => "no response before the deadline".to_owned(),
    };
    // librdkafka suppresses repeated rejections, so the latest token may have failed too.
    producer.renew_login();
    Err(rejection.unwrap_or_else(|| no_broker_error(producer, &error).into()))
}

fn no_broker_error(producer: &PooledProducer<'_>, error: &str) -> String {
    let earlier = || producer.earlier_error().map(|earlier| format!("{earlier} (reported earlier)"));
    match producer.last_error().or_else(earlier) {
        Some(last_error) => {
            let hint = advertised_address_hint(&last_error).unwrap_or_default();
            format!("no broker can be reached ({error}): {last_error}{hint}")
        }
        None => format!("no broker can be reached ({error})"),
    }
}

/// Returns advice if a librdkafka error concerns an advertised address. Such an error starts with `host:port/ID`.
///
/// librdkafka closes its bootstrap connection once it has learned the advertised addresses. That can happen before
/// it sends a check's metadata request, which then times out.
fn advertised_address_hint(error: &str) -> Option<String> {
    let (name, _) = error.split_once(": ")?;
    let (address, id) = name.rsplit("://").next()?.split_once('/')?;
    let id: u32 = id.parse().ok()?;
    Some(format!("; if broker {id} at {address} is running, check `advertised.listeners` on the brokers"))
}

/// A client context that discards librdkafka's logs and errors. Each request returns its own error.
struct QuietContext;

impl ClientContext for QuietContext {
    fn log(&self, _level: RDKafkaLogLevel, _facility: &str, _message: &str) {}

    fn error(&self, _error: KafkaError, _reason: &str) {}
}

/// An admin client that is dropped on a separate thread, because dropping it blocks until its background
/// thread exits.
struct Admin(Option<(Arc<AdminClient<QuietContext>>, Option<Subscription>)>);

impl Admin {
    fn new(pool: &Pool) -> Result<Self, Unreachable> {
        let client = AdminClient::from_config_and_context(&pool.config(), QuietContext)
            .map_err(|error| error.to_string())?;
        let client = Arc::new(client);
        let subscriber = Arc::clone(&client);
        let subscription =
            pool.tokens().map(|tokens| tokens.subscribe(move |token| token.apply(subscriber.inner())));
        Ok(Self(Some((client, subscription))))
    }

    fn client(&self) -> &AdminClient<QuietContext> {
        &self.0.as_ref().expect("the client should be present until `Admin` is dropped").0
    }
}

impl Drop for Admin {
    fn drop(&mut self) {
        let client = self.0.take();
        let _ = thread::Builder::new().name("kafka-end".to_owned()).spawn(move || drop(client));
    }
}

async fn create(pool: &Pool, creation: NewTopicSettings, topic: &str, end: Instant) -> Result<(), SendError> {
    let sink_is_down =
        |error: Unreachable| SendError::new(ErrorKind::Sink, format!("cannot create topic {topic}: {error}"));
    let admin = Admin::new(pool).map_err(sink_is_down)?;
    let left = end.saturating_duration_since(Instant::now());
    let options =
        AdminOptions::new().request_timeout(Some(left)).operation_timeout(Some(left.min(CREATE_TIMEOUT)));
    let replication = TopicReplication::Fixed(creation.replication_factor);
    let new = NewTopic::new(topic, creation.partitions, replication);
    let created = timeout_at(end, admin.client().create_topics([&new], &options)).await;
    let results = match created {
        Err(_) => return Err(sink_is_down("no response before the deadline".into())),
        Ok(Err(error)) => return Err(sink_is_down(error.to_string().into())),
        Ok(Ok(results)) => results,
    };
    for result in results {
        match result {
            Ok(_) | Err((_, Code::TopicAlreadyExists)) => {}
            Err((_, code)) => {
                let kind = match error_kind(code) {
                    // A missing permission to create topics normally maps to a sink-wide error. Treat it as a
                    // topic error here, so that events for existing topics are still delivered.
                    ErrorKind::Sink if code != Code::ClusterAuthorizationFailed => ErrorKind::Sink,
                    ErrorKind::Authentication => ErrorKind::Authentication,
                    _ => ErrorKind::Place,
                };
                let error =
                    format!("topic {topic} does not exist and cannot be created: {code}; create it manually");
                return Err(SendError::new(kind, error));
            }
        }
    }
    Ok(())
}

/// Checks that the cluster is reachable and returns a one-line summary with any configuration warnings.
pub(super) async fn check(
    pool: &Pool,
    creation: Option<NewTopicSettings>,
    warnings: &Mutex<Option<String>>,
    deadline: Instant,
) -> Result<String, Unreachable> {
    let mut producer = pool.checkout_for_check(deadline).await?;
    let metadata = fetch_metadata(&mut producer, None, deadline).await?;
    let cluster = Cluster::new(&metadata);
    let line =
        format!("{}, {}", counted(cluster.brokers.len(), "broker"), counted(cluster.topics.len(), "topic"));
    let known = warnings.lock().clone();
    let found = match known {
        Some(found) => found,
        None => {
            let tried = join_all(cluster.brokers.iter().map(|broker| broker.connect(deadline))).await;
            let unreachable: Vec<String> = tried.into_iter().filter_map(Result::err).collect();
            if !unreachable.is_empty() {
                let error = advertised_address_error(&unreachable);
                // Fail only if no broker is reachable, because a single broker may still be starting.
                return if unreachable.len() == cluster.brokers.len() {
                    Err(error.into())
                } else {
                    Ok(format!("{line}; {error}"))
                };
            }
            let found = config_warnings(pool, &cluster, creation, deadline).await;
            warnings.lock().insert(found).clone()
        }
    };
    Ok(line + &found)
}

/// Checks that at least one broker is reachable at its advertised address.
///
/// Reaching a bootstrap broker is not enough, because records are sent to the advertised addresses.
pub(super) async fn reach(pool: &Pool, deadline: Instant) -> Result<(), Unreachable> {
    let mut producer = pool.checkout_for_check(deadline).await?;
    let brokers = Cluster::new(&fetch_metadata(&mut producer, None, deadline).await?).brokers;
    let mut tries: FuturesUnordered<_> = brokers.iter().map(|broker| broker.connect(deadline)).collect();
    let mut unreachable = Vec::new();
    while let Some(tried) = tries.next().await {
        match tried {
            Ok(()) => return Ok(()),
            Err(error) => unreachable.push(error),
        }
    }
    if unreachable.is_empty() { Ok(()) } else { Err(advertised_address_error(&unreachable).into()) }
}

/// Builds the error message for brokers whose advertised addresses are unreachable.
fn advertised_address_error(unreachable: &[String]) -> String {
    format!(
        "cannot reach the advertised broker addresses: {}; check `advertised.listeners` on the brokers and \
         the network route to them",
        unreachable.join(", ")
    )
}

/// Returns the warnings for a topic that receives all events of a queue.
pub(super) async fn topic_warnings(pool: &Pool, topic: &str, deadline: Instant) -> Vec<String> {
    let described = describe(pool, &[ResourceSpecifier::Topic(topic)], deadline).await.unwrap_or_default();
    let mut found = durability_warnings(&described);
    let policy = described.first().and_then(|topic| value_of(topic, "cleanup.policy"));
    if policy.is_some_and(|policy| policy.contains("compact")) {
        found.push(format!(
            "topic {topic}: it is compacted, so events with the same aggregate ID overwrite each other even \
             if their aggregate types differ: use a separate topic for each type"
        ));
    }
    found
}

/// The parts of the cluster metadata that the checks use.
struct Cluster {
    brokers: Vec<Broker>,
    /// Each topic's name and the lowest replica count among its partitions. Excludes internal topics.
    topics: Vec<(String, usize)>,
}

/// A broker and its advertised address.
struct Broker {
    id: i32,
    host: String,
    port: u16,
}

impl Broker {
    fn new(broker: &MetadataBroker) -> Self {
        let port = u16::try_from(broker.port()).unwrap_or_default();
        Self { id: broker.id(), host: broker.host().to_owned(), port }
    }

    /// Tests a TCP connection to the broker. Uses at most half of the remaining time, to leave time for the
    /// other checks.
    async fn connect(&self, deadline: Instant) -> Result<(), String> {
        let Self { id, host, port } = self;
        let left = deadline.saturating_duration_since(Instant::now());
        let error = match timeout(left / 2, TcpStream::connect((host.as_str(), *port))).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timed out".to_owned(),
        };
        Err(format!("broker {id} at {host}:{port} ({error})"))
    }
}

impl Cluster {
    fn new(metadata: &Metadata) -> Self {
        let replicas = |topic: &MetadataTopic| {
            topic.partitions().iter().map(|partition| partition.replicas().len()).min().unwrap_or_default()
        };
        let own = metadata.topics().iter().filter(|topic| !topic.name().starts_with("__"));
        let mut topics: Vec<_> = own.map(|topic| (topic.name().to_owned(), replicas(topic))).collect();
        topics.sort();
        Self { brokers: metadata.brokers().iter().map(Broker::new).collect(), topics }
    }
}

/// Describes settings that can lose or reorder acknowledged messages. The result is a suffix for the
/// summary, and is empty if there are none.
async fn config_warnings(
    pool: &Pool,
    cluster: &Cluster,
    creation: Option<NewTopicSettings>,
    deadline: Instant,
) -> String {
    let mut found = Vec::new();
    let single: Vec<&str> =
        cluster.topics.iter().filter(|(_, replicas)| *replicas == 1).map(|(name, _)| name.as_str()).collect();
    if !single.is_empty() {
        found.push(format!("topics with replication factor 1: {}", abbreviate_list(&single)));
    }
    let checked = cluster.topics.iter().take(MAX_CHECKED_TOPICS);
    let mut resources: Vec<_> = checked.map(|(name, _)| ResourceSpecifier::Topic(name)).collect();
    resources.extend(cluster.brokers.first().map(|broker| ResourceSpecifier::Broker(broker.id)));
    let described = match describe(pool, &resources, deadline).await {
        Ok(described) => described,
        Err(error) => {
            found.push(format!("topic settings cannot be read ({error})"));
            Vec::new()
        }
    };
    found.extend(durability_warnings(&described));
    let broker_has =
        |setting, value| described.iter().any(|resource| value_of(resource, setting) == Some(value));
    if broker_has("auto.create.topics.enable", "true") {
        found.push("auto.create.topics.enable is true, so a misspelt destination can become a topic".into());
    }
    let new_replicas = creation.map(|new| new.replication_factor);
    if new_replicas == Some(1) || new_replicas == Some(-1) && broker_has("default.replication.factor", "1") {
        found.push("the sink creates topics with one replica (set `replication_factor = 3`)".into());
    }
    if cluster.topics.len() > MAX_CHECKED_TOPICS {
        found.push(format!("only the first {MAX_CHECKED_TOPICS} topics and fixed destinations are checked"));
    }
    let order = pool
        .config()
        .get("batch.size")
        .and_then(|bytes| bytes.parse().ok())
        .and_then(|batch| ordering_warning(&described, batch));
    with_warnings(order.map(|order| format!("; {order}")).unwrap_or_default(), found)
}

async fn describe(
    pool: &Pool,
    resources: &[ResourceSpecifier<'_>],
    deadline: Instant,
) -> Result<Vec<ConfigResource>, Unreachable> {
    let admin = Admin::new(pool)?;
    let left = deadline.saturating_duration_since(Instant::now()) / 2;
    let options = AdminOptions::new().request_timeout(Some(left));
    let described = timeout_at(deadline, admin.client().describe_configs(resources, &options)).await;
    let results = described.map_err(|_| "timed out".to_owned())?.map_err(|error| error.to_string())?;
    Ok(results.into_iter().collect::<Result<_, Code>>().map_err(|code| code.to_string())?)
}

fn value_of<'r>(resource: &'r ConfigResource, setting: &str) -> Option<&'r str> {
    resource.get(setting)?.value.as_deref()
}

fn durability_warnings(described: &[ConfigResource]) -> Vec<String> {
    let mut found = Vec::new();
    // The client returns a resource without settings if the broker has denied access to it.
    if described.iter().any(|resource| resource.entries.is_empty()) {
        found.push(
            "some settings cannot be read (grant DESCRIBE_CONFIGS on the topics and the cluster)".into(),
        );
    }
    for (setting, risky) in [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")] {
        let mut topics = Vec::new();
        for resource in described {
            if value_of(resource, setting) != Some(risky) {
                continue;
            }
            match &resource.specifier {
                OwnedResourceSpecifier::Topic(topic) => topics.push(topic.as_str()),
                _ => found.push(format!("the broker default for {setting} is {risky}")),
            }
        }
        if !topics.is_empty() {
            found.push(format!("topics where {setting} is {risky}: {}", abbreviate_list(&topics)));
        }
    }
    found
}

/// Warns about topics that can reject a producer batch after a later event of one of its keys has been sent.
fn ordering_warning(described: &[ConfigResource], batch_size: usize) -> Option<String> {
    let safe_limit = max_followed_bytes(batch_size);
    let limit = |resource: &ConfigResource| -> Option<usize> {
        value_of(resource, "max.message.bytes")?.parse().ok()
    };
    let small: Vec<&str> = described
        .iter()
        .filter_map(|resource| match &resource.specifier {
            OwnedResourceSpecifier::Topic(topic) if limit(resource)? < safe_limit => Some(topic.as_str()),
            _ => None,
        })
        .collect();
    (!small.is_empty()).then(|| {
        format!(
            "events may be reordered in topics where max.message.bytes is below {safe_limit} (raise it, or \
             lower `batch_size` to it): {}",
            abbreviate_list(&small)
        )
    })
}

/// Joins the first few names and appends a count of the rest.
fn abbreviate_list(names: &[&str]) -> String {
    let shown = names[..names.len().min(MAX_LISTED_TOPICS)].join(", ");
    match names.len().saturating_sub(MAX_LISTED_TOPICS) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_error_from_an_advertised_address_gets_the_hint() {
        for error in ["db:9092/7: Connect failed: refused", "sasl_ssl://db:9092/7: Connect failed"] {
            assert!(advertised_address_hint(error).unwrap().contains("broker 7 at db:9092 "), "{error}");
        }
        for error in ["db:9092/bootstrap: Connect failed", "1/1 brokers are down", "all down: 1/1"] {
            assert_eq!(advertised_address_hint(error), None, "{error}");
        }
    }
}
