//! Reads and writes the batch calls of SQS, which are JSON, and of SNS, which are a form and XML.

use std::collections::{BTreeMap, HashSet};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::Service;

/// One message of a batch call.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) id: String,
    pub(super) body: String,
    pub(super) attributes: Vec<(String, String)>,
    pub(super) group: Option<String>,
    deduplication_id: Option<String>,
}

/// A `SendMessageBatch` or `PublishBatch` request.
pub(super) struct Call {
    service: Service,
    destination: String,
    pub(super) entries: Vec<Entry>,
}

const SNS_ENTRY: &str = "PublishBatchRequestEntries.member";

impl Call {
    /// Returns `None` for any other request.
    pub(super) fn parse(service: Service, body: &[u8]) -> Option<Self> {
        let (destination, entries) = match service {
            Service::Sqs => {
                let request: Value = serde_json::from_slice(body).ok()?;
                (
                    text(&request["QueueUrl"])?,
                    request["Entries"].as_array()?.iter().map(sqs_entry).collect::<Option<_>>()?,
                )
            }
            Service::Sns => {
                let form = form_urlencoded::parse(body).into_owned().collect::<BTreeMap<_, _>>();
                form.get("Action").filter(|action| *action == "PublishBatch")?;
                (form.get("TopicArn")?.clone(), (1..).map_while(|n| sns_entry(&form, n)).collect())
            }
        };
        Some(Self { service, destination, entries })
    }

    /// Fails if the call exceeds a limit that AWS documents. The emulators enforce only some of them.
    pub(super) fn check_limits(&self) -> Result<()> {
        ensure!((1..=10).contains(&self.entries.len()), "{} entries", self.entries.len());
        let (mut size, mut ids) = (0, HashSet::new());
        for entry in &self.entries {
            ensure!(ids.insert(&entry.id), "duplicate entry id");
            let is_xml = |c: char| "\t\n\r".contains(c) || (c >= ' ' && !"\u{fffe}\u{ffff}".contains(c));
            ensure!(!entry.body.is_empty() && entry.body.chars().all(is_xml), "body {:?}", entry.body);
            ensure!(entry.attributes.len() <= 10, "{} attributes", entry.attributes.len());
            size += entry.body.len();
            for (name, value) in &entry.attributes {
                let lower = name.to_lowercase();
                let is_valid = name.len() <= 256
                    && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
                    && !format!(".{name}.").contains("..")
                    && !lower.starts_with("aws.")
                    && !lower.starts_with("amazon.");
                ensure!(is_valid, "attribute name {name:?}");
                ensure!(
                    !value.is_empty() && value.chars().all(|c| is_xml(c) && c.len_utf16() == 1),
                    "value {value:?}"
                );
                size += name.len() + "String".len() + value.len();
            }
            for id in [&entry.group, &entry.deduplication_id] {
                ensure!(
                    id.is_some() == self.destination.ends_with(".fifo"),
                    "{id:?} for {}",
                    self.destination
                );
                let is_valid =
                    |id: &String| (1..=128).contains(&id.len()) && id.chars().all(|c| c.is_ascii_graphic());
                ensure!(id.iter().all(is_valid), "id {id:?}");
            }
        }
        ensure!(size <= if self.service == Service::Sqs { 1_048_576 } else { 262_144 }, "{size} bytes");
        Ok(())
    }

