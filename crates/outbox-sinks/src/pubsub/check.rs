//! Health and topic checks. They pass for an account that may only publish.

use futures_util::future::join_all;
use serde::Deserialize;

use super::connection::Connection;
use super::errors::Failure;
use super::names::{Topic, path};
use crate::custom::{CheckSummary, ErrorKind, SendError};

/// Each subscription takes one request to inspect.
const MAX_SUBSCRIPTIONS: usize = 100;

#[derive(Deserialize)]
struct AnyObject {}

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
        // The request has no message that could have caused the lost connection.
        Err(Failure::Other(lost)) if lost.about == ErrorKind::Server => {
            Err(SendError::new(ErrorKind::Sink, lost.error))
        }
        Err(failure) if !failure.may_affect_only_reads() => Err(failure.into_error(project)),
        _ => Ok(CheckSummary::new(format!("{} responds", connection.origin))),
    }
}

pub(super) async fn look_up(
    connection: &Connection,
    topic: &Topic<'_>,
    needs_order: bool,
) -> Result<CheckSummary, SendError> {
    match connection.get::<AnyObject>(&topic.path()).await {
        Ok(_) => {
            let warnings = subscription_warnings(connection, topic, needs_order).await;
            Ok(warnings.iter().fold(CheckSummary::new(format!("{topic} exists")), CheckSummary::with_warning))
        }
        Err(failure) if failure.may_affect_only_reads() => {
            Ok(CheckSummary::new(format!("{topic} was not checked"))
                .with_warning(format!("the topic and its subscriptions cannot be read: {}", failure.cause())))
        }
        Err(failure) => Err(failure.into_error(topic)),
    }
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
