//! The API calls of the SQS sink.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use aws_config::SdkConfig;
use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::Builder;
use aws_sdk_sqs::error::BuildError;
use aws_sdk_sqs::types::{MessageAttributeValue, QueueAttributeName, SendMessageBatchRequestEntry};
use parking_lot::Mutex;
use serde::Deserialize;

use super::Aws;
use super::config::{MAX_MESSAGE_BYTES, Options};
use super::errors::Failure;
use super::message::{ATTRIBUTE_TYPE, Entry, is_destination_name};
use super::region::is_region_code;
use super::service::{EntryResult, Service};
use crate::interface::Sink;
use crate::shared::error::Unsendable;

const MAX_NAME_BYTES: usize = 80;

/// Four days, which is the default of SQS.
const MIN_SAFE_RETENTION_SECONDS: u32 = 345_600;

/// The IPv4 and dual-stack domains of each AWS partition, as listed in the SDK.
const AWS_DOMAINS: [&str; 14] = [
    ".amazonaws.com",
    ".api.aws",
    ".amazonaws.com.cn",
    ".api.amazonwebservices.com.cn",
    ".amazonaws.eu",
    ".api.amazonwebservices.eu",
    ".c2s.ic.gov",
    ".api.aws.ic.gov",
    ".sc2s.sgov.gov",
    ".api.aws.scloud",
    ".cloud.adc-e.uk",
    ".api.cloud-aws.adc-e.uk",
    ".csp.hci.ic.gov",
    ".api.aws.hci.ic.gov",
];

/// The options of the SQS sink.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct SqsOptions(Options);

impl SqsOptions {
    pub(crate) fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        Aws::<Sqs>::build(name, &self.0)
    }
}

struct Sqs {
    client: Client,
    account_id: Option<String>,
    /// The URL of each queue that has been found by name.
    urls: Mutex<HashMap<String, String>>,
}

impl Sqs {
    async fn url(&self, destination: &str) -> Result<String, Failure> {
        if is_url(destination) {
            return Ok(destination.to_owned());
        }
        if let Some(url) = self.urls.lock().get(destination) {
            return Ok(url.clone());
        }
        let request = self.client.get_queue_url().queue_name(destination);
        let response = request.set_queue_owner_aws_account_id(self.account_id.clone()).send().await?;
        let url = response.queue_url.ok_or(Failure::Status(200))?;
        self.urls.lock().insert(destination.to_owned(), url.clone());
        Ok(url)
    }
}

#[async_trait]
impl Service for Sqs {
    const KIND: &'static str = "sqs";
    const DESTINATION: &'static str = "queue";
    const DEFAULT_MAX_MESSAGE_BYTES: u32 = MAX_MESSAGE_BYTES;

    fn new(sdk: &SdkConfig, options: &Options) -> Self {
        let mut config = Builder::from(sdk);
        if let Some(endpoint) = &options.endpoint {
            config = config.endpoint_url(endpoint);
        }
        Self {
            client: Client::from_conf(config.build()),
            account_id: options.account_id.clone(),
            urls: Mutex::default(),
        }
    }

    fn validate(destination: &str) -> Result<(), Unsendable> {
        let name = destination.rsplit('/').next().filter(|_| is_url(destination)).unwrap_or(destination);
        if is_destination_name(name, MAX_NAME_BYTES) {
            return Ok(());
        }
        Err(format!(
            "destination {destination:?} is not an SQS queue name or URL; a name has up to {MAX_NAME_BYTES} letters, \
             digits, `-` and `_`, and may end in .fifo"
        )
        .into())
    }

    /// Recognizes `sqs.REGION.DOMAIN`, its FIPS and VPC endpoint forms, and the legacy `REGION.queue.DOMAIN`.
    fn region_of(destination: &str) -> Option<&str> {
        let host = destination.split_once("://")?.1.split(['/', ':']).next()?.trim_end_matches('.');
        let subdomain = AWS_DOMAINS.iter().find_map(|domain| {
            let (subdomain, end) = host.split_at_checked(host.len().checked_sub(domain.len())?)?;
            end.eq_ignore_ascii_case(domain).then_some(subdomain)
        })?;
        if subdomain.eq_ignore_ascii_case("queue") {
            return Some("us-east-1");
        }
        // Other hosts, such as a load balancer in front of an emulator, do not give the queue's region.
        let is_sqs =
            |label: &str| ["sqs", "sqs-fips", "queue"].iter().any(|sqs| label.eq_ignore_ascii_case(sqs));
        subdomain.split('.').find(|label| is_region_code(label)).filter(|_| subdomain.split('.').any(is_sqs))
    }