    /// Returns the body of the request.
    pub(super) fn encode(&self) -> String {
        if self.service == Service::Sqs {
            let entry = |entry: &Entry| {
                let attribute = |(name, value): &(String, String)| {
                    (name.clone(), json!({ "DataType": "String", "StringValue": value }))
                };
                let mut json = json!({
                    "Id": entry.id,
                    "MessageBody": entry.body,
                    "MessageAttributes": entry.attributes.iter().map(attribute).collect::<Value>(),
                });
                if entry.group.is_some() {
                    json["MessageGroupId"] = json!(entry.group);
                    json["MessageDeduplicationId"] = json!(entry.deduplication_id);
                }
                json
            };
            return json!({ "QueueUrl": self.destination, "Entries": self.entries.iter().map(entry).collect::<Value>() }).to_string();
        }
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.extend_pairs([
            ("Action", "PublishBatch"),
            ("Version", "2010-03-31"),
            ("TopicArn", &self.destination),
        ]);
        for (n, entry) in (1..).zip(&self.entries) {
            let mut add = |field: &str, value: &str| {
                form.append_pair(&format!("{SNS_ENTRY}.{n}.{field}"), value);
            };
            add("Id", &entry.id);
            add("Message", &entry.body);
            entry.group.iter().for_each(|id| add("MessageGroupId", id));
            entry.deduplication_id.iter().for_each(|id| add("MessageDeduplicationId", id));
            for (m, (name, value)) in (1..).zip(&entry.attributes) {
                add(&format!("MessageAttributes.entry.{m}.Name"), name);
                add(&format!("MessageAttributes.entry.{m}.Value.DataType"), "String");
                add(&format!("MessageAttributes.entry.{m}.Value.StringValue"), value);
            }
        }
        form.finish()
    }
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

fn sqs_entry(entry: &Value) -> Option<Entry> {
    let attributes = entry["MessageAttributes"].as_object().into_iter().flatten();
    Some(Entry {
        id: text(&entry["Id"])?,
        body: text(&entry["MessageBody"])?,
        attributes: attributes
            .map(|(name, value)| Some((name.clone(), text(&value["StringValue"])?)))
            .collect::<Option<_>>()?,
        group: text(&entry["MessageGroupId"]),
        deduplication_id: text(&entry["MessageDeduplicationId"]),
    })
}

fn sns_entry(form: &BTreeMap<String, String>, n: usize) -> Option<Entry> {
    let field = |name: &str| form.get(&format!("{SNS_ENTRY}.{n}.{name}")).cloned();
    let attribute = |m: usize| {
        field(&format!("MessageAttributes.entry.{m}.Name"))
            .zip(field(&format!("MessageAttributes.entry.{m}.Value.StringValue")))
    };
    Some(Entry {
        id: field("Id")?,
        body: field("Message")?,
        attributes: (1..).map_while(attribute).collect(),
        group: field("MessageGroupId"),
        deduplication_id: field("MessageDeduplicationId"),
    })
}

/// An entry that a response lists as failed.
pub(super) struct Failed {
    pub(super) id: String,
    pub(super) code: &'static str,
    pub(super) is_sender_fault: bool,
}

/// Returns the body of an error response.
pub(super) fn error(service: Service, code: &str, message: &str) -> String {
    match service {
        Service::Sqs => {
            json!({ "__type": format!("com.amazonaws.sqs#{code}"), "message": message }).to_string()
        }
        Service::Sns => format!(
            "<ErrorResponse><Error><Code>{code}</Code><Message>{message}</Message></Error></ErrorResponse>"
        ),
    }
}

/// Returns the body of a batch response with the `successful` pairs of entry id and message id.
pub(super) fn response(service: Service, successful: &[(String, String)], failed: &[Failed]) -> String {
    if service == Service::Sqs {
        let successful = successful
            .iter()
            .map(|(id, message)| json!({ "Id": id, "MessageId": message, "MD5OfMessageBody": "" }));
        let failed = failed
            .iter()
            .map(|entry| json!({ "Id": entry.id, "Code": entry.code, "SenderFault": entry.is_sender_fault }));
        return json!({ "Successful": successful.collect::<Value>(), "Failed": failed.collect::<Value>() })
            .to_string();
    }
    let successful = successful
        .iter()
        .map(|(id, message)| format!("<member><Id>{id}</Id><MessageId>{message}</MessageId></member>"));
    let failed = failed.iter().map(|Failed { id, code, is_sender_fault }| {
        format!(
            "<member><Id>{id}</Id><Code>{code}</Code><SenderFault>{is_sender_fault}</SenderFault></member>"
        )
    });
    format!(
        "<PublishBatchResponse><PublishBatchResult><Successful>{}</Successful><Failed>{}</Failed></PublishBatchResult></PublishBatchResponse>",
        successful.collect::<String>(),
        failed.collect::<String>()
    )
}

/// Returns the entry id and message id of each successful entry in an emulator's response.
pub(super) fn successful(service: Service, body: &str) -> Result<Vec<(String, String)>> {
    fn element<'x>(xml: &'x str, name: &str) -> Option<&'x str> {
        Some(xml.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?.0)
    }
    let pairs: Option<Vec<_>> = match service {
        Service::Sqs => {
            let response: Value = serde_json::from_str(body)?;
            let entries = response["Successful"].as_array().into_iter().flatten();
            entries.map(|entry| text(&entry["Id"]).zip(text(&entry["MessageId"]))).collect()
        }
        Service::Sns => {
            let members = element(body, "Successful").unwrap_or_default().split("<member>").skip(1);
            members
                .map(|xml| Some((element(xml, "Id")?.to_owned(), element(xml, "MessageId")?.to_owned())))
                .collect()
        }
    };
    pairs.with_context(|| body.to_owned())
}
