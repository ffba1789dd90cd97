//! The API calls of the SNS sink.

use std::sync::Arc;

use async_trait::async_trait;
use aws_config::SdkConfig;
use aws_sdk_sns::Client;
use aws_sdk_sns::config::Builder;
use aws_sdk_sns::error::BuildError;
use aws_sdk_sns::types::{MessageAttributeValue, PublishBatchRequestEntry, Subscription};
use serde::Deserialize;

use super::Aws;
use super::config::Options;
use super::errors::Failure;
use super::message::{ATTRIBUTE_TYPE, Entry, is_destination_name};
use super::region::is_region_code;
use super::service::{EntryResult, Service};
use crate::interface::Sink;
use crate::shared::error::Unsendable;

const MAX_NAME_BYTES: usize = 256;

/// The options of the SNS sink.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct SnsOptions(Options);

impl SnsOptions {
    pub(crate) fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        if self.0.account_id.is_some() {
            return Err(format!(
                "sinks.{name}: `account_id` applies only to SQS; a topic's ARN contains its account"
            ));
        }
        Aws::<Sns>::build(name, &self.0)
    }
}

struct Sns(Client);

#[async_trait]
impl Service for Sns {
    const KIND: &'static str = "sns";
    const DESTINATION: &'static str = "topic";
    const DEFAULT_MAX_MESSAGE_BYTES: u32 = 256 * 1024;

    fn new(sdk: &SdkConfig, options: &Options) -> Self {
        let mut config = Builder::from(sdk);
        if let Some(endpoint) = &options.endpoint {
            config = config.endpoint_url(endpoint);
        }
        Self(Client::from_conf(config.build()))
    }

    fn validate(destination: &str) -> Result<(), Unsendable> {
        match destination.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "sns", _, _, name] if is_destination_name(name, MAX_NAME_BYTES) => Ok(()),
            _ => Err(format!(
                "destination {destination:?} is not an SNS topic ARN; use the form arn:aws:sns:REGION:ACCOUNT:NAME, \
                 where NAME has letters, digits, `-` and `_`, and may end in .fifo"
            )
            .into()),
        }
    }

    fn region_of(destination: &str) -> Option<&str> {
        destination.split(':').nth(3).filter(|region| is_region_code(region))
    }

    fn region(&self) -> Option<&str> {
        self.0.config().region().map(AsRef::as_ref)
    }

    async fn send(&self, destination: &str, entries: &[Entry]) -> Result<Vec<EntryResult>, Failure> {
        let entries = entries.iter().enumerate().map(request_entry).collect::<Result<_, _>>()?;
        let request = self.0.publish_batch().topic_arn(destination);
        let response = request.set_publish_batch_request_entries(Some(entries)).send().await?;
        let failed = response.failed.into_iter().flatten().map(|entry| {
            (entry.id, Err(Failure::api(&entry.code, entry.message.as_deref(), !entry.sender_fault)))
        });
        let successful = response.successful.into_iter().flatten();
        Ok(failed.chain(successful.filter_map(|entry| Some((entry.id?, Ok(entry.message_id?))))).collect())
    }

    async fn ping(&self) -> Result<(), Failure> {
        self.0.list_topics().send().await?;
        Ok(())
    }

    async fn look_up(&self, destination: &str) -> Result<String, Failure> {
        if let Err(failure) = self.0.get_topic_attributes().topic_arn(destination).send().await {
            return Failure::from(failure).unless_denied("sns:GetTopicAttributes");
        }
        Ok(format!("topic {destination} exists"))
    }

    /// Reads only the first page of subscriptions, because each one takes a request.
    async fn durability_warnings(&self, destination: &str) -> Result<Vec<String>, Failure> {
        let list = self.0.list_subscriptions_by_topic().topic_arn(destination).send().await?;
        // An unconfirmed subscription has a placeholder instead of an ARN.
        let arns = list.subscriptions().iter().filter_map(Subscription::subscription_arn);
        let confirmed: Vec<&str> = arns.filter(|arn| arn.starts_with("arn:")).collect();
        let mut warnings = Vec::new();
        if list.next_token.is_some() {
            warnings.push(format!("only {} of the subscriptions were checked", confirmed.len()));
        } else if confirmed.is_empty() {
            warnings
                .push("the topic has no confirmed subscription, so no consumer receives its events".into());
        }
        for arn in confirmed {
            let found = self.0.get_subscription_attributes().subscription_arn(arn).send().await?;
            if found.attributes().and_then(|found| found.get("RedrivePolicy")).is_none_or(String::is_empty) {
                warnings.push(format!(
                    "subscription {arn} has no dead-letter queue, so SNS drops the events that it cannot \
                     deliver (set its `RedrivePolicy`)"
                ));
            }
        }
        Ok(warnings)
    }
}

fn request_entry((position, entry): (usize, &Entry)) -> Result<PublishBatchRequestEntry, BuildError> {
    let mut builder = PublishBatchRequestEntry::builder()
        .id(position.to_string())
        .message(&entry.body)
        .set_message_group_id(entry.group_id.clone())
        .set_message_deduplication_id(entry.deduplication_id.clone());
    for (name, value) in &entry.attributes {
        let value = MessageAttributeValue::builder().data_type(ATTRIBUTE_TYPE).string_value(value);
        builder = builder.message_attributes(name, value.build()?);
    }
    builder.build()
}