    fn region(&self) -> Option<&str> {
        self.client.config().region().map(AsRef::as_ref)
    }

    async fn send(&self, destination: &str, entries: &[Entry]) -> Result<Vec<EntryResult>, Failure> {
        let entries = entries.iter().enumerate().map(request_entry).collect::<Result<_, _>>()?;
        let request = self.client.send_message_batch().queue_url(self.url(destination).await?);
        let response = request.set_entries(Some(entries)).send().await?;
        let failed = response.failed.into_iter().map(|entry| {
            (entry.id, Err(Failure::api(&entry.code, entry.message.as_deref(), !entry.sender_fault)))
        });
        Ok(failed
            .chain(response.successful.into_iter().map(|entry| (entry.id, Ok(entry.message_id))))
            .collect())
    }

    async fn ping(&self) -> Result<(), Failure> {
        self.client.list_queues().max_results(1).send().await?;
        Ok(())
    }

    async fn look_up(&self, destination: &str) -> Result<String, Failure> {
        let url = self.url(destination).await?;
        if is_url(destination) {
            let request = self.client.get_queue_attributes().attribute_names(QueueAttributeName::QueueArn);
            if let Err(failure) = request.queue_url(&url).send().await.map_err(Failure::from) {
                return failure.unless_denied("sqs:GetQueueAttributes");
            }
        }
        Ok(format!("queue {url} exists"))
    }

    async fn durability_warnings(&self, destination: &str) -> Result<Vec<String>, Failure> {
        let name = QueueAttributeName::MessageRetentionPeriod;
        let request = self.client.get_queue_attributes().queue_url(self.url(destination).await?);
        let response = request.attribute_names(name.clone()).send().await?;
        let retention = response.attributes().and_then(|found| found.get(&name)?.parse::<u32>().ok());
        Ok(match retention {
            Some(seconds @ ..MIN_SAFE_RETENTION_SECONDS) => vec![format!(
                "SQS deletes unread messages after {seconds} seconds (raise `MessageRetentionPeriod` to 4 \
                 days or more)"
            )],
            _ => Vec::new(),
        })
    }
}

/// A queue's URL only identifies it. Requests always go to the sink's endpoint.
fn is_url(destination: &str) -> bool {
    destination.starts_with("https://") || destination.starts_with("http://")
}

fn request_entry((position, entry): (usize, &Entry)) -> Result<SendMessageBatchRequestEntry, BuildError> {
    let mut builder = SendMessageBatchRequestEntry::builder()
        .id(position.to_string())
        .message_body(&entry.body)
        .set_message_group_id(entry.group_id.clone())
        .set_message_deduplication_id(entry.deduplication_id.clone());
    for (name, value) in &entry.attributes {
        let value = MessageAttributeValue::builder().data_type(ATTRIBUTE_TYPE).string_value(value);
        builder = builder.message_attributes(name, value.build()?);
    }
    builder.build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_sqs_host_of_aws_names_a_region() {
        for (host, expected) in [
            ("sqs.us-east-2.amazonaws.com", Some("us-east-2")),
            ("SQS.us-east-2.AmazonAWS.com.:443", Some("us-east-2")),
            ("sqs-fips.us-gov-west-1.amazonaws.com", Some("us-gov-west-1")),
            ("sqs.eu-west-1.api.aws", Some("eu-west-1")),
            ("sqs.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("sqs.eusc-de-east-1.amazonaws.eu", Some("eusc-de-east-1")),
            ("vpce-0a1b-2c3d-eu-west-1a.sqs.eu-west-1.vpce.amazonaws.com", Some("eu-west-1")),
            ("ap-northeast-1.queue.amazonaws.com", Some("ap-northeast-1")),
            ("queue.amazonaws.com", Some("us-east-1")),
            ("emulator-1.us-west-2.elb.amazonaws.com", None),
            ("sqs.us-east-1.localhost.localstack.cloud:4566", None),
            ("sqs.us-east-1.notamazonaws.com", None),
            ("127.0.0.1:9324", None),
        ] {
            assert_eq!(Sqs::region_of(&format!("https://{host}/123456789012/orders")), expected, "{host}");
        }
        assert_eq!(Sqs::region_of("us-east-1"), None);
    }
}
