//! Health and topic checks. They pass for an account that may only publish.

use futures_util::future::join_all;
use serde::Deserialize;

use super::config::Options;
use super::connection::Connection;
use super::errors::Failure;
use super::names::{Topic, path};
use crate::custom::{CheckSummary, ErrorKind, SendError};

/// Each subscription takes one request to inspect.
const MAX_SUBSCRIPTIONS: usize = 100;

#[derive(Deserialize)]
struct AnyObject {}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TopicSettings {
    message_storage_policy: Option<StoragePolicy>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StoragePolicy {
    allowed_persistence_regions: Vec<String>,
    enforce_in_transit: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SubscriptionPage {
    subscriptions: Vec<String>,
    next_page_token: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Subscription {
    enable_message_ordering: bool,
}

/// Checks that Pub/Sub is reachable and accepts the credentials.
pub(super) async fn health(connection: &Connection, project: &str) -> Result<CheckSummary, SendError> {
    let project = format!("projects/{project}");
    match connection.get::<AnyObject>(&format!("{}/topics?pageSize=1", path(&project))).await {
        // The request has no message that could have caused the failure.
        Err(Failure::Other(error)) if matches!(error.about, ErrorKind::Server | ErrorKind::Throttled) => {
            Err(SendError::new(ErrorKind::Sink, error.error))
        }
        Err(failure) if !failure.may_affect_only_reads() => Err(failure.into_error(project)),
        _ => Ok(CheckSummary::new(format!("{} responds", connection.origin))),
    }
}

pub(super) async fn look_up(
    connection: &Connection,
    topic: &Topic<'_>,
    options: &Options,
) -> Result<CheckSummary, SendError> {
    match connection.get(&topic.path()).await {
        Ok(TopicSettings { message_storage_policy }) => {
            let mut warnings = subscription_warnings(connection, topic, options.ordering_keys).await;
            warnings.extend(message_storage_policy.and_then(|policy| region_warning(&policy, options)));
            Ok(warnings.iter().fold(CheckSummary::new(format!("{topic} exists")), CheckSummary::with_warning))
        }
        Err(failure) if failure.may_affect_only_reads() => {
            Ok(CheckSummary::new(format!("{topic} was not checked"))
                .with_warning(format!("the topic and its subscriptions cannot be read: {}", failure.cause())))
        }
        Err(failure) => Err(failure.into_error(topic)),
    }
}

/// This does not fail the check, because `endpoint` may lead to another region than `region`.
fn region_warning(policy: &StoragePolicy, options: &Options) -> Option<String> {
    let (region, allowed) = (options.region.as_ref()?, &policy.allowed_persistence_regions);
    // Pub/Sub forwards other messages to an allowed region.
    let is_enforced = options.ordering_keys || policy.enforce_in_transit;
    (is_enforced && !allowed.is_empty() && !allowed.contains(region)).then(|| {
        format!(
            "the topic's `messageStoragePolicy` excludes {region}, so Pub/Sub rejects the events that are \
             published there: set `region` to an allowed one ({})",
            allowed.join(", ")
        )
    })
}

async fn subscription_warnings(connection: &Connection, topic: &Topic<'_>, needs_order: bool) -> Vec<String> {
    let list = format!("{}/subscriptions?pageSize={MAX_SUBSCRIPTIONS}", topic.path());
    let page: SubscriptionPage = match connection.get(&list).await {
        Ok(page) => page,
        Err(failure) => return vec![format!("the subscriptions cannot be read: {}", failure.cause())],
    };
    let is_complete = page.next_page_token.is_empty();
    if page.subscriptions.is_empty() && is_complete {
        let warning = "the topic has no subscription, so no consumer receives its messages: create one before you \
                       start the relay";
        return vec![warning.to_owned()];
    }
    if !needs_order {
        return Vec::new();
    }
    let warnings = join_all(page.subscriptions.iter().map(|name| order_warning(connection, name))).await;
    let rest =
        (!is_complete).then(|| format!("only the first {} subscriptions were checked", warnings.len()));
    warnings.into_iter().flatten().chain(rest).collect()
}

async fn order_warning(connection: &Connection, subscription: &str) -> Option<String> {
    match connection.get(&path(subscription)).await {
        Ok(Subscription { enable_message_ordering: true }) => None,
        Ok(_) => Some(format!(
            "{subscription} lacks `enableMessageOrdering`, so it may deliver a key's events out of order: create \
             it again with message ordering"
        )),
        Err(failure) => Some(format!("{subscription} cannot be read: {}", failure.cause())),
    }
}
